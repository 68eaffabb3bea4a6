"""Clients that only the long catalog tests use. Each is installed on first use."""

import functools
import os
from pathlib import Path

from support import ROOT
from support.programs import run


def _install(script: str) -> str:
    return run("bash", "-ec", f"source .ci/tools.sh; {script}", env=os.environ, cwd=ROOT)


def newest_psql() -> Path:
    return Path(_install("conda_packages psql postgresql=18 >&2; command -v psql").strip())


def old_jdbc_driver() -> Path:
    _install("debian_packages libpostgresql-jdbc-java")
    return Path("/usr/share/java/postgresql.jar")


@functools.cache
def superset_python() -> Path:
    """Superset needs its own environment, because it requires SQLAlchemy 1.4 and an older Python."""
    _install("conda_packages superset python=3.11 pip >&2")
    folder = Path(os.environ["STELE_TEST_TOOLS"]) / "superset"
    requirements = Path(__file__).with_name("superset-requirements.txt")
    run(folder / "bin/python", "-m", "pip", "install", "--quiet", "--no-compile", "--requirement", requirements, env=os.environ)
    return folder / "bin/python"
