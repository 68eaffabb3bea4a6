"""MinIO on loopback, behind a TCP proxy that delays its responses."""

import http.client
import queue
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from harness.server import Server, free_port

BUCKET = "stele"
# The access key and the secret key. MinIO requires at least 8 characters.
KEY = "stele-bench"


class SlowStore(socketserver.ThreadingTCPServer):
    """The proxy. It does not limit throughput, and `latency_seconds` may change at any time."""

    daemon_threads = True
    request_queue_size = 256

    def __init__(self, upstream_port: int) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.upstream_port, self.latency_seconds = upstream_port, 0.0
        self.url = f"s3://{BUCKET}/cluster"

    def variables(self) -> dict[str, str]:
        endpoint = {"AWS_ENDPOINT": f"http://127.0.0.1:{self.socket.getsockname()[1]}", "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
        return endpoint | {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": KEY}


class Relay(socketserver.BaseRequestHandler):
    server: SlowStore

    def handle(self) -> None:
        # Each chunk of a response, with the time at which it is due. An empty one is the last.
        delayed: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        with socket.create_connection(("127.0.0.1", self.server.upstream_port)) as upstream:

            def pass_requests() -> None:
                with suppress(OSError):
                    while data := self.request.recv(1 << 18):
                        upstream.sendall(data)
                with suppress(OSError):
                    upstream.shutdown(socket.SHUT_RDWR)

            def take_responses() -> None:
                with suppress(OSError):
                    while data := upstream.recv(1 << 18):
                        delayed.put((time.monotonic() + self.server.latency_seconds, data))
                delayed.put((0, b""))

            for connection in (upstream, self.request):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for task in (pass_requests, take_responses):
                threading.Thread(target=task, daemon=True).start()
            with suppress(OSError):
                while (chunk := delayed.get())[1]:
                    time.sleep(max(0, chunk[0] - time.monotonic()))
                    self.request.sendall(chunk[1])


@contextmanager
def started(minio: Path, folder: Path) -> Iterator[SlowStore]:
    port = free_port()

    def is_ready() -> bool:
        with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", "/minio/health/cluster")
            return connection.getresponse().status == 200

    # On a single drive, each top-level folder is a bucket.
    (folder / "minio" / BUCKET).mkdir(parents=True)
    command: list[str | Path] = [minio.resolve(), "server", "--address", f"127.0.0.1:{port}", "--certs-dir", "certs", "minio"]
    variables = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": KEY, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    variables["MINIO_API_DELETE_CLEANUP_INTERVAL"] = "10s"
    with Server(command, folder / "minio.log", is_ready, variables=variables, cwd=folder), SlowStore(port) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
