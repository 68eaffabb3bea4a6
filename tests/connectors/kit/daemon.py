"""A server of another project that a test can crash and restart, with its installation and certificates."""

import functools
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Self

import pytest
from harness.server import Server
from support import ROOT, programs

START_SECONDS = 600


@functools.cache
def install(installer: str, script: str) -> str:
    """Returns the output of a script that can call the functions of .ci/tools.sh."""
    if not shutil.which(installer):
        pytest.skip(f"needs {installer} to install the server")
    # Several test processes may need a server at once.
    locked = f'source .ci/tools.sh && mkdir -p "$tools" && exec 8>"$tools/{installer}-servers.lock" && flock 8 && {script}'
    return programs.run("bash", "-c", locked, env=os.environ, cwd=ROOT).strip()


def certificates(binary: str, folder: Path) -> Path:
    """Writes ca.crt, server.{crt,key} for loopback, and cluster.{crt,key} for clients."""
    programs.run(binary, "certs", "create", "--dir", folder)
    return folder


class Daemon:
    """It runs in `folder` for the duration of a `with` block."""

    def __init__(self, folder: Path, command: list[str], variables: Mapping[str, str] | None = None) -> None:
        self.folder, self._command, self._variables = folder, command, variables
        self._child: Server | None = None

    def answers(self) -> bool:
        raise NotImplementedError

    def start(self) -> None:
        """Starts the server unless it runs."""
        if not self._child:
            self._child = Server(self._command, self.folder / "server.log", self.answers, START_SECONDS, self._variables, cwd=self.folder)

    def kill(self) -> None:
        if self._child:
            self._child.kill()
            self._child = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
