"""The rule evaluators of the guide record series in Stele, and alert on them."""

import json
import shlex
import shutil
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml
from harness.rest import wait_for
from harness.server import Server
from support import ROOT
from support.docs import blocks
from support.metrics import Metrics
from support.prometheus import prometheus


@pytest.fixture
def alertmanager():
    """The address of a receiver, and the alerts that it got."""
    alerts = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            alerts.extend(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}", alerts
        server.shutdown()


def start(evaluator, table, receiver, folder):
    ((_, text),) = blocks("guides/metrics.md", evaluator)
    addresses = {"http://127.0.0.1:8080": table.url, "127.0.0.1:9093": receiver, "127.0.0.1:8880": "127.0.0.1:0"}
    for old, new in {"1m": "1s", "\\\n": "", "examples/": f"{ROOT}/examples/", **addresses}.items():
        text = text.replace(old, new)
    if evaluator == "Prometheus":
        # The first notification precedes the discovery of the receiver.
        return prometheus(folder, yaml.safe_load(text), "--rules.alert.resend-delay=1s")
    if not shutil.which("vmalert"):
        pytest.skip("needs Debian's package victoria-metrics")
    return Server([*shlex.split(text), "-remoteWrite.flushInterval=200ms"], folder / "vmalert.log")


@pytest.mark.parametrize("evaluator", ["vmalert", "Prometheus"])
def test_rules_record_and_alert(stele, alertmanager, tmp_path, evaluator):
    table, (receiver, alerts) = Metrics.create(stele, f"rules.{evaluator.lower()}"), alertmanager
    at, targets = int(time.time() - 60) * 1000, [("api", "a", 1), ("api", "b", 0), ("db", "c", 1)]
    table.write(({"__name__": "up", "job": job, "instance": instance}, [(at, value)]) for job, instance, value in targets)

    def by_job(query):
        return {series["metric"]["job"]: series["value"][1] for series in table.get("query", query=query)["result"]}

    with start(evaluator, table, receiver, tmp_path):
        wait_for("the recorded series", lambda: by_job("job:up:avg5m") == {"api": "0.5", "db": "1"})
        assert wait_for("the state of the alert", lambda: by_job("ALERTS{alertstate='firing'}")) == {"api": "1"}
        assert wait_for("a notification", lambda: alerts)[0]["annotations"]["summary"] == "api answers 50% of its scrapes"
