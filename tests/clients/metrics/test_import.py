"""`stele import metrics`, from files and from servers."""

import gzip
import os
import subprocess
import threading
from contextlib import contextmanager
from functools import partial
from http.server import (
    BaseHTTPRequestHandler,
    SimpleHTTPRequestHandler,
    ThreadingHTTPServer,
)

import pytest
from harness.rest import wait_for
from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import Metrics
from support.prometheus import PROMETHEUS_3, needs_prometheus_3, prometheus

T, DAY = 1_767_225_600_000, 86_400_000
TEXT = r"""# TYPE jobs counter
# HELP jobs Finished \"jobs\"
jobs_total{path="C:\\é,}#"} 1 1767225600
jobs_total{path="C:\\é,}#"} 2.5e0 1767225600.123 # {trace="a"} 1
{"cpu.load","host.name"="a"} +Inf 1767225660
# EOF
"""
SERIES = [
    ({"__name__": "cpu.load", "host.name": "a"}, [(T + 60_000, float("inf"))]),
    ({"__name__": "jobs_total", "path": "C:\\é,}#"}, [(T, 1), (T + 123, 2.5)]),
]
# The spelling of a bound in a file, and in Prometheus 3.
BOUNDS = {"1": "1.0", "-0": "0.0", ".250": "0.25", "-2e1": "-20.0", "999999": "999999.0", "1048576": "1.048576e+06", "1e100": "1e+100"}
BOUNDS |= {"1e-4": "0.0001", "0.00001": "1e-05", "inf": "+Inf", "-Infinity": "-Inf", "nan": "NaN", "1e999": "1e999", "big": "big"}


@pytest.fixture
def run(stele, tmp_path):
    def run(metrics, *arguments, status=0):
        command = [
            stele.binary,
            "import",
            "metrics",
            "--table",
            metrics.table,
            *arguments,
        ]
        done = subprocess.run(
            command,
            env=os.environ | stele.env,
            cwd=tmp_path,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )
        assert done.returncode == status, done.stderr
        return done.stdout + done.stderr

    return run


def test_files_in_every_encoding(stele, run, tmp_path):
    forms = [
        TEXT.encode(),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        gzip.compress(TEXT.encode()),
    ]
    metrics = Metrics.create(stele, "imported.files")
    for number, content in enumerate(forms):
        (tmp_path / "a.om").write_bytes(content)
        assert "imported 3 samples" in run(metrics, "a.om", "--label", f"form={number}")
        assert metrics.read([("form", "=", str(number))]) == [
            (labels | {"form": str(number)}, samples) for labels, samples in SERIES
        ]
    assert metrics.get("metadata") == {
        "jobs": [{"type": "counter", "help": 'Finished "jobs"', "unit": ""}]
    }
    assert "imported 1 sample" in run(
        metrics, "a.om", "--match", "jobs_total", "--start", "2026-01-01T00:00:00.001Z"
    )
    assert [path.name for path in tmp_path.iterdir()] == ["a.om"]


def bounds_text(timestamp):
    lines = []
    for kind, suffix in [("histogram", "_bucket"), ("summary", ""), ("gauge", ""), ("gaugehistogram", "_bucket")]:
        lines += [f"# TYPE {kind} {kind}", f"# HELP {kind} Text"]
        lines += [f'{kind}{suffix}{{written="{bound}",le="{bound}",quantile="{bound}"}} 1{timestamp}' for bound in BOUNDS]
    return "\n".join([*lines, "# EOF\n"])


def rewritten_bounds(metrics):
    found = [labels for labels, _ in metrics.read([("written", "=~", ".+")])]
    assert len(found) == 4 * len(BOUNDS)
    return {(s["__name__"], name, s["written"], s[name]) for s in found for name in ("le", "quantile") if s[name] != s["written"]}


def expected_bounds():
    labels = [("histogram_bucket", "le"), ("summary", "quantile")]
    return {(*label, written, stored) for label in labels for written, stored in BOUNDS.items() if written != stored}


def test_bounds_are_normalized_unless_they_are_wanted_verbatim(stele, run, tmp_path):
    (tmp_path / "a.om").write_text(bounds_text(f" {T // 1000}"))
    normalized, verbatim = Metrics.create(stele, "imported.normalized"), Metrics.create(stele, "imported.verbatim")
    run(normalized, "a.om")
    run(verbatim, "a.om", "--verbatim-labels")
    assert (rewritten_bounds(normalized), rewritten_bounds(verbatim)) == (expected_bounds(), set())


@needs_prometheus_3
def test_a_real_prometheus_normalizes_the_same_bounds(tmp_path):
    (tmp_path / "metrics").write_text(bounds_text(""))
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as target:
        threading.Thread(target=target.serve_forever, daemon=True).start()
        job = {"job_name": "file", "scrape_interval": "1s", "fallback_scrape_protocol": "OpenMetricsText1.0.0"}
        job["static_configs"] = [{"targets": [f"127.0.0.1:{target.server_port}"]}]
        with prometheus(tmp_path / "real", {"scrape_configs": [job]}, program=PROMETHEUS_3) as real:
            wait_for("a scrape", lambda: real.read([("__name__", "=", "up")]))
            found = rewritten_bounds(real)
        target.shutdown()
    assert found == expected_bounds()


