"""Retention: hourly roll-ups equal the raw samples, and outlive them."""

import json
import math
import random
import time
from collections import defaultdict
from datetime import UTC, datetime
from itertools import pairwise

import pytest
from harness.rest import RestError, wait_for
from support.docs import blocks, run_examples
from support.metrics import STALE, Metrics

HOUR = 3_600_000
START = (int(time.time()) // 3600 - 240) * HOUR
KEEP = {"hourly": "forever"}
# The short age also shortens the grace periods.
EXPIRE = {"raw": "1s", "hourly": "forever"}
GUIDE = "guides/metrics-retention.md"
METRIC = "http_requests_total"


def counters(seed):
    """Samples by host and time. Values are multiples of 1/4, so that sums are exact in any order."""
    rng = random.Random(seed)
    data = {
        "edge": {START + HOUR - 1: 100.0, START + HOUR: 97.0, START + HOUR + 1: 107.0},
        "special": dict(zip(range(START, START + 3 * HOUR, HOUR // 2), [math.nan, 5.0, STALE, STALE, 1.0, math.inf], strict=True)),
    }
    for host in "abc":
        value, data[host] = 0.0, {}
        for at in sorted(rng.sample(range(START, START + 4 * HOUR), 200)):
            value = rng.randrange(40) / 4 + (0 if rng.random() < 0.05 else value)
            data[host][at] = STALE if rng.random() < 0.05 else value
    return data


def series(data, name=METRIC):
    return [({"__name__": name, "host": host}, list(samples.items())) for host, samples in data.items()]


def live(samples):
    return [(at, value) for at, value in sorted(samples.items()) if value is not STALE]


def increase(values):
    return sum(b if b < a else b - a for a, b in pairwise(values))


def comparable(numbers):
    return [repr(float(number)) for number in numbers]


def expected(data):
    hours = defaultdict(list)
    for host, samples in data.items():
        for at, value in live(samples):
            hours[host, at // HOUR * HOUR].append((at, value))
    rows = {}
    for key, samples in hours.items():
        times, values = zip(*samples, strict=True)
        numbers = [value for value in values if not math.isnan(value)]
        row = len(values), sum(values), min(numbers), max(numbers), values[0], values[-1], increase(values), times[0], times[-1]
        rows[key] = comparable(row)
    return rows


def millis(text):
    return round(datetime.fromisoformat(text).timestamp() * 1000)


def text(at):
    return datetime.fromtimestamp(at / 1000, UTC).isoformat()


def rolled_up(stele, table):
    stele.cli("derived", "status", "--wait", f"{table}_hourly")
    columns = "labels->>'host', time, first_time, last_time, count, sum, min, max, first, last, increase"
    rows = stele.rest.sql(f"select {columns} from {table}_hourly")
    return {(host, millis(hour)): comparable([*numbers, millis(first), millis(last)]) for host, hour, first, last, *numbers in rows}


def count(rest, table):
    return rest.sql(f"select count(*) from {table}")[0][0]


def retain(stele, table, retention):
    return stele.rest.call("PUT", f"/v1/tables/{table}", {"name": table, "metrics": {"retention": retention}})


def expire(stele, table):
    retain(stele, table, EXPIRE)
    wait_for("the expiry", lambda: count(stele.rest, table) == 0)


def tables(stele):
    return {table["name"] for table in stele.rest.get("/v1/tables")["tables"]}


def test_rollups_equal_the_samples_after_late_writes_and_after_expiry(stele):
    table, data = "rollups.life", counters(1)
    metrics = Metrics.create(stele, table, retention=KEEP)
    metrics.write(series(data))
    assert rolled_up(stele, table) == expected(data)

    stele.cli("admin", "flush", table)
    late = {"a": {START + 5: 9000.0, START - 50 * HOUR: 3.0}, "b": {min(data["b"]): STALE, max(data["b"]): 0.0}, "new": {START: 1.0}}
    metrics.write(series(late))
    data = {host: data.get(host, {}) | late.get(host, {}) for host in data | late}
    expire(stele, table)
    assert rolled_up(stele, table) == expected(data)
    assert millis(stele.rest.get(f"/v1/tables/{table}")["raw_samples_from"]) == START + 4 * HOUR
    assert f'stele_samples_expired_before_seconds{{table="{table}"}}' in stele.rest.text("GET", "/metrics")

    # Neither a longer retention, nor a backfill recomputes an expired hour, and a late sample extends it.
    retain(stele, table, {"raw": "1y", "hourly": "5y"})
    late = {START + 2: 1.0, START + 4 * HOUR: 0.25}
    metrics.write(series({"a": late}))
    data["a"] |= late
    stele.cli("derived", "backfill", "--wait", f"{table}_hourly")
    assert rolled_up(stele, table) == expected(data)
    stele.cli("derived", "verify", f"{table}_hourly")
    with pytest.raises(RestError, match="only copy"):
        retain(stele, table, {"raw": "1y"})

    values = {host: [value for _, value in live(samples)] for host, samples in data.items()}
    totals = stele.rest.sql(f"select sum(count), sum(sum), count(distinct resolution) from {table}_all where labels->>'host' = 'a'")
    assert comparable(totals[0]) == comparable([len(values["a"]), sum(values["a"]), 2])
    steps = list(blocks(GUIDE, "Query both resolutions"))[1][1].replace("fleet.samples", table).rstrip(";\n")
    found = dict(stele.rest.sql(f"select labels->>'host', requests from ({steps}) as q"))
    assert found["edge"] == 107
    assert comparable(found[host] for host in values) == comparable(map(increase, values.values()))


@pytest.mark.parametrize("earlier", [KEEP, None])
def test_expired_samples_return_when_the_retention_is_taken_back(stele, earlier):
    table, data = f"rollups.undone_{'hourly' if earlier else 'plain'}", counters(7)
    Metrics.create(stele, table).write(series(data))
    retain(stele, table, earlier)
    expire(stele, table)
    for tablet in stele.rest.get(f"/v1/admin/tablets?table={table}")["tablets"]:
        stele.cli("admin", "compact", table, "--tablet", str(tablet["id"]))

    retain(stele, table, earlier)
    wait_for("the samples", lambda: count(stele.rest, table) == sum(map(len, data.values())))
    wait_for("the end of the seal", lambda: "raw_samples_from" not in stele.rest.get(f"/v1/tables/{table}"))
    if earlier:
        assert rolled_up(stele, table) == expected(data)


def test_samples_stay_until_they_are_rolled_up(stele):
    table, data = "rollups.paused", counters(2)
    metrics = Metrics.create(stele, table, retention=KEEP)
    metrics.write(series(data))
    assert rolled_up(stele, table) == expected(data)
    stele.cli("derived", "pause", f"{table}_hourly")
    data["late"] = {START + 1: 2.0}
    metrics.write(series({"late": data["late"]}))
    assert "deleted once they are rolled up" in retain(stele, table, EXPIRE)["warnings"][0]

    # Meanwhile, another table gets its first retention on years of samples, and completes both phases.
    years = {"a": {START - day * 24 * HOUR: float(day) for day in range(0, 1100, 100)}}
    Metrics.create(stele, "rollups.years").write(series(years))
    expire(stele, "rollups.years")
    assert rolled_up(stele, "rollups.years") == expected(years)

    assert "raw_samples_from" not in stele.rest.get(f"/v1/tables/{table}")
    assert count(stele.rest, table) == sum(map(len, data.values()))
    stele.cli("derived", "resume", f"{table}_hourly")
    expire(stele, table)
    assert rolled_up(stele, table) == expected(data)


def test_a_run_after_empty_hours_still_has_the_tablets_roll_up(stele):
    table, data = "rollups.dense", {"a": {START + n: float(n % 100) for n in range(30_000)}}
    Metrics.create(stele, table, retention=KEEP).write(series(data))
    assert rolled_up(stele, table) == expected(data)
    runs = f"select bytes_read from system.runs where table_name = '{table}_hourly' and rows_out > 0"
    assert wait_for("the run's record", lambda: stele.rest.sql(runs))[0][0] < 8 * len(data["a"])


@pytest.mark.long
def test_large_runs_overwrite_each_other_and_reach_their_readers(stele):
    """Tablets stage runs of this size as series pages."""
    table = "rollups.wide"
    metrics = Metrics.create(stele, table, retention=KEEP)
    stele.cli("sql", "--write", f"create materialized view {table}_total as select sum(sum) as total from {table}_hourly")
    for factor in (1.0, 2.0):
        data = {f"h{n}": {START + half * HOUR // 2: factor * (n + half) for half in range(4)} for n in range(3000)}
        if factor > 1:
            data["h7"] = dict.fromkeys(data["h7"], STALE)
        metrics.write(series(data))
        total = sum(value for samples in data.values() for _, value in live(samples))
        wait_for("the reader", lambda total=total: stele.rest.sql(f"select total from {table}_total") == [[total]])
        assert rolled_up(stele, table) == expected(data)
    for command in ("derived verify", "admin scrub", "admin compact"):
        stele.cli(*command.split(), f"{table}_hourly")
    assert rolled_up(stele, table) == expected(data)


def test_raw_alone_expires_samples_without_a_rollup(stele):
    table = "rollups.none"
    metrics = Metrics.create(stele, table, retention=KEEP)
    metrics.write(series({"a": {START: 1.0, START + 200 * HOUR: 2.0}}))
    retain(stele, table, {"raw": "1w"})
    wait_for("the expiry", lambda: stele.rest.sql(f"select value from {table}_all") == [[2]])
    assert f"{table}_hourly" not in tables(stele)
    # An undo of the retention would bring the hidden sample back.
    with pytest.raises(RestError, match="set a later start"):
        stele.rest.post(f"/timeseries/{table}/api/v1/admin/tsdb/delete_series?match[]={METRIC}", None)


def test_counter_increase_is_the_same_with_and_without_pushdown(stele):
    table, data = "rollups.sql", counters(3)
    stele.rest.post("/v1/tables", {"name": table, "metrics": {}, "split_at": [[METRIC, {"host": "b"}, text(START + HOUR // 2)]]})
    for half in (0, 1):
        stele.cli("admin", "flush", table)
        Metrics.of(stele, table).write(series({host: dict(list(samples.items())[half::2]) for host, samples in data.items()}))
    wanted = comparable(increase([value for _, value in live(data[host])]) for host in sorted(data))
    for keys, pushed_down in [("name, labels", True), ("1", False)]:
        query = f"select labels->>'host' as host, counter_increase(value, time) from {table} group by {keys} order by 1"
        assert comparable(row[1] for row in stele.rest.sql(query)) == wanted
        assert ("grouped by" in str(stele.rest.sql(f"explain {query}"))) == pushed_down
    edge = f"from {table} where labels->>'host' = 'edge'"
    assert stele.rest.sql(f"select counter_increase(value, time) filter (where value <> 97) {edge} group by name, labels") == [[7]]
    sliding = f"select counter_increase(value, time) over (order by time rows 1 preceding) {edge} order by time"
    assert stele.rest.sql(sliding) == [[0], [97], [10]]
    assert stele.rest.sql(f"select counter_increase(value, time) {edge} and value < 0") == [[None]]
    with pytest.raises(RestError, match="a number and a timestamp"):
        stele.rest.sql(f"select counter_increase(name, time) {edge}")


@pytest.mark.long
def test_clones_and_backups_keep_the_expired_hours(stele, tmp_path):
    table, data = "rollups.original", counters(4)
    # History also loads into a table that has its retention already.
    Metrics.create(stele, table, retention=EXPIRE).write(series(data))
    wait_for("the expiry", lambda: count(stele.rest, table) == 0)
    assert f"does not include '{table}_hourly'" in stele.rest.post("/v1/admin/snapshots", {"table": table})["warning"]
    for suffix in ("", "_hourly"):
        stele.cli("admin", "clone", table + suffix, f"rollups.clone{suffix}")
        stele.cli("admin", "backup", table + suffix, (tmp_path / f"backup{suffix}").as_uri())
        stele.cli("admin", "restore", (tmp_path / f"backup{suffix}").as_uri(), f"rollups.restored{suffix}")
        wait_for("the new roll-ups", lambda: {"rollups.clone_hourly", "rollups.restored_hourly"} <= tables(stele))
    with pytest.raises(AssertionError, match="expired hours of its own"):
        stele.cli("admin", "clone", f"{table}_hourly", "rollups.clone_hourly")
    Metrics.create(stele, "rollups.unrelated", retention=KEEP)
    with pytest.raises(AssertionError, match="no copy of that table"):
        stele.cli("admin", "clone", f"{table}_hourly", "rollups.unrelated_hourly")
    stele.rest.call("DELETE", f"/v1/tables/{table}")
    assert f"{table}_hourly" not in tables(stele)
    later = {"later": {START + 9 * HOUR: 1.0}}
    for copy in ("rollups.clone", "rollups.restored"):
        Metrics.of(stele, copy).write(series(later))
        assert rolled_up(stele, copy) == expected(data | later)
        stele.cli("derived", "verify", f"{copy}_hourly")


@pytest.mark.long
def test_copies_warn_of_the_hours_that_they_may_lack(stele, tmp_path):
    table = "rollups.gap"
    metrics = Metrics.create(stele, table, retention=EXPIRE)
    for hour in (0, 1):
        metrics.write(series({"a": {START + hour * HOUR: 1.0}}))
        wait_for("the expiry", lambda: count(stele.rest, table) == 0)
        stele.cli("admin", "backup", f"{table}_hourly", (tmp_path / str(hour)).as_uri())
    for hour, is_older in [(0, True), (1, False)]:
        assert "are missing until" in stele.cli("admin", "clone", table, f"{table}{hour}")
        rollup = f"{table}{hour}_hourly"
        wait_for("the new roll-up", lambda name=rollup: name in tables(stele))
        assert ("may be incomplete" in stele.cli("admin", "restore", (tmp_path / str(hour)).as_uri(), rollup)) == is_older


@pytest.mark.long
def test_stage_workers_compute_rollups(cluster):
    table, data = "rollups.staged", counters(5)
    Metrics.create(cluster, table, retention=KEEP).write(series(data))
    for keys in ("name, labels", "labels"):
        query = f"select labels, rollup_agg(value, time) from {table} group by {keys} order by labels->>'host'"
        assert cluster.rest.sql(f"/*+ tasks(3) */ {query}") == cluster.rest.sql(query)
    expire(cluster, table)
    assert rolled_up(cluster, table) == expected(data)


def test_a_project_reads_the_rollup_and_cannot_remove_it(stele, tmp_path):
    def write(path, **content):
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text(json.dumps(content))

    table = "rollups.project"
    write("sources/samples.yaml", name=table, metrics={"retention": KEEP})
    sql = f"select date_trunc('day', time) as day, max(max) as peak from {table}_hourly group by 1"
    write("derived/daily.yaml", name="rollups.daily", window={"every": "day"}, time_column="day", sql=sql)
    stele.cli("derived", "apply", "--yes", tmp_path)
    Metrics.of(stele, table).write(series({"a": {START: 4.0, START + 1: 2.0}}))
    wait_for("the reader", lambda: stele.rest.sql("select peak from rollups.daily") == [[4]])
    for name, refusal in [(table, "read by rollups.daily"), (f"{table}_hourly", "is the roll-up of")]:
        with pytest.raises(RestError, match=refusal):
            stele.rest.call("DELETE", f"/v1/tables/{name}")

    files = {"derived/daily.yaml": (tmp_path / "derived/daily.yaml").read_text()}
    plan = {entry["name"]: entry["change"] for entry in stele.rest.post("/v1/derived/plan", {"files": files, "prune": True})["tables"]}
    assert plan["rollups.daily"] == "unchanged"
    assert f"{table}_hourly" not in plan
    write("derived/daily.yaml", name=f"{table}_hourly", sql="select 1 as n")
    with pytest.raises(AssertionError, match=f"the retention of {table}"):
        stele.cli("derived", "apply", "--yes", tmp_path)
    write("derived/daily.yaml", name="rollups.daily", description="Peaks, maintained by its retention", sql="select 1 as n")
    with pytest.raises(AssertionError, match="reserved for the roll-ups"):
        stele.cli("derived", "apply", "--yes", tmp_path)


def test_policies_and_erasure_reach_the_rollups_of_expired_hours(secured):
    table = "rollups.private"
    source = {"name": table, "columns": {"value": {"tags": ["usage"]}}, "subject": {"column": "name", "kind": "meter"}}
    role = {"grants": [{"on": "rollups.*", "rights": ["read"]}], "masks": {"usage": "null"}}
    policy = {"roles": {"meters": role}, "row_policies": {table: {"meters": "name = 'meter_a'"}}}
    secured.apply({"sources/meters.yaml": json.dumps(source | {"metrics": {}}), "access/meters.yaml": json.dumps(policy)})
    Metrics.of(secured, table).write(series({"a": {START: 1.0}}, "meter_a") + series({"b": {START: 2.0}}, "meter_b"))
    secured.apply({"sources/meters.yaml": json.dumps(source | {"metrics": {"retention": EXPIRE}})})
    wait_for("the expiry", lambda: count(secured.rest, table) == 0)
    reader, outsider = (secured.rest_as(secured.token(f"rollup_{role}", role)) for role in ("meters", "analyst"))
    for name in (f"{table}_hourly", f"{table}_all"):
        assert reader.sql(f"select name, max from {name}") == [["meter_a", None]]
        with pytest.raises(RestError, match="403"):
            count(outsider, name)
    secured.cli("privacy", "erase", "--kind", "meter", "--no-wait", "meter_a")
    wait_for("the erasure", lambda: secured.rest.sql(f"select name, max from {table}_hourly") == [["meter_b", 2]])


def test_bad_settings_are_refused(stele, tmp_path):
    (tmp_path / "bare.yaml").write_text("name: rollups.bad\nmetrics:\n")
    with pytest.raises(AssertionError, match="has no value"):
        stele.cli("table", "create", tmp_path / "bare.yaml")
    stele.rest.post("/v1/tables", {"name": "rollups.bad_hourly"})
    for spec, refusal in [
        ({"metrics": {"retention": {"raw": "soon"}}}, "retention.raw: 'soon' is not an age"),
        ({"metrics": {"retention": {"raw": "90d", "hourly": "1w"}}}, "shorter than retention.raw"),
        ({"metrics": {"retention": {"raw": "1m", "hourly": "6m"}}}, "m means minutes"),
        ({"metrics": {"retention": "90d"}}, "such as {raw: 90d"),
        ({"metrics": None}, "has no value"),
        ({"metrics": {"max_series": 0}}, "at least 1"),
        ({"metrics": {}, "columns": {"other": "int64"}}, "`columns` is fixed"),
        ({"metrics": {"retention": KEEP}}, "needs the name 'rollups.bad_hourly'"),
    ]:
        with pytest.raises(RestError, match=refusal):
            stele.rest.post("/v1/tables", {"name": "rollups.bad"} | spec)
    with pytest.raises(RestError, match="cannot be added or removed"):
        retain(stele, "rollups.bad_hourly", KEEP)


def test_the_examples_of_the_guide_run(stele):
    for heading, output in [("Set a retention", "guide_hourly"), ("Query both resolutions", "peak"), ("SQL aggregates", "requests")]:
        assert output in run_examples(stele, GUIDE, heading, {"fleet.samples": "rollups.guide"})
