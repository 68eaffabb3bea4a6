/* A closed-loop load generator that replays prepared requests over open connections. `postgres_reads.py` builds and runs it.
 *
 * Usage: replay http|postgres REQUEST_FILE MILLISECONDS MIN_RESPONSE_BYTES SOCKET_FD...
 *
 * Both protocols cost the same: one send and usually one recv for each request, on one thread. The file holds records of a 32-bit
 * length in native byte order and a request. The output is the number of responses, the elapsed seconds and the CPU seconds used.
 */

#define _GNU_SOURCE
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>

enum { MAX_CLIENTS = 64, MAX_RESPONSE_BYTES = 256 << 10, MAX_FILE_BYTES = 64 << 20, TIMEOUT_MS = 60000 };

static char requests[MAX_FILE_BYTES];
static size_t request_bytes, next_request;
/* One more byte ends the text of a response. */
static char responses[MAX_CLIENTS][MAX_RESPONSE_BYTES + 1];
static size_t received[MAX_CLIENTS];

static _Noreturn void fail(const char *message) {
    fprintf(stderr, "replay: %s\n", message);
    exit(1);
}

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void send_next(int socket) {
    uint32_t length;
    memcpy(&length, requests + next_request, sizeof length);
    next_request += sizeof length;
    if (next_request + length > request_bytes) fail("the request file is cut off");
    if (send(socket, requests + next_request, length, MSG_NOSIGNAL) != (ssize_t)length) fail("cannot send a request");
    next_request = (next_request + length) % request_bytes;
}

static bool ends_with(const char *bytes, size_t length, const char *end, size_t end_length) {
    return length >= end_length && memcmp(bytes + length - end_length, end, end_length) == 0;
}

static bool is_whole_http(const char *bytes, size_t length) {
    const char *blank = memmem(bytes, length, "\r\n\r\n", 4);
    if (!blank) return false;
    if (memcmp(bytes, "HTTP/1.1 200", 12) != 0) fail(bytes);
    size_t head = (size_t)(blank - bytes) + 4;
    const char *header = memmem(bytes, head, "content-length: ", 16);
    return header ? length >= head + strtoul(header + 16, NULL, 10) : ends_with(bytes, length, "\r\n0\r\n\r\n", 7);
}

/* A response ends with ReadyForQuery. That of a successful SELECT or INSERT has its CommandComplete just before. */
static bool is_whole_postgres(const char *bytes, size_t length) {
    enum { TAIL_BYTES = 22 };
    if (!ends_with(bytes, length, "Z\0\0\0\5I", 6)) return false;
    if (length < TAIL_BYTES) fail("a statement failed");
    const char *tail = bytes + length - TAIL_BYTES;
    if (!memmem(tail, TAIL_BYTES, "SELECT ", 7) && !memmem(tail, TAIL_BYTES, "INSERT ", 7)) fail("a statement failed");
    return true;
}

int main(int argc, char **argv) {
    int clients = argc - 5;
    if (clients < 1 || clients > MAX_CLIENTS) fail("usage: replay http|postgres REQUEST_FILE MILLISECONDS MIN_RESPONSE_BYTES SOCKET_FD...");
    bool (*is_whole)(const char *, size_t) = strcmp(argv[1], "http") == 0 ? is_whole_http : is_whole_postgres;
    FILE *file = fopen(argv[2], "rb");
    if (!file) fail("cannot open the request file");
    request_bytes = fread(requests, 1, sizeof requests, file);
    if (request_bytes == 0 || !feof(file)) fail("the request file is empty or above 64 MiB");
    size_t min_bytes = strtoul(argv[4], NULL, 10);

    /* Unlike poll, epoll does not visit every socket at each call. */
    int sockets[MAX_CLIENTS], epoll = epoll_create1(0);
    double began = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID), end = began + atof(argv[3]) / 1000;
    for (int i = 0; i < clients; i++) {
        sockets[i] = atoi(argv[5 + i]);
        struct epoll_event readable = {.events = EPOLLIN, .data.u32 = (uint32_t)i};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, sockets[i], &readable) != 0) fail("cannot watch a socket");
        send_next(sockets[i]);
    }
    long answered = 0;
    for (int active = clients; active > 0;) {
        struct epoll_event events[MAX_CLIENTS];
        int ready = epoll_wait(epoll, events, clients, TIMEOUT_MS);
        if (ready <= 0) fail("no response within 60 s");
        bool is_over = seconds(CLOCK_MONOTONIC) >= end;
        for (int event = 0; event < ready; event++) {
            uint32_t i = events[event].data.u32;
            ssize_t count = recv(sockets[i], responses[i] + received[i], MAX_RESPONSE_BYTES - received[i], 0);
            if (count <= 0) fail("a connection was closed, or a response is above 256 KiB");
            received[i] += (size_t)count;
            responses[i][received[i]] = '\0';
            if (!is_whole(responses[i], received[i])) continue;
            if (received[i] < min_bytes) fail("a response is too short to hold its rows");
            received[i] = 0;
            answered++;
            if (is_over) {
                epoll_ctl(epoll, EPOLL_CTL_DEL, sockets[i], NULL);
                active--;
            } else {
                send_next(sockets[i]);
            }
        }
    }
    printf("%ld %f %f\n", answered, seconds(CLOCK_MONOTONIC) - began, seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu);
    return 0;
}