def test_a_bad_file_stops_the_import_before_any_write(stele, run, tmp_path):
    metrics = Metrics.create(stele, "imported.refused")
    (tmp_path / "good.om").write_text(TEXT)
    for text, message in [
        ("a 1 1767225600\n", "does not end with `# EOF`"),
        ("\na 1\n# EOF", "'bad.om': line 2: the sample has no timestamp"),
        ("a 1,5 1767225600\n# EOF", "is not a sample"),
        ('a{x="1",x="2"} 1 1767225600\n# EOF', "duplicate label"),
        ("# TYPE a gauge\ra 1 1767225600\r\n# EOF", "carriage return"),
        (f"a 1 {T}\n", "--time-unit ms"),
    ]:
        (tmp_path / "bad.om").write_text(text)
        assert message in run(metrics, "good.om", "bad.om", status=1)
    assert "--time-unit s" in run(metrics, "good.om", "--time-unit", "ms", status=1)
    run(metrics, "bad.om", "--time-unit", "ms")
    assert metrics.read([]) == [({"__name__": "a"}, [(T, 1)])]


def test_rejected_samples_stop_the_import_until_they_are_skipped(stele, run, tmp_path):
    metrics = Metrics.create(stele, "imported.limited", max_series=2)
    (tmp_path / "a.om").write_text(TEXT)
    (tmp_path / "b.om").write_text("third 1 1767225600\n# EOF\n")
    assert "limit of 2 active series" in run(metrics, "a.om", "b.om", status=1)
    output = run(metrics, "a.om", "b.om", "--skip-rejected")
    assert ("resuming" in output, "sent 1 sample" in output, metrics.read([])) == (
        True,
        True,
        SERIES,
    )


def test_a_real_prometheus_with_a_low_sample_limit(stele, run, tmp_path):
    metrics, pair = (
        Metrics.create(stele, "imported.real", deduplicate={"failover": "1h"}),
        {"cluster": "eu", "__replica__": "standby"},
    )
    metrics.write([(pair | {"__name__": "live", "__replica__": "elected"}, [(T, 1)])])
    times = [*range(T - 1_200_000, T + 1_200_000, 15_000), T + DAY - 1, T + DAY]
    series = [
        ({"__name__": name, "job": job}, [(time, time / 7) for time in times])
        for name in "ab"
        for job in "xy"
    ]
    config = {"global": {"external_labels": pair}}
    with prometheus(
        tmp_path / "source",
        config,
        "--storage.remote.read-sample-limit=50",
        "--storage.tsdb.min-block-duration=30d",
        program=PROMETHEUS_3,
    ) as real:
        real.write(series)
        assert f"imported {2 * len(times)} samples" in run(
            metrics, real.url, "--match", '{job="x"}'
        )
        assert "404" in run(metrics, f"{real.url}/wrong", status=1)
    assert metrics.read([("job", "!=", "")]) == [
        (labels | {"cluster": "eu"}, samples) for labels, samples in series[::2]
    ]


@needs_prometheus_3
def test_histograms_of_a_real_prometheus(stele, run, tmp_path):
    metrics, samples = (
        Metrics.create(stele, "imported.native"),
        {T + at * 1000: Histogram({-2: at + 1, 5: 2}, schema=2) for at in range(200)},
    )
    with prometheus(tmp_path / "source", program=PROMETHEUS_3) as real:
        write_mixed(real, {"__name__": "h"}, samples)
        run(metrics, real.url)
    assert read_mixed(metrics, "h") == samples


@contextmanager
def proxy(source, refuses):
    """Forwards to `source`, but answers a remote read with the status that `refuses()` returns."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            response = source.request(
                self.command,
                self.path,
                self.rfile.read(int(self.headers.get("content-length", 0))),
            )
            self.send_response(
                (self.command == "POST" and refuses()) or response.status
            )
            self.end_headers()
            self.wfile.write(response.body)

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_wrong_source_gets_advice(stele, run, tmp_path):
    metrics = Metrics.create(stele, "imported.advice")
    metrics.write(SERIES)
    assert "base URL" in run(metrics, f"{metrics.url}/api/v1/read", status=1)
    assert "that server's URL" in run(metrics, str(tmp_path), status=1)
    with proxy(metrics, lambda: 401) as url:
        assert "--source-token-file" in run(metrics, url, status=1)


@pytest.mark.long
def test_an_interrupted_import_resumes_without_a_gap(stele, run):
    source, metrics = (
        Metrics.create(stele, "imported.source"),
        Metrics.create(stele, "imported.resumed"),
    )
    # Long labels fill several requests with few samples.
    samples = [(T + day * DAY, day) for day in (0, 1, 40)]
    source.write(
        ({"__name__": name, "pod": f"{pod:04000}"}, samples)
        for name in "abc"
        for pod in range(450)
    )
    write_mixed(source, {"__name__": "h"}, {T + DAY: Histogram({1: 2})})
    statuses, count = [403, 503], "select count(*), sum(value) from imported.resumed"
    with proxy(
        source, lambda: statuses and stele.rest.sql(count)[0][0] and statuses.pop()
    ) as url:
        assert "the same command resumes it" in run(metrics, url, status=1)
        assert 0 < stele.rest.sql(count)[0][0] < 4051
        assert "resuming" in run(metrics, url)
    assert stele.rest.sql(count) == [[4051, 41 * 1350]]
    assert read_mixed(metrics, "h") == {T + DAY: Histogram({1: 2})}
