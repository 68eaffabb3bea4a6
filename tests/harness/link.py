"""A TCP relay on loopback that a test can cut."""

import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from .processes import Cluster
from .rest import wait_for


class Link(socketserver.ThreadingTCPServer):
    """Relays connections from `address` to a local port."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self._port, self._is_cut = port, False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextmanager
    def cut(self) -> Iterator[None]:
        self._is_cut = True
        try:
            yield
        finally:
            self._is_cut = False

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self._port)) as upstream:
            while True:
                for source in select.select([request, upstream], [], [])[0]:
                    data = source.recv(65536)
                    if self._is_cut or not data:
                        return
                    (upstream if source is request else request).sendall(data)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


def live_servers(cluster: Cluster) -> list[Any]:
    return [server for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["live"]]


@contextmanager
def behind_links(cluster: Cluster) -> Iterator[list[Link]]:
    """Restarts each tablet server behind a link. It advertises that link, so a cut affects all its callers."""
    with ExitStack() as stack:
        links = [stack.enter_context(Link(server.port)) for server in cluster.servers]
        for server, link in zip(cluster.servers, links, strict=True):
            server.kill()
            server.set_variables({"STELE_ADVERTISE": link.address})
        cluster.recover()
        wait_for("the addresses of the links", lambda: {s["address"] for s in live_servers(cluster)} == {k.address for k in links})
        yield links
