"""OTLP metrics from OpenTelemetry's SDK, and as JSON."""

import json
import time

import pytest
from google.protobuf.json_format import MessageToJson
from google.rpc.status_pb2 import Status
from opentelemetry.exporter.otlp.proto.common.metrics_encoder import encode_metrics
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader, MetricExportResult
from opentelemetry.sdk.metrics.view import (
    ExplicitBucketHistogramAggregation,
    ExponentialBucketHistogramAggregation,
    View,
)
from opentelemetry.sdk.resources import Resource
from support.histograms import assert_same_answer
from support.metrics import Metrics
from support.prometheus import PROMETHEUS_3, needs_prometheus_3, prometheus

ROUTE = "/api/v1/otlp/v1/metrics"
EVERYTHING = '{__name__=~".+"}'
RESOURCE = {
    "service.namespace": "shop",
    "service.name": "cart",
    "service.instance.id": "i-1",
    "k8s.pod.name": "cart-0",
}
IDENTITY = {"job": "shop/cart", "instance": "i-1"}
ATTRIBUTES = {
    "http.route": "/é",
    "http_route": "x",
    "2xx": True,
    "share": 0.5,
    "whole": 2.0,
    "ids": [1, 2],
    "_own": -3,
}
LABELS = {
    "http_route": "/é;x",
    "key_2xx": "true",
    "share": "0.5",
    "whole": "2",
    "ids": "[1,2]",
    "key_own": "-3",
}


@pytest.fixture(scope="module")
def exports():
    """Three collections of every kind of instrument."""
    views = [
        View(
            instrument_name="rpc.duration",
            aggregation=ExponentialBucketHistogramAggregation(),
        ),
        View(
            instrument_name="body.size",
            aggregation=ExplicitBucketHistogramAggregation([0.5, 100]),
        ),
    ]
    reader, collected = InMemoryMetricReader(), []
    meter = MeterProvider([reader], Resource(RESOURCE), views=views).get_meter("test")
    requests, queued = (
        meter.create_counter("http.requests", "{request}", "Served"),
        meter.create_up_down_counter("queue.growth", "By/s"),
    )
    load, sizes, durations = (
        meter.create_gauge("cpu.load", "1"),
        meter.create_histogram("body.size", "By"),
        meter.create_histogram("rpc.duration", "s"),
    )
    for values in ([3], [0, 3, 3.5], [3, 400]):
        requests.add(5, ATTRIBUTES)
        queued.add(-2)
        load.set(1 / 3)
        for value in values:
            sizes.record(value)
            durations.record(value)
        collected.append(reader.get_metrics_data())
        # Samples of one millisecond would replace each other.
        time.sleep(0.01)
    return collected


def create(stele, name, **settings):
    metrics = Metrics.create(stele, f"otlp.{name}", **settings)
    stele.rest.wait_for_tablets()
    return metrics


def export(server, exports):
    exporter = OTLPMetricExporter(
        server.url + ROUTE, compression=Compression.Gzip, timeout=60
    )
    assert {exporter.export(data) for data in exports} == {MetricExportResult.SUCCESS}
    return server


def post_json(metrics, text):
    return metrics.request(
        "POST", ROUTE, text.encode(), {"content-type": "application/json"}
    )


def post_metrics(metrics, *entries):
    return post_json(
        metrics,
        json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": entries}]}]}),
    )


@pytest.fixture(scope="module")
def metrics(stele, exports):
    return export(create(stele, "samples"), exports)


def test_instruments_get_the_names_that_prometheus_gives(metrics):
    expected = [
        ("body_size_bytes_bucket", {"le": "+Inf"}, 6),
        ("body_size_bytes_bucket", {"le": "0.5"}, 1),
        ("body_size_bytes_bucket", {"le": "100"}, 5),
        ("body_size_bytes_count", {}, 6),
        ("body_size_bytes_sum", {}, 412.5),
        ("cpu_load_ratio", {}, 1 / 3),
        ("http_requests_total", LABELS, 15),
        ("queue_growth_bytes_per_second", {}, -6),
        ("target_info", {"k8s_pod_name": "cart-0"}, 1),
    ]
    found = [
        (labels, samples[-1][1]) for labels, samples in metrics.read([]) if samples
    ]
    assert found == [
        ({"__name__": name} | IDENTITY | labels, value)
        for name, labels, value in expected
    ]
    metadata = metrics.get("metadata")
    assert metadata["http_requests_total"] == [
        {"type": "counter", "help": "Served", "unit": ""}
    ]
    assert metadata["body_size_bytes"] == [
        {"type": "histogram", "help": "", "unit": "bytes"}
    ]


def test_each_observation_is_in_its_exponential_bucket(metrics):
    (series,) = metrics.get("query", query="rpc_duration_seconds[1h]")["result"]
    for (_, histogram), counts in zip(
        series["histograms"],
        [{3: 1}, {0: 1, 3: 2, 3.5: 1}, {0: 1, 3: 3, 3.5: 1, 400: 1}],
        strict=True,
    ):
        for (_, lower, upper, found), (value, count) in zip(
            histogram["buckets"], counts.items(), strict=True
        ):
            assert (float(lower) < value <= float(upper), float(found)) == (True, count)


