"""A reverse proxy on loopback that serves one process below a path prefix."""

import http.client
import mimetypes
import select
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PREFIX = "/a/b"
CONSOLE = "/console/"
# The server's headers that a file from the source tree keeps.
POLICY_HEADERS = ("content-security-policy", "x-content-type-options", "referrer-policy")


class Proxy(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self, upstream: str, assets: Path | None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream, self.assets = upstream, assets


class Handler(BaseHTTPRequestHandler):
    """Handles one request, and then closes the connection."""

    server: Proxy
    # Unbuffered, so that a request's body stays in the socket for `relay`.
    rbufsize = 0

    def do_GET(self) -> None:
        if not self.path.startswith(f"{PREFIX}/"):
            self.send_error(404)
            return
        path = self.path.removeprefix(PREFIX)
        # Either side may disconnect at any time.
        with suppress(OSError):
            try:
                if self.server.assets and path.startswith(CONSOLE):
                    self.send_file(self.server.assets, path.partition("?")[0].removeprefix(CONSOLE) or "index.html")
                else:
                    self.relay(path)
            except ConnectionRefusedError:
                self.rfile.read(int(self.headers.get("content-length", 0)))
                self.send_error(502)

    do_POST = do_PUT = do_DELETE = do_GET

    def relay(self, path: str) -> None:
        """Copies bytes both ways until one side closes. The server thus notices a request that the browser aborts."""
        host, port = self.server.upstream.split(":")
        headers = [f"{name}: {value}" for name, value in self.headers.items() if name.lower() != "connection"]
        with socket.create_connection((host, int(port))) as upstream:
            upstream.sendall("\r\n".join([f"{self.command} {path} HTTP/1.1", *headers, "connection: close", "", ""]).encode("latin-1"))
            while True:
                for source in select.select([self.connection, upstream], [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    (self.connection if source is upstream else upstream).sendall(data)

    def send_file(self, assets: Path, name: str) -> None:
        file = (assets / name).resolve()
        if not file.is_relative_to(assets) or not file.is_file():
            self.send_error(404)
            return
        with closing(http.client.HTTPConnection(self.server.upstream)) as connection:
            connection.request("HEAD", CONSOLE)
            original = connection.getresponse().headers
        self.send_response(200)
        self.send_header("content-type", mimetypes.guess_type(file)[0] or "application/octet-stream")
        for header in POLICY_HEADERS:
            self.send_header(header, original[header])
        self.end_headers()
        self.wfile.write(file.read_bytes())

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def proxy(upstream: str, assets: Path | None = None) -> Iterator[str]:
    """Yields the URL under which `upstream` is served. With `assets`, the console's files come from that folder."""
    with Proxy(upstream, assets.resolve() if assets else None) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}{PREFIX}"
        finally:
            server.shutdown()
