"""The `stele` commands of docs/guides/runbook.md, as they are written there."""

import re
import shlex
import subprocess

from harness.server import environment
from support import ROOT
from support.servers import Stele

SECTIONS = dict(re.findall(r"^### (.+?)\n(.*?)(?=^##|\Z)", (ROOT / "docs/guides/runbook.md").read_text(), re.MULTILINE | re.DOTALL))
PLACEHOLDER = re.compile(r"\b[A-Z]{3,}\b|s3://other-bucket/\S+")


class Entry:
    """The commands of one section, in blocks and in the text, in their order."""

    def __init__(self, heading: str) -> None:
        self.heading, self.text = heading, SECTIONS[heading]
        found = re.findall(r"^(stele [^#\n]+)|`(stele [^`]+)`", self.text, re.MULTILINE)
        self.commands = [" ".join((line or inline).split()) for line, inline in found]

    def run(self, stele: Stele, start: str, expect: int = 0, **values: object) -> str:
        """Runs the first command that begins with `start`. `values` replace its placeholders; `URL` is a backup's location."""
        return self._run(stele, next(command for command in self.commands if command.startswith(start)), values, expect)

    def run_all(self, stele: Stele, **values: object) -> str:
        return "".join(self._run(stele, command, values) for command in self.commands)

    def _run(self, stele: Stele, command: str, values: dict[str, object], expect: int = 0) -> str:
        filled = PLACEHOLDER.sub(lambda found: str(values["URL" if "://" in found[0] else found[0]]), command)
        arguments = [stele.binary, *shlex.split(filled)[1:]]
        options = {"env": environment() | stele.env, "cwd": stele.folder / "project" if (stele.folder / "project").exists() else stele.folder}
        done = subprocess.run(arguments, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False, **options)
        assert "Usage:" not in done.stderr, f"{self.heading}: `{filled}`: {done.stderr}"
        # These commands report a problem or a failed run with code 2.
        is_report = done.returncode == 2 and filled.startswith(("stele admin status", "stele derived logs"))
        assert done.returncode == expect or is_report, f"{self.heading}: `{filled}` exited with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout
