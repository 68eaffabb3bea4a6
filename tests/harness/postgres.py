"""A real PostgreSQL in a temporary folder."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .server import Server


def postgres_programs() -> Path | None:
    """The folder that `STELE_TEST_POSTGRES_PROGRAMS` names, or else that of Debian's newest PostgreSQL."""
    if folder := os.environ.get("STELE_TEST_POSTGRES_PROGRAMS"):
        return Path(folder)
    found = [path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    return max(found, key=lambda path: float(path.parent.name), default=None)


@contextmanager
def postgres_server(programs: Path, folder: Path, *overrides: str) -> Iterator[None]:
    """An empty server with a Unix socket in `folder`. PostgreSQL refuses to run as root, so root runs it as `nobody`."""
    user: dict[str, Any] = {"env": {"LC_ALL": "C"}}
    if os.geteuid() == 0:
        shutil.chown(folder, "nobody")
        user |= {"user": "nobody", "group": "nogroup", "extra_groups": []}
    init = [str(programs / "initdb"), "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"]
    subprocess.run([*init, "--lc-collate=C", "--lc-ctype=C.UTF-8"], cwd=folder, check=True, capture_output=True, **user)
    settings = ["listen_addresses=", "timezone=UTC", "fsync=off", "jit=off", "log_min_messages=log", "log_min_error_statement=panic"]
    command = [str(programs / "postgres"), "-D", "data", "-k", str(folder), *(f"--{setting}" for setting in [*settings, *overrides])]
    server = Server(command, folder / "log", "ready to accept connections", cwd=folder, **user)
    try:
        yield
    finally:
        server.stop(signal.SIGINT)
