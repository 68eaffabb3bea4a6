/* A closed-loop load generator that replays prepared gRPC calls over open HTTP/2 connections. `bigtable_reads.py` builds and runs it.
 *
 * Usage: replay_grpc REQUEST_FILE MILLISECONDS MIN_RESPONSE_BYTES STREAMS SOCKET_FD...
 *
 * The file holds a HEADERS frame and a DATA frame for each call. Each connection has used stream 1, and keeps STREAMS calls in flight.
 * The output is the number of responses, the elapsed seconds and the CPU seconds used.
 */

#include <arpa/inet.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { MAX_CLIENTS = 64, BUFFER_BYTES = 256 << 10, MAX_FILE_BYTES = 64 << 20, TIMEOUT_MS = 60000 };
enum { FRAME_HEADER_BYTES = 9, DATA = 0, HEADERS = 1, RST_STREAM = 3, GOAWAY = 7, END_STREAM = 1 };

struct client {
    uint8_t input[BUFFER_BYTES];
    size_t received;
    uint32_t calls;
};

static uint8_t requests[MAX_FILE_BYTES];
static size_t request_bytes, next_frame, min_response_bytes;
static struct client clients[MAX_CLIENTS];
static long sent, answered, rows;

static _Noreturn void fail(const char *message) {
    fprintf(stderr, "replay_grpc: %s\n", message);
    exit(1);
}

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static size_t frame_bytes(const uint8_t *frame) { return FRAME_HEADER_BYTES + (size_t)(frame[0] << 16 | frame[1] << 8 | frame[2]); }

static void send_calls(int socket, struct client *client, int count) {
    static uint8_t output[BUFFER_BYTES];
    size_t length = 0;
    for (int frame = 0; frame < 2 * count; frame++) {
        client->calls += frame % 2 == 0;
        uint32_t stream = htonl(2 * client->calls + 1);
        size_t bytes = frame_bytes(requests + next_frame);
        if (next_frame + bytes > request_bytes || length + bytes > sizeof output) fail("a request is cut off or too large");
        memcpy(output + length, requests + next_frame, bytes);
        memcpy(output + length + FRAME_HEADER_BYTES - sizeof stream, &stream, sizeof stream);
        length += bytes;
        next_frame = (next_frame + bytes) % request_bytes;
    }
    if (write(socket, output, length) != (ssize_t)length) fail("cannot send a request");
    sent += count;
}

/* Returns the number of calls that have ended. */
static int receive(int socket, struct client *client) {
    ssize_t count = read(socket, client->input + client->received, BUFFER_BYTES - client->received);
    if (count <= 0) fail("a connection was closed");
    client->received += (size_t)count;
    const uint8_t *frame = client->input;
    int ended = 0;
    while (client->received >= FRAME_HEADER_BYTES && client->received >= frame_bytes(frame)) {
        if (frame[3] == RST_STREAM || frame[3] == GOAWAY) fail("the server reset a call");
        rows += frame[3] == DATA && frame_bytes(frame) >= FRAME_HEADER_BYTES + min_response_bytes;
        ended += frame[3] == HEADERS && (frame[4] & END_STREAM);
        client->received -= frame_bytes(frame);
        frame += frame_bytes(frame);
    }
    memmove(client->input, frame, client->received);
    return ended;
}

int main(int argc, char **argv) {
    int count = argc - 5;
    if (count < 1 || count > MAX_CLIENTS) fail("usage: replay_grpc REQUEST_FILE MILLISECONDS MIN_RESPONSE_BYTES STREAMS SOCKET_FD...");
    FILE *file = fopen(argv[1], "rb");
    if (!file) fail("cannot open the request file");
    request_bytes = fread(requests, 1, sizeof requests, file);
    if (request_bytes == 0 || !feof(file)) fail("the request file is empty or above 64 MiB");
    min_response_bytes = strtoul(argv[3], NULL, 10);

    struct pollfd sockets[MAX_CLIENTS];
    double began = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID), end = began + atof(argv[2]) / 1000;
    for (int i = 0; i < count; i++) {
        sockets[i] = (struct pollfd){.fd = atoi(argv[5 + i]), .events = POLLIN};
        send_calls(sockets[i].fd, &clients[i], atoi(argv[4]));
    }
    while (answered < sent) {
        if (poll(sockets, (nfds_t)count, TIMEOUT_MS) <= 0) fail("no response within 60 s");
        for (int i = 0; i < count; i++) {
            int ended = sockets[i].revents ? receive(sockets[i].fd, &clients[i]) : 0;
            answered += ended;
            if (ended > 0 && seconds(CLOCK_MONOTONIC) < end) send_calls(sockets[i].fd, &clients[i], ended);
        }
    }
    if (rows != answered) fail("a call returned no row");
    printf("%ld %f %f\n", answered, seconds(CLOCK_MONOTONIC) - began, seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu);
    return 0;
}
