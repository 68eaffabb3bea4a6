"""Runs programs that use the Java, Go, Node.js and Ruby clients. All but the last are installed on first use."""

import functools
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest
from harness.server import environment

from . import ROOT

DEADLINE_SECONDS = 900
CBT = "cloud.google.com/go/bigtable/cmd/cbt@v1.13.0"
INSTALLERS = {"java": "mvn", "go": "go", "node": "npm"}

Variables = Mapping[str, str] | None


def run(*command: str | Path, env: Variables = None, stdin: str = "", cwd: Path | None = None) -> str:
    """Returns the output of a command that must succeed. `env` adds to the environment."""
    variables = environment() | dict(env or {})
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, env=variables, cwd=cwd, timeout=DEADLINE_SECONDS, check=False
    )
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}\n{done.stderr}"
    return done.stdout


@functools.cache
def installed(kind: str) -> Path:
    """The folder with the clients of a language."""
    if not shutil.which(INSTALLERS[kind]):
        pytest.skip(f"needs {INSTALLERS[kind]}")
    script = 'source .ci/tools.sh && client_tools "$0" >&2 && echo "$tools/clients/$0"'
    return Path(run("bash", "-c", script, kind, env=os.environ, cwd=ROOT).strip())


def java(source: str | Path, *arguments: str, env: Variables = None, stdin: str = "") -> str:
    """Runs a single source file. A relative path starts at tests/clients/java."""
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", (installed("java") / "classpath").read_text()]
    return run("java", *options, ROOT / "tests/clients/java" / source, *arguments, env=env, stdin=stdin)


@functools.cache
def go_binary(package: str | Path) -> Path:
    """Builds a package such as `./data` in tests/clients/go, or a single source file."""
    binary = installed("go") / "bin" / Path(package).stem
    run("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", binary, package, env=os.environ, cwd=ROOT / "tests/clients/go")
    return binary


def go(package: str | Path, *arguments: str, env: Variables = None, stdin: str = "") -> str:
    return run(go_binary(package), *arguments, env=env, stdin=stdin)


@functools.cache
def cbt() -> Path:
    if found := shutil.which("cbt"):
        return Path(found)
    folder = installed("go") / "bin"
    if not (folder / "cbt").exists():
        run("go", "install", CBT, env=os.environ | {"GOBIN": str(folder)})
    return folder / "cbt"


def node(source: str | Path, *arguments: str, env: Variables = None, stdin: str = "") -> str:
    """Runs a CommonJS script. A relative path starts at tests/clients/node."""
    variables = {"NODE_PATH": str(installed("node") / "node_modules"), **(env or {})}
    return run("node", ROOT / "tests/clients/node" / source, *arguments, env=variables, stdin=stdin)


def active_record(source: str, *arguments: str) -> str:
    """Runs a script in tests/clients/ruby."""
    if not shutil.which("ruby") or run("ruby", "-e", "print %w[active_record pg].all? { Gem.find_files(_1).any? }") != "true":
        pytest.skip("needs Debian's packages ruby-activerecord and ruby-pg")
    return run("ruby", ROOT / "tests/clients/ruby" / source, *arguments)