def test_json_stores_the_same_samples(stele, metrics, exports):
    other = create(stele, "json")
    for data in exports:
        assert (
            post_json(
                other, MessageToJson(encode_metrics(data), use_integers_for_enums=True)
            ).json
            == {}
        )
    assert other.read([]) == metrics.read([])
    assert_same_answer(other, metrics, "rpc_duration_seconds[1h]", int(time.time()) + 1)


def test_a_table_can_keep_names_and_promote_attributes(stele, exports):
    metrics = export(
        create(
            stele,
            "kept",
            otlp={"keep_names": True, "promote_resource_attributes": ["k8s.pod.name"]},
        ),
        exports,
    )
    assert (
        metrics.read([("__name__", "=", "cpu.load")])[0][0]
        == {"__name__": "cpu.load", "k8s.pod.name": "cart-0"} | IDENTITY
    )


def test_rejected_points_are_reported(stele):
    metrics, at = create(stele, "partial"), {"timeUnixNano": "1767225600000000000"}
    summary = {
        "name": "s",
        "summary": {
            "dataPoints": [
                at
                | {
                    "count": 2,
                    "sum": 3,
                    "quantileValues": [{"quantile": 0.5, "value": 1}],
                }
            ]
        },
    }
    for data, reason in [
        (
            {"sum": {"aggregationTemporality": 1, "dataPoints": [at | {"asInt": "1"}]}},
            "cumulative",
        ),
        ({"gauge": {"dataPoints": [at]}}, "no value"),
        ({"gauge": {"dataPoints": [{"asDouble": 1}]}}, "no time"),
        ({"name": "温度", "unit": "Cel", "gauge": {"dataPoints": [at | {"asDouble": 1}]}}, "keep_names"),
        ({"gauge": {"dataPoints": [at | {"asDouble": 1, "attributes": [{"key": "温度", "value": {"intValue": 1}}]}]}}, "keep_names"),
        (
            {
                "histogram": {
                    "aggregationTemporality": 2,
                    "dataPoints": [at | {"bucketCounts": [1, 2]}],
                }
            },
            "bounds",
        ),
        (
            {
                "exponentialHistogram": {
                    "aggregationTemporality": 2,
                    "dataPoints": [at | {"scale": -5}],
                }
            },
            "scale -5",
        ),
    ]:
        alone, partial = (
            post_metrics(metrics, {"name": "bad"} | data),
            post_metrics(metrics, {"name": "bad"} | data, summary).json[
                "partialSuccess"
            ],
        )
        assert (
            alone.status,
            reason in alone.text,
            partial["rejectedDataPoints"],
            reason in partial["errorMessage"],
        ) == (400, True, "1", True)
    found = [(*labels.values(), samples[0][1]) for labels, samples in metrics.read([])]
    assert found == [("s", "0.5", 1), ("s_count", 2), ("s_sum", 3)]
    assert (
        post_metrics(
            metrics, {"name": "s_sum", "gauge": {"dataPoints": [at | {"flags": 1}]}}
        ).status
        == 200
    )
    assert metrics.get("query", query="s_sum", time=1767225601)["result"] == []


def test_an_unreadable_request_is_refused(metrics):
    assert [
        post_json(metrics, text).status
        for text in ("{", "[]", '{"resourceMetrics": 1}', "{}")
    ] == [400, 400, 400, 200]
    statuses = [
        metrics.request("POST", ROUTE, b"\x0a\x05", {"content-type": kind}).status
        for kind in ("application/x-protobuf", "text/plain")
    ]
    assert statuses == [400, 415]


@needs_prometheus_3
def test_a_real_prometheus_gives_the_same_answers(metrics, exports, tmp_path):
    with prometheus(
        tmp_path, {}, "--web.enable-otlp-receiver", program=PROMETHEUS_3
    ) as real:
        export(real, exports)
        for query in (
            f"{EVERYTHING}[1h]",
            "increase(rpc_duration_seconds[1h])",
            "histogram_quantile(0.7, rpc_duration_seconds)",
            "histogram_quantile(0.7, body_size_bytes_bucket)",
            "rate(http_requests_total[1h]) * on (job, instance) group_left (k8s_pod_name) target_info",
        ):
            assert_same_answer(metrics, real, query, int(time.time()) + 1)


def test_an_error_is_a_status_in_the_encoding_of_the_request(metrics):
    assert post_json(metrics, "{").json["message"]
    reply = metrics.request("POST", ROUTE, b"\x0a\x05", {"content-type": "application/x-protobuf"})
    assert Status.FromString(reply.body).message


def test_resources_do_not_overwrite_each_other(metrics):
    def resource(pod, second, **more):
        attributes = [{"key": key, "value": {"stringValue": value}} for key, value in ({"k8s.pod.name": pod} | more).items()]
        point = {"timeUnixNano": str((1767225600 + second) * 10**9), "asDouble": 1}
        return {"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [{"name": "cpu", "gauge": {"dataPoints": [point]}}]}]}

    def post(*resources):
        return post_json(metrics, json.dumps({"resourceMetrics": resources})).json.get("partialSuccess")

    partial = post(resource("a", 0), resource("b", 0), resource("c", 1), resource("a", 2))
    assert partial["rejectedDataPoints"] == "2" and "k8s.pod.name" in partial["errorMessage"]
    alone = post(resource("d", 3))
    assert alone["rejectedDataPoints"] == "0" and "k8s.pod.name" in alone["errorMessage"]
    instance = {"service.instance.id": "i"}
    assert post(resource("a", 0, **instance), resource("b", 1, **instance)) is None
