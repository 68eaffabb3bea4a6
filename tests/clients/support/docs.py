"""Runs the examples of a docs page against a test server."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from harness.server import environment

from . import ROOT, programs
from .postgres import postgres_program
from .servers import Stele

HEADING_OR_BLOCK = re.compile(r"^#+ ([^\n]+)$|^```(\w*)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
BLOCK = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# The pages omit the rule under the header of a result, and its timing.
DECORATION = re.compile(r"^(?:[─ ]+|\(\d+ rows?, .*\))$", re.MULTILINE)
SCRIPT_SECONDS = 300
EXTENSIONS = {"python": "py", "sh": "sh", "sql": "sql", "java": "java", "go": "go", "js": "js"}


def blocks(page: str, heading: str) -> Iterator[tuple[str, str]]:
    """The language and text of each code block between a heading and the next one. `page` is relative to docs/."""
    current = None
    for title, language, code in HEADING_OR_BLOCK.findall((ROOT / "docs" / page).read_text()):
        if title:
            current = title
        elif current == heading:
            yield language, code


def run_examples(server: Stele, page: str, heading: str, replace: Mapping[str, str] | None = None, env: programs.Variables = None) -> str:
    """Runs each block of a section as a program, and returns all output. The lines of a `text` block must be in the output so far.

    The ports 8080 and 5432 become the server's.
    """
    found = list(blocks(page, heading))
    assert any(language in EXTENSIONS for language, _ in found), f"{page} has no example under '{heading}'"
    output = ""
    with tempfile.TemporaryDirectory() as folder:
        for number, (language, code) in enumerate(found):
            if language == "text":
                for line in code.splitlines():
                    assert line.strip() in output, f"{page}, '{heading}': {line!r} is not in:\n{output}"
            elif language in EXTENSIONS:
                path = Path(folder) / f"example{number}.{EXTENSIONS[language]}"
                path.write_text(_adapt(code, server, replace or {}))
                output += _run(path, server, server.env | dict(env or {}))
    return output


def follow(server: Stele, text: str, folder: Path) -> None:
    """Follows the blocks of a page in one folder, as a reader would.

    `sh` and `sql` blocks run, unless they are marked `ignore`. A `yaml` block whose first line is `# PATH` becomes that file.
    The lines of a `text` block must be the last lines of the previous output, or with `...` in them occur in it in their order.
    """
    output = ""
    for language, code in BLOCK.findall(text):
        if language == "sh":
            output = _run_script(_adapt(code, server, {}), server, folder)
        elif language == "sql":
            output = server.cli("sql", "--write", stdin=code, cwd=folder)
        elif language == "yaml" and (name := re.match(r"# (\S+)\n", code)):
            (folder / name[1]).parent.mkdir(parents=True, exist_ok=True)
            (folder / name[1]).write_text(code)
        elif language == "text":
            _expect_output(output, code)


def _expect_output(output: str, expected: str) -> None:
    pieces = [re.escape(" ".join(piece.split())) for piece in expected.split("...")]
    pattern = ".*".join(pieces) + ("$" if len(pieces) == 1 else "")
    shown = " ".join(DECORATION.sub("", output).split())
    assert re.search(pattern, shown), f"the page shows:\n{expected}\nbut the output is:\n{output}"


def _run_script(script: str, server: Stele, folder: Path) -> str:
    """Returns the standard output of a script that must succeed, and ends the jobs that it leaves behind."""
    command, env = ["bash", "-euc", script], environment() | server.env
    with tempfile.TemporaryFile("w+") as output:
        shell = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, env=env, cwd=folder, start_new_session=True)
        try:
            status = shell.wait(SCRIPT_SECONDS)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        output.seek(0)
        assert status == 0, f"{script}exited with {status}:\n{output.read()}"
        return output.read()


def _adapt(code: str, server: Stele, replace: Mapping[str, str]) -> str:
    for old, new in replace.items():
        code = code.replace(old, new)
    code = re.sub(r"\b8080\b", server.address.rpartition(":")[2], code)
    return re.sub(r"\b5432\b", lambda _: str(server.pg.port), code)


def _run(path: Path, server: Stele, env: dict[str, str]) -> str:
    if path.suffix == ".sql":
        return programs.run(postgres_program("psql"), "-X", "-v", "ON_ERROR_STOP=1", "-f", path, server.pg.url, cwd=path.parent)
    if re.search(r"\bpsql\b|psycopg|asyncpg", path.read_text()):
        env |= {"PGHOST": server.pg.host, "PGPORT": str(server.pg.port)}
    if path.suffix == ".py":
        return programs.run(sys.executable, path, env=env, cwd=path.parent)
    if path.suffix == ".sh":
        if re.search(r"\bcbt\b", path.read_text()):
            env["PATH"] += f"{os.pathsep}{programs.cbt().parent}"
        return programs.run("bash", "-euo", "pipefail", path, env=env, cwd=path.parent)
    return {".java": programs.java, ".go": programs.go, ".js": programs.node}[path.suffix](path, env=env)
