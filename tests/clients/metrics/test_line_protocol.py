"""InfluxDB line protocol, with the official clients."""

import time

import influxdb
import influxdb_client
import pytest
from influxdb_client.client.write_api import SYNCHRONOUS
from influxdb_client.rest import ApiException
from support.metrics import Metrics

T = 1_700_000_000_000


@pytest.fixture(scope="module")
def metrics(secured):
    return Metrics.create(secured, "influx.samples")


def test_the_client_of_version_1(metrics):
    host, port = metrics.address.split(":")
    options = {
        "ssl": True,
        "verify_ssl": str(metrics.ca_file),
        "path": metrics.prefix,
        "gzip": True,
    }
    with influxdb.InfluxDBClient(
        host, int(port), "any", metrics.token, "telegraf", **options
    ) as client:
        assert client.ping()
        assert client.get_list_database() == []
        client.create_database("telegraf")
        point = {
            "measurement": "disk",
            "tags": {"path": "C:\\a b,c=d\\"},
            "fields": {"free": 7},
            "time": T // 1000,
        }
        client.write_points([point], time_precision="s")
        with pytest.raises(
            influxdb.exceptions.InfluxDBClientError, match="InfluxQL is not supported"
        ):
            client.query("select * from disk")
    assert metrics.read([("db", "=", "telegraf")]) == [
        ({"__name__": "disk_free", "db": "telegraf", **point["tags"]}, [(T, 7)])
    ]


def test_the_client_of_version_2(secured, metrics):
    options = {"org": "any", "enable_gzip": True, "ssl_ca_cert": str(secured.ca_file)}
    with influxdb_client.InfluxDBClient(
        secured.url, metrics.token, **options
    ) as client:
        assert client.ping()
        writer = client.write_api(SYNCHRONOUS)
        point = (
            influxdb_client.Point("a b,c")
            .tag("client", "2")
            .field("on", True)
            .field("x=y", -1.5)
            .time(T * 10**6)
        )
        writer.write(metrics.table, record=point)
        with pytest.raises(ApiException) as raised:
            writer.write(
                metrics.table,
                record=point.field("note", 'two\n"lines"').time(T + 1, "ms"),
            )
    assert raised.value.status == 400
    assert raised.value.message.startswith(
        'partial write: stored 2 of 3 samples: line 1, field "note": a string'
    )
    expected = [
        ({"__name__": f"a b,c_{name}", "client": "2"}, [(T, value), (T + 1, value)])
        for name, value in [("on", 1), ("x=y", -1.5)]
    ]
    assert metrics.read([("client", "=", "2")]) == expected


def test_timestamps(metrics):
    for path, lines in [
        ("/write", f"t v=1 {T}000100\nt v=2 {T}999999"),
        ("/api/v2/write?precision=us", f"t v=3 {T + 1}000"),
        ("/api/v3/write_lp", f"t v=4 {T + 2}\nt v=5"),
    ]:
        assert metrics.request("POST", path, lines.encode()).status == 204
    ((_, samples),) = metrics.read([("__name__", "=", "t_v")])
    assert samples == [
        (T, 2),
        (T + 1, 3),
        (T + 2, 4),
        (pytest.approx(time.time() * 1000, abs=600_000), 5),
    ]


def test_invalid_requests_are_explained(metrics):
    for path, encoding, status, reason in [
        ("/write?precision=weeks", "identity", 400, "weeks"),
        ("/write", "gzip", 400, "not valid gzip"),
        ("/write", "br", 415, "identity or gzip"),
        ("/api/v3/write_lp?accept_partial=false", "identity", 400, "not atomic"),
    ]:
        response = metrics.request(
            "POST", path, b"invalid v=1", {"content-encoding": encoding}
        )
        assert (response.status, reason in response.json["error"]) == (status, True), (
            response.text
        )
    assert metrics.read([("__name__", "=", "invalid_v")]) == []


def test_a_byte_order_mark_is_not_part_of_the_name(metrics):
    assert metrics.request("POST", "/write?precision=ms", f"bom v=1 {T}".encode("utf-8-sig")).status == 204
    assert metrics.read([("__name__", "=~", ".*bom_v")]) == [({"__name__": "bom_v"}, [(T, 1)])]


def test_a_bucket_with_a_retention_policy_names_the_table(secured, metrics):
    path = f"/api/v2/write?precision=ms&bucket={metrics.table}/autogen"
    assert Metrics.of(secured).request("POST", path, f"policy v=1 {T}".encode()).status == 204
    assert metrics.read([("__name__", "=", "policy_v")]) == [({"__name__": "policy_v"}, [(T, 1)])]


def test_a_forgotten_precision_gets_a_hint(secured):
    recent = Metrics.create(secured, "influx.recent", retention={"raw": "1d"})
    for path, has_hint in [("/write", True), ("/write?precision=ms", False)]:
        response = recent.request("POST", path, f"old v=1 {T}".encode())
        assert (response.status, "`precision`" in response.text) == (400, has_hint)


def test_a_range_selector_returns_one_sample_for_each_millisecond(metrics):
    assert metrics.request("POST", "/write?precision=us", f"fine v=1 {T}100\nfine v=2 {T}900".encode()).status == 204
    assert metrics.get("query", query="fine_v[1m]", time=T // 1000 + 1)["result"][0]["values"] == [[T // 1000, "2"]]
