"""A real Prometheus."""

import json
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness.rest import wait_for
from harness.server import Server

from .metrics import Metrics

# Debian has only Prometheus 2, so the tests that need version 3 take its path from this variable.
PROMETHEUS_3 = os.environ.get("STELE_TEST_PROMETHEUS_3")
needs_prometheus_3 = pytest.mark.skipif(
    not PROMETHEUS_3, reason="needs STELE_TEST_PROMETHEUS_3"
)


@contextmanager
def prometheus(
    folder: Path,
    config: Mapping[str, object] | None = None,
    *flags: str,
    program: str | None = None,
) -> Iterator[Metrics]:
    """It accepts remote writes of any age and in any order, and scrapes only what `config` names."""
    if not program and not shutil.which("prometheus"):
        pytest.skip("needs Debian's package prometheus")
    folder.mkdir(parents=True, exist_ok=True)
    settings, log = folder / "prometheus.yml", folder / "prometheus.log"
    settings.write_text(
        json.dumps(
            {
                "storage": {"tsdb": {"out_of_order_time_window": "100y"}},
                **(config or {}),
            }
        )
    )
    command = [
        program or "prometheus",
        f"--config.file={settings}",
        "--web.listen-address=127.0.0.1:0",
        "--web.enable-remote-write-receiver",
    ]
    command += [
        f"--storage.tsdb.path={folder}/tsdb",
        "--storage.tsdb.retention.time=100y",
        *flags,
    ]
    listening = r'"Listening on".* address=(\S+)\s'
    with Server(command, log, listening) as server:
        client = Metrics(server.announced(listening))
        wait_for("Prometheus", lambda: client.request("GET", "/-/ready").status == 200)
        yield client
