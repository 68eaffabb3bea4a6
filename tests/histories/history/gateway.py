"""A gateway whose REST clients reuse their connections. The checks after each step send dozens of requests."""

import selectors
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from http.client import HTTPConnection

from harness.rest import REQUEST_TIMEOUT_SECONDS, Rest
from support.servers import Stele

# Far below the gateway's limit, so that it never closes a connection just as a request begins.
MAX_IDLE_SECONDS = 2


class KeptConnection(HTTPConnection):
    """Connects again after `close`. No request is repeated, so a dropped connection still fails its request."""

    used_at = 0.0

    def is_usable(self) -> bool:
        if not self.sock or time.monotonic() - self.used_at > MAX_IDLE_SECONDS:
            return False
        # An idle socket is readable only if its peer has closed it.
        with selectors.PollSelector() as selector:
            selector.register(self.sock, selectors.EVENT_READ)
            return not selector.select(0)


@dataclass(frozen=True)
class KeptRest(Rest):
    kept: KeptConnection = field(kw_only=True)

    @contextmanager
    def _connection(self) -> Iterator[HTTPConnection]:
        if not self.kept.is_usable():
            self.kept.close()
        with ExitStack() as on_error:
            on_error.callback(self.kept.close)
            yield self.kept
            on_error.pop_all()
        self.kept.used_at = time.monotonic()


class Gateway(Stele):
    """For one thread. All principals share one connection, as behind a proxy."""

    @cached_property
    def connection(self) -> KeptConnection:
        return KeptConnection(self.address, timeout=REQUEST_TIMEOUT_SECONDS)

    def rest_as(self, token: str | None) -> Rest:
        return KeptRest(self.address, token, kept=self.connection)
