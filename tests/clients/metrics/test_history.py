"""Roll-ups of several resolutions as series: history in any order, native histograms, deletes and access."""

import json
import random
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from urllib.parse import urlencode

import pytest
from harness.rest import RestError, wait_for
from support.histograms import Histogram, assert_same_answer, read_mixed, write_mixed
from support.metrics import Metrics

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
START = (int(time.time()) // 86_400 - 40) * DAY
RESOLUTIONS = {"5m": 5 * MINUTE, "hourly": HOUR, "daily": DAY}
RETENTION = {"raw": "1s"} | dict.fromkeys(RESOLUTIONS, "1y")
SEAL = ({"__name__": "seal"}, [(START + 30 * DAY, 0)])


def expire(server, metrics):
    metrics.write([SEAL])
    wait_for("the expiry", lambda: not server.rest.sql(f"select 1 from {metrics.table} limit 1"))
    return metrics


def as_series(samples):
    return [({"__name__": "m", "host": host}, [(at, value)]) for (host, at), value in samples]


def check_rollups(server, table, samples, resolutions=RESOLUTIONS):
    for name in resolutions:
        intervals = defaultdict(list)
        for (host, at), value in sorted(samples.items()):
            intervals[host, at // RESOLUTIONS[name]].append(value)
        expected = [
            [host, len(v), sum(v), min(v), max(v), v[0], v[-1], sum(b if b < a else b - a for a, b in pairwise(v))]
            for (host, _), v in intervals.items()
        ]
        query = f"select labels->>'host', count, sum, min, max, first, last, increase from {table}_{name} where name = 'm'"
        assert server.rest.sql(f"{query} order by labels->>'host', time") == expected, name
        assert server.rest.sql(f"{query} order by name desc, labels desc, time desc limit 5") == expected[::-1][:5]
        assert server.rest.sql(f"{query} and labels->>'host' = 'b' and count > 1 and max < 90 order by time desc") == [
            row for row in reversed(expected) if row[0] == "b" and row[1] > 1 and row[4] < 90
        ]


def delete(metrics, match, **bounds):
    return metrics.request("POST", "/api/v1/admin/tsdb/delete_series?" + urlencode({"match[]": match} | bounds))


@pytest.mark.parametrize("deployment", ["stele", pytest.param("cluster", marks=pytest.mark.long)])
def test_history_in_any_order_gives_exact_rollups(request, deployment):
    server, table, rng = request.getfixturevalue(deployment), "history.shuffled", random.Random(1)
    metrics, samples = expire(server, Metrics.create(server, table, retention=RETENTION)), {}
    for step in ("flush", "compact", "split", "flush"):
        times = [START - rng.choice([0, 70]) * DAY + rng.randrange(-90, 90) * MINUTE for _ in range(200)]
        new = list({(rng.choice("abc"), at): rng.randrange(100) for at in times}.items())
        with ThreadPoolExecutor() as senders:
            list(senders.map(metrics.write, [as_series(new[:120]), as_series(new[80:])]))
        samples.update(new)
        check_rollups(server, table, samples)
        server.cli("admin", "flush", table)
        if step == "split":
            (tablet,) = server.rest.get(f"/v1/admin/tablets?table={table}_5m")["tablets"]
            server.cli("admin", "split", str(tablet["id"]), "--at", json.dumps(["m", {"host": "b"}]))
        else:
            server.cli("admin", step, f"{table}_5m")
    assert delete(metrics, 'm{host="a"}', start=START // 1000).status == 204
    samples = {(host, at): value for (host, at), value in samples.items() if host != "a" or at < START} | {("a", START): 7}
    for _ in range(2):
        metrics.write(as_series([(("a", START), 7)]))
    for name in RESOLUTIONS:
        server.cli("admin", "compact", f"{table}_{name}")
        server.cli("derived", "status", "--wait", f"{table}_{name}")
        server.cli("derived", "verify", f"{table}_{name}")
    check_rollups(server, table, samples)
    (total,) = metrics.get("query", query='sum(count_over_time({__name__=~"m|x.*"}[100d]))', time=(START + DAY) // 1000)["result"]
    assert total["value"][1] == str(len(samples))


def test_a_load_keeps_its_unflushed_samples_through_a_crash(cluster):
    table, samples = "history.crashed", [(("a", START + n * MINUTE), n) for n in (1, 9, 5)]
    metrics = expire(cluster, Metrics.create(cluster, table, retention={"raw": "1s", "hourly": "1y"}))
    metrics.write(as_series(samples[:2]))
    for server in cluster.roles.servers:
        server.kill()
    cluster.roles.recover()
    wait_for("the sample between the others", lambda: metrics.send(as_series(samples[2:])).status != 503)
    check_rollups(cluster, table, dict(samples), ["hourly"])


def test_an_import_resumes_after_its_samples_are_gone(stele, tmp_path):
    table, samples = "history.resumed", [(("a", START + n * 10 * MINUTE), n) for n in range(18)]
    metrics = Metrics.create(stele, table, retention={"raw": "1s", "hourly": "1y"})
    metrics.write(as_series(samples[:9]))
    expire(stele, metrics)
    stele.cli("admin", "compact", table)
    refused = metrics.send(as_series([samples[7], (("a", START - 400 * DAY), 1)]))
    assert (refused.status, "overlaps a roll-up" in refused.text, "too old" in refused.text) == (400, True, True)
    partial = delete(metrics, "m", start=(START + MINUTE) // 1000)
    assert (partial.status, "all or none of that interval" in partial.text) == (400, True)
    stele.cli("derived", "pause", f"{table}_hourly")
    assert [metrics.send(as_series(samples[-1:])).status, delete(metrics, "m").status] == [503, 503]
    stele.cli("derived", "resume", f"{table}_hourly")
    for first, report in [(7, "imported 9 samples"), (0, "imported 18 samples")]:
        lines = [f'm{{host="a"}} {value} {at // 1000}\n' for (_, at), value in samples[first:]]
        (tmp_path / "history.om").write_text("".join(lines) + "# EOF\n")
        assert report in stele.cli("import", "metrics", "--table", table, "history.om", cwd=tmp_path)
        check_rollups(stele, table, dict(samples), ["hourly"])


def test_queries_read_the_finest_resolution_of_each_time(stele):
    table = "history.tiers"
    metrics = Metrics.create(stele, table, retention={"raw": "1s", "5m": "20d", "6h": "30d", "daily": "1y"})
    metrics.write(as_series((("a", START + day * DAY + n * 5 * MINUTE + 1), n) for day in (0, 15, 25) for n in range(12)))
    expire(stele, metrics)
    found = stele.rest.sql(f"select resolution, count(*), sum(count) from {table}_all where name = 'm' group by 1 order by 1")
    assert found == [["5m", 12, 12], ["6h", 1, 12], ["daily", 1, 12]]
    for query, value in [("count_over_time(m[30d])", "30"), ("max_over_time(m[10m])", "5")]:
        answer = metrics.request("GET", f"/api/v1/query?query={query}&time={(START + 25 * DAY) // 1000 + 1800}").json
        assert (answer["data"]["result"][0]["value"][1], answer.get("warnings")) == (value, None)


def test_a_reader_of_the_rollup_follows_history_and_deletes(stele, tmp_path):
    table = "history.read"
    metrics = expire(stele, Metrics.create(stele, table, retention={"raw": "1s", "hourly": "1y"}))
    sql = f"select date_trunc('day', time) as day, max(max) as peak from {table}_hourly group by 1"
    (tmp_path / "derived").mkdir()
    reader = {"name": "history.peaks", "window": {"every": "day"}, "time_column": "day", "repair_interval": "1s", "sql": sql}
    (tmp_path / "derived/peaks.yaml").write_text(json.dumps(reader))
    stele.cli("derived", "apply", "--yes", tmp_path)
    peaks = "select peak from history.peaks order by day"
    wait_for("the first run", lambda: stele.rest.sql(peaks) == [[0]])
    metrics.write(as_series([(("a", START), 4), (("b", START), 6)]))
    stele.cli("admin", "compact", f"{table}_hourly")
    wait_for("the history", lambda: stele.rest.sql(peaks) == [[6], [0]])
    assert delete(metrics, 'm{host="b"}').status == 204
    wait_for("the delete", lambda: stele.rest.sql(peaks) == [[4], [0]])


def test_history_survives_the_undo_of_a_shorter_retention(stele):
    table, samples = "history.undone", {("a", START): 1, ("a", START + 1): 2}
    metrics = Metrics.create(stele, table, retention={"hourly": "forever"})
    for raw in ("1s", "forever"):
        stele.rest.call("PUT", f"/v1/tables/{table}", {"name": table, "metrics": {"retention": {"raw": raw, "hourly": "forever"}}})
        if raw == "1s":
            expire(stele, metrics).write(as_series(samples.items()))
    wait_for("the end of the seal", lambda: "raw_samples_from" not in stele.rest.get(f"/v1/tables/{table}"))
    assert stele.rest.sql(f"select value from {table} where name = 'm' order by time") == [[1], [2]]
    stele.cli("derived", "backfill", "--wait", f"{table}_hourly")
    check_rollups(stele, table, samples, ["hourly"])


def test_rollups_of_histograms_answer_as_their_samples(stele, tmp_path):
    table = "history.histograms"
    raw, rolled = Metrics.create(stele, "history.raw_histograms"), Metrics.create(stele, table, retention={"raw": "1s", "hourly": "1y"})
    samples = [(START + n * 10 * MINUTE + 1, Histogram({0: n % 8 + 1, 3: n % 8 * 2 + 1}, sum=n % 8 + 0.5)) for n in range(18)]
    write_mixed(raw, {"__name__": "h"}, dict(samples))
    write_mixed(rolled, {"__name__": "h"}, dict(samples[:9]))
    write_mixed(expire(stele, rolled), {"__name__": "h"}, dict(samples[9:]))
    stele.cli("admin", "compact", f"{table}_hourly")
    for suffix in ("", "_hourly"):
        stele.cli("admin", "backup", table + suffix, (tmp_path / f"backup{suffix}").as_uri())
        stele.cli("admin", "restore", (tmp_path / f"backup{suffix}").as_uri(), f"history.restored{suffix}")
    assert stele.rest.sql(f"select name from {table}_hourly") == [["seal"]]
    stele.cli("derived", "verify", f"{table}_hourly")
    assert delete(rolled, "h").status == 204
    assert rolled.get("label/__name__/values") == ["seal"]
    for function in ("rate", "increase", "sum_over_time", "avg_over_time", "count_over_time", "last_over_time"):
        assert_same_answer(Metrics.of(stele, "history.restored"), raw, f"{function}(h[3h])", (START + 3 * HOUR) / 1000)


def test_histograms_are_rolled_up_unless_they_have_opted_out(stele):
    table, sample = "history.consent", {START: Histogram({1: 2})}
    stele.rest.post("/v1/tables", {"name": "history.opt_outs", "key": [{"name": "string"}, {"request": "int64"}]})
    stele.rest.ingest("history.opt_outs", [{"name": "ab", "request": 1}])
    subject = {"column": "name", "kind": "probe", "opt_out": "history.opt_outs"}
    stele.rest.post("/v1/tables", {"name": table, "subject": subject, "metrics": {"retention": {"hourly": "forever"}}})
    metrics, names = Metrics.of(stele, table), ["a", "ab", "abc"]
    for name in names:
        write_mixed(metrics, {"__name__": name}, sample)
    metrics.write([SEAL])
    stele.rest.call("PUT", f"/v1/tables/{table}", {"name": table, "subject": subject, "metrics": {"retention": {"raw": "1s", "hourly": "forever"}}})
    wait_for("the expiry", lambda: not stele.rest.sql(f"select 1 from {table} limit 1"))
    assert metrics.get("label/__name__/values") == ["a", "abc", "seal"]
    (count,) = metrics.get("query", query="histogram_count(last_over_time(a[2h]))", time=(START + HOUR) // 1000)["result"]
    assert count["value"][1] == "2"


def test_a_row_delete_does_not_leave_rollups_silently(stele):
    table = "history.deleted"
    expire(stele, Metrics.create(stele, table, retention={"raw": "1s", "hourly": "1y"}))
    rows = f"/v1/tables/{table}/rows"
    old, new = (time.strftime("%FT%TZ", time.gmtime((START + days * DAY) // 1000)) for days in (30, 42))
    statement = f"delete from {table} where name = 'seal' and labels = '{{}}' and time = "
    with pytest.raises(RestError, match="leaves the roll-ups"):
        stele.rest.post("/v1/sql", {"query": f"{statement}'{old}'", "write": True})
    stele.rest.post("/v1/sql", {"query": f"{statement}'{new}'", "write": True})
    changes = [{"key": {"name": "seal", "labels": {}, "time": at}, "delete": "row"} for at in (old, new)]
    assert str(stele.rest.post(rows, {"rows": changes})).count("delete_series") == 1
    assert "delete_series" in stele.rest.call("DELETE", f"{rows}?name=seal")["warning"]
    assert stele.rest.call("DELETE", f"{rows}?" + urlencode({"name": "seal", "labels": "{}", "from": new})) == {"parts": 1}


def test_sql_statements_and_replacement_account_for_rollups(stele):
    def execute(statement):
        stele.rest.post("/v1/sql", {"query": statement, "write": True})

    table = "history.emptied"
    metrics = expire(stele, Metrics.create(stele, table, retention={"raw": "1s", "hourly": "1y"}))
    write_mixed(metrics, {"__name__": "h"}, {START: Histogram({1: 2})})
    metrics.write(as_series([(("a", START + 42 * DAY), 1)]))
    stele.cli("admin", "clone", table, "history.before")
    stele.cli("derived", "pause", f"{table}_hourly")
    for statement, message in [
        (f"truncate {table}", "is paused"),
        (f"create table {table}_all (id int)", "already exists"),
        (f"drop materialized view {table}_hourly", "belongs to the metrics table"),
        (f"delete from {table} where value > 0", "delete_series"),
    ]:
        with pytest.raises(RestError, match=message):
            execute(statement)
    assert metrics.get("label/__name__/values") == ["h", "m", "seal"]
    stele.cli("derived", "resume", f"{table}_hourly")
    execute(f"truncate {table}")
    assert metrics.get("label/__name__/values") == []
    stele.cli("admin", "replace", table, "history.before", "--keep-rollups")
    assert metrics.get("label/__name__/values") == ["m"]


@pytest.mark.long
def test_policies_and_erasure_reach_the_rollups_of_histograms(secured):
    table, sample = "history.private", {START: Histogram({1: 2})}
    source = {"name": table, "subject": {"column": "name", "kind": "probe"}, "metrics": {"retention": {"raw": "1s", "hourly": "1y"}}}
    policy = {"roles": {"probes": {"grants": [{"on": "history.*", "rights": ["read"]}]}}, "row_policies": {table: {"probes": "name <> 'b'"}}}
    secured.apply({"sources/probes.yaml": json.dumps(source), "access/probes.yaml": json.dumps(policy)})
    metrics, reader = Metrics.of(secured, table), Metrics.of(secured, table, secured.token("probe_reader", "probes"))
    for name in "ab":
        write_mixed(metrics, {"__name__": name}, sample)
    expire(secured, metrics)
    assert [read_mixed(reader, name) for name in "ab"] == [sample, {}]
    assert reader.get("label/__name__/values") == ["a", "seal"]
    secured.cli("privacy", "erase", "--kind", "probe", "--no-wait", "a")
    wait_for("the erasure", lambda: metrics.get("label/__name__/values") == ["b", "seal"], 180)
    assert metrics.send([({"__name__": "a"}, [(START, 1)])]).status == 400
