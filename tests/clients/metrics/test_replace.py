"""`stele admin restore --replace` of a metrics table brings back its samples and its roll-ups."""

import time

import pytest
from harness.rest import wait_for
from support.backups import back_up, now
from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import Metrics

HOUR, DAY = 3_600_000, 86_400_000
OLD = (int(time.time()) // 86_400 - 3) * DAY
# A sample in the future does not expire.
RAW = OLD + 5 * DAY
GOOD = {OLD: 1.0, OLD + HOUR: Histogram({1: 2}), OLD + 2 * HOUR: 2.0, RAW: 3.0}
EXPIRE = {"raw": "1s", "hourly": "1y"}


def spec(table, retention):
    return {"name": table, "history": "1h", "metrics": {"retention": retention}}


def write(stele, metrics, samples):
    write_mixed(metrics, {"__name__": "m"}, samples)
    wait_for("the expiry", lambda: not stele.rest.sql(f"select 1 from {metrics.table} where time < now()"))


def create(stele, table):
    """The table gets its history late, which must not rebuild the roll-up."""
    metrics = Metrics.create(stele, table, retention=EXPIRE)
    write(stele, metrics, GOOD)
    stele.rest.call("PUT", f"/v1/tables/{table}", spec(table, EXPIRE))
    return metrics


def spoil(stele, metrics):
    stele.cli("sql", "--write", f"truncate {metrics.table}")
    write(stele, metrics, {OLD - HOUR: 50.0, OLD + 3 * HOUR: 60.0, RAW: 70.0})


def save(stele, table, kind, folder):
    """Returns the source of a restore to the present state, and its options."""
    if kind == "time":
        return table, "--at", now()
    if kind == "cluster":
        back_up(stele, folder.as_uri())
        return folder.as_uri(), "--table", table
    for name in (table, f"{table}_hourly"):
        stele.cli("admin", *(["backup", name, (folder / name).as_uri()] if kind == "backup" else ["snapshot", "create", name, "--name=good"]))
    url = (folder / table).as_uri()
    return (url, f"--rollup=hourly={url}_hourly") if kind == "backup" else (f"{table}@good",)


@pytest.mark.parametrize("kind", ["time", *(pytest.param(kind, marks=pytest.mark.long) for kind in ("snapshot", "backup", "cluster"))])
def test_rollups_come_back_under_their_readers(stele, tmp_path, kind):
    table = f"replaced.by_{kind}"
    metrics = create(stele, table)
    stele.cli("sql", "--write", f"create materialized view {table}_peak as select max(max) as peak from {table}_hourly where count > 0")
    source, *options = save(stele, table, kind, tmp_path)
    spoil(stele, metrics)
    stele.cli("admin", "compact", f"{table}_hourly")
    wait_for("the spoilt reader", lambda: stele.rest.sql(f"select peak from {table}_peak") == [[60]])

    stele.cli("admin", "restore", source, table, "--replace", *options)
    assert read_mixed(metrics, "m") == GOOD
    wait_for("the restored reader", lambda: stele.rest.sql(f"select peak from {table}_peak") == [[2]])
    later = {OLD - DAY: 4.0, OLD + DAY: 5.0}
    write(stele, metrics, later)
    stele.cli("admin", "compact", f"{table}_hourly")
    assert read_mixed(metrics, "m") == GOOD | later
    stele.cli("derived", "verify", f"{table}_hourly")


@pytest.mark.long
def test_backups_and_snapshots_bring_their_rollups(stele, tmp_path):
    table, url = "replaced.attached", (tmp_path / "backup").as_uri()
    metrics = create(stele, table)
    stele.cli("admin", "snapshot", "create", table, "--name=good")
    stele.cli("admin", "backup", f"{table}@good", url)
    for number, source in enumerate([url, f"{table}@good"]):
        stele.cli("admin", "restore", source, f"{table}{number}")
        assert read_mixed(Metrics.of(stele, f"{table}{number}"), "m") == GOOD
    spoil(stele, metrics)
    stele.cli("admin", "restore", url, table, "--replace")
    assert read_mixed(metrics, "m") == GOOD
    stele.cli("admin", "snapshot", "drop", f"{table}@good")
    wait_for("no snapshots", lambda: table not in stele.cli("admin", "snapshot", "list"))


@pytest.mark.long
def test_a_missing_or_older_rollup_changes_nothing(stele):
    table, later = "replaced.refused", {OLD + DAY: 5.0}
    metrics = create(stele, table)
    stele.cli("admin", "snapshot", "create", f"{table}_hourly", "--name=early")
    write(stele, metrics, later)
    stele.rest.ended(stele.rest.post("/v1/admin/snapshots", {"table": table, "name": "late"})["id"])
    write(stele, metrics, {RAW: 9.0})
    restore = ["admin", "restore", f"{table}@late", table, "--replace"]
    for options, refusal in [
        ([], "copy is deleted.*--keep-rollups.*no snapshot"),
        ([f"--rollup=hourly={table}_hourly@early"], "older than the samples"),
        ([f"--rollup=5m={table}_5m@late"], "has no retention.5m"),
        (["--rollup=hourly"], "write RESOLUTION=SOURCE"),
    ]:
        with pytest.raises(AssertionError, match=f"(?s){refusal}"):
            stele.cli(*restore, *options)
    stele.cli("admin", "clone", table, "replaced.bare")
    with pytest.raises(AssertionError, match="the copy lacks the hours before"):
        stele.cli("admin", "replace", table, "replaced.bare")
    assert "replaced.restored" not in str(stele.rest.get("/v1/tables"))
    assert read_mixed(metrics, "m") == GOOD | later | {RAW: 9.0}
    stele.cli(*restore, "--keep-rollups")
    assert read_mixed(metrics, "m") == GOOD | later


@pytest.mark.long
def test_a_snapshot_from_before_the_retention_is_rolled_up_and_the_former_table_comes_back(stele):
    table = "replaced.early"
    metrics = Metrics.create(stele, table)
    write_mixed(metrics, {"__name__": "m"}, GOOD)
    stele.cli("admin", "snapshot", "create", table, "--name=good")
    stele.rest.call("PUT", f"/v1/tables/{table}", spec(table, EXPIRE | {"5m": "30d"}))
    spoil(stele, metrics)
    spoilt = read_mixed(metrics, "m")
    stele.cli("admin", "restore", f"{table}@good", table, "--replace")
    write(stele, metrics, {RAW: GOOD[RAW]})
    assert read_mixed(metrics, "m") == GOOD != spoilt
    stele.rest.call("DELETE", f"/v1/tables/{table}?purge=true")
    stele.cli("admin", "undrop", table)
    assert read_mixed(metrics, "m") == spoilt
