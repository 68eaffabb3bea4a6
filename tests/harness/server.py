"""A server as a child process: its start, its log and its end."""

import itertools
import os
import re
import secrets
import signal
import socket
import subprocess
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .rest import DEADLINE_SECONDS, wait_for

if TYPE_CHECKING:
    from typing import Self

# Stele's shutdown takes up to 30 s.
STOP_SECONDS = 40
# The settings that every process inherits. bench/all.sh turns authentication on in this way.
INHERITED = {name: os.environ[name] for name in os.environ.get("STELE_TEST_INHERIT", "").split() if name in os.environ}
# The clients' token in that case: alone, as HTTP headers, and as a line of a raw HTTP request.
TOKEN = INHERITED.get("STELE_TOKEN")
AUTH_HEADERS = {"authorization": f"Bearer {TOKEN}"} if TOKEN else {}
AUTH_LINE = f"authorization: Bearer {TOKEN}\r\n" if TOKEN else ""
# The variable with the periods of a process. `timing` sets it for tests.
TIMING = "STELE_TEST_TIMING"
# Linux gives these ports to no other socket by itself. The Rust tests take theirs from the same range.
LASTING_PORTS = range(30_000, 32_768)
MAX_RESERVED_PORTS = 128

_candidates = itertools.islice(itertools.cycle(LASTING_PORTS), secrets.randbelow(len(LASTING_PORTS)), None)
_reservations: deque[socket.socket] = deque()


def environment() -> dict[str, str]:
    """This process's environment without HTTP proxies, and with only the inherited settings and the periods of Stele."""
    others = {name: value for name, value in os.environ.items() if not name.startswith("STELE_") and not name.lower().endswith("_proxy")}
    return others | INHERITED | ({TIMING: os.environ[TIMING]} if TIMING in os.environ else {})


def free_port() -> int:
    """A port that stays free while its server restarts. A UDP socket with its number reserves it against other test processes."""
    for port in itertools.islice(_candidates, len(LASTING_PORTS)):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            reservation.close()
            continue
        _reservations.append(reservation)
        if len(_reservations) > MAX_RESERVED_PORTS:
            _reservations.popleft().close()
        return port
    raise AssertionError(f"no port of {LASTING_PORTS} is free")


class Server:
    """Starts `command` with its output in `log`, and waits up to `seconds` until it is ready. The end of a `with` block kills it.

    `ready` is a pattern in the output, or a probe. `variables` add to `environment()`, and `options` go to `subprocess.Popen`.
    """

    def __init__(
        self,
        command: Sequence[str | Path],
        log: Path,
        ready: str | Callable[[], object] = "",
        seconds: float = DEADLINE_SECONDS,
        variables: Mapping[str, str] | None = None,
        **options: Any,
    ) -> None:
        self._command, self._log, self._ready, self._seconds = list(command), log, ready, seconds
        self._options: dict[str, Any] = {"env": environment() | dict(variables or {}), **options}
        self.start()

    def start(self) -> None:
        with self._log.open("ab") as log:
            self._offset = log.tell()
            self._child = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=log, stderr=log, **self._options)
        try:
            wait_for(f"{self._command[0]} to start; see {self._log}", self._is_ready, self._seconds)
        except BaseException:
            self.kill()
            raise

    def set_option(self, option: str, value: str) -> None:
        """Replaces the argument after `option`, from the next start on."""
        self._command[self._command.index(option) + 1] = value

    def set_program(self, program: str | Path) -> None:
        """Replaces the program, from the next start on."""
        self._command[0] = program

    def set_variables(self, variables: Mapping[str, str]) -> None:
        """Adds to the environment, from the next start on."""
        self._options["env"] |= variables

    def _is_ready(self) -> object:
        if not self.is_running():
            raise AssertionError(f"{self._command} has exited:\n{self.output()}")
        return re.search(self._ready, self.output()) if isinstance(self._ready, str) else self._ready()

    @property
    def pid(self) -> int:
        return self._child.pid

    def output(self) -> str:
        """What the server has printed since it last started."""
        return self._log.read_bytes()[self._offset :].decode(errors="replace")

    def announced(self, pattern: str) -> str:
        """Waits for a pattern in the output, and returns its first group."""
        return wait_for(f"{pattern} in {self._log}", lambda: re.search(pattern, self.output()), self._seconds)[1]

    def is_running(self) -> bool:
        return self._child.poll() is None

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Requests a shutdown, and returns the exit code. A server that does not end in time is killed."""
        self.signal(number)
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(STOP_SECONDS)
        self.kill()
        return self._child.wait()

    def signal(self, number: int) -> None:
        self._child.send_signal(number)

    def kill(self) -> None:
        """With the option `start_new_session`, this also kills the server's children."""
        if self._options.get("start_new_session") and self.is_running():
            os.killpg(self.pid, signal.SIGKILL)
        self._child.kill()
        self._child.wait()
        if self._child.stdin:
            self._child.stdin.close()

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
