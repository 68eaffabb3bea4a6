"""Materialized views while time passes: retention, the clock, lifetime totals, reads by key, and the whole job in a small form."""

import json
import os
import re
import subprocess
import time

import psycopg
import pytest
from harness import derived, processes
from harness.rest import RestError, wait_for
from harness.server import environment
from harness.whole_job import ON_THE_STREAM, Job

pytestmark = pytest.mark.skipif("STELE" not in os.environ, reason="needs the path of a stele binary in STELE")
COLUMNS = "(who text, at timestamptz, cents bigint, primary key (who, at))"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with processes.up(os.environ["STELE"], tmp_path_factory.mktemp("time"), "--pg-listen=127.0.0.1:0") as process:
        yield process


@pytest.fixture
def sql(server):
    with psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", autocommit=True) as connection:
        yield connection


def refreshed(sql, view):
    sql.execute(f"refresh materialized view {view}")
    return sorted(sql.execute(f"select * from {view}"))


def test_a_view_drops_expired_rows_or_keeps_lifetime_totals(server, sql):
    query = "select who, count(*) as n, sum(cents) as cents from sales {} group by 1"
    sql.execute(f"create table sales {COLUMNS} with (time_column = at)")
    sql.execute("insert into sales values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
    sql.execute(f"create materialized view spend as {query.format('')}")
    sql.execute(f"create materialized view lifetime with (expired = keep) as {query.format('')}")
    sql.execute("alter table sales set (retention = '10 days')")
    assert (refreshed(sql, "spend"), refreshed(sql, "lifetime")) == ([("ann", 1, 5)], [("ann", 2, 1005)])

    server.rest.post("/v1/derived/public.lifetime/backfill", {})
    sql.execute("insert into sales values ('ann', now(), 1)")
    assert refreshed(sql, "lifetime") == [("ann", 3, 1006)]
    sql.execute(f"create or replace materialized view lifetime with (expired = keep) as {query.format('where cents > 1')}")
    assert refreshed(sql, "lifetime") == [("ann", 2, 1005)]
    with pytest.raises(psycopg.Error, match="drop-frozen"):
        sql.execute("alter materialized view lifetime reset (expired)")
    with pytest.raises(psycopg.Error, match="their own aggregates"):
        sql.execute(f"create or replace materialized view lifetime with (expired = keep) as {query.format('').replace('sum', 'max')}")
    with pytest.raises(psycopg.Error, match="without DISTINCT"):
        sql.execute("create materialized view kinds with (expired = keep) as select who, count(distinct cents) from sales group by 1")


@pytest.mark.parametrize(("name", "first", "second", "gap"), [("shorter", "30d", "2d", 90), ("longer", "1h", "30d", 1)])
def test_lifetime_totals_outlast_new_retentions_and_column_names(sql, name, first, second, gap):
    sql.execute(f"create table {name} {COLUMNS} with (time_column = at, retention = '{first}')")
    sql.execute(f"insert into {name} select 'ann', now() - n * interval '{gap} minutes', 1 from generate_series(0, 50) n")
    sql.execute(f"create materialized view {name}_totals with (expired = keep) as select who, sum(cents) as cents from {name} group by 1")
    [(_, total)] = refreshed(sql, f"{name}_totals")
    for change in [f"set (retention = '{second}')", "rename at to paid_at", "rename cents to paid"]:
        sql.execute(f"alter table {name} {change}")
        sql.execute(f"insert into {name} values ('ann', now(), 1)")
        total += 1
        assert refreshed(sql, f"{name}_totals") == [("ann", total)], change
    with pytest.raises(psycopg.Error, match="too short"):
        sql.execute(f"alter table {name} set (retention = '1m')")


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("indexed", "create unique index on {0}_totals (who)"),
        ("widened", "alter table {0} alter paid type bigint"),
        ("swapped", "create or replace materialized view {0}_totals with (expired = keep) as select who, count(paid) as n from {0} group by 1"),
    ],
)
def test_lifetime_totals_refuse_a_new_table_and_another_aggregate(sql, name, change):
    sql.execute(f"create table {name} (who text, at timestamptz, cents int, primary key (who, at)) with (time_column = at)")
    sql.execute(f"create materialized view {name}_totals with (expired = keep) as select who, sum(cents) as n from {name} group by 1")
    # No REFRESH: the totals must count these rows before the retention hides one.
    sql.execute(f"insert into {name} values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
    sql.execute(f"alter table {name} set (retention = '10 days')")
    sql.execute(f"alter table {name} rename cents to paid")
    with pytest.raises(psycopg.Error, match="drop-frozen"):
        sql.execute(change.format(name))
    assert refreshed(sql, f"{name}_totals") == [("ann", 1005)]


def test_a_delete_and_a_drop_warn_of_the_totals_of_expired_rows(server, sql):
    def notices_of(statement):
        notices.clear()
        sql.execute(statement)
        return [notice for notice in notices if "totals of expired rows" in notice]

    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    sql.execute(f"create table dues {COLUMNS} with (time_column = at)")
    sql.execute("insert into dues values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
    sql.execute("create materialized view due_totals with (expired = keep) as select who, sum(cents) as cents from dues group by 1")
    sql.execute(f"create table other_dues {COLUMNS}")
    sql.execute("create materialized view due_now as select who, sum(cents) as cents from dues group by 1")
    assert notices_of("delete from dues where who = 'bob'") == []
    sql.execute("alter table dues set (retention = '10 days')")
    assert "public.due_totals keeps" in server.rest.call("DELETE", "/v1/tables/public.dues/rows?who=bob")["warning"]
    merge = "merge into dues using (values ('ann')) v(name) on who = name when matched then delete"
    for statement in "delete from dues where who = 'ann'", "delete from dues where cents > 0", merge, "truncate dues":
        [notice] = notices_of(statement)
        assert notice.startswith("materialized view public.due_totals keeps"), statement
    assert refreshed(sql, "due_totals") == [("ann", 1000)]
    assert notices_of("drop materialized view due_now") == []
    sql.execute("insert into dues values ('ann', now(), 7)")
    for statement in "drop materialized view due_totals", "drop table dues cascade":
        [notice] = notices_of(statement)
        sql.execute("create materialized view due_later as select count(*) from other_dues; drop materialized view due_later")
        for command in re.findall("`stele (.*?)`", notice):
            status, errors = cli(server, *command.split(), "public.dues" if "undrop" in command else "--yes")
            assert status == 0, errors
        assert refreshed(sql, "due_totals") == [("ann", 1007)], statement
    assert notices_of("drop materialized view due_totals purge") == []


def test_a_range_delete_warns_of_all_totals_of_expired_rows(server, sql):
    sql.execute(f"create table tolls {COLUMNS} with (time_column = at)")
    sql.execute("insert into tolls values ('ann', now() - interval '20 days', 1000)")
    for name, total in ("toll_sums", "sum(cents)"), ("toll_counts", "count(*)"):
        sql.execute(f"create materialized view {name} with (expired = keep) as select who, {total} as total from tolls group by 1")
    sql.execute("alter table tolls set (retention = '10 days')")
    warning = server.rest.call("DELETE", "/v1/tables/public.tolls/rows?who=ann")["warning"]
    assert sorted(re.findall(r"public\.(\w+) keeps", warning)) == ["toll_counts", "toll_sums"]


def test_redefined_lifetime_totals_go_on_with_deltas(sql):
    sql.execute(f"create table fees {COLUMNS} with (time_column = at)")
    sql.execute("insert into fees values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
    query = "select who, sum(cents) as cents from fees group by 1"
    sql.execute(f"create materialized view fee_totals with (expired = keep, refresh = incremental) as {query}")
    sql.execute("alter table fees set (retention = '10 days')")
    sql.execute("alter table fees rename cents to paid")
    for total in 1006, 1007:
        sql.execute("insert into fees values ('ann', now(), 1)")
        assert refreshed(sql, "fee_totals") == [("ann", total)]
    last = "select path from system.runs where table_name = 'public.fee_totals' order by started_at desc limit 1"
    wait_for("a delta", lambda: (sql.execute(last).fetchone()[0] or "").startswith("delta"))


def test_lifetime_totals_start_with_a_day_that_has_begun_to_expire(sql):
    sql.execute(f"create table tips {COLUMNS} with (time_column = at, retention = '10 days')")
    sql.execute("insert into tips values ('ann', now() - interval '10 days' + interval '5 minutes', 1000), ('ann', now(), 5)")
    sql.execute("create materialized view tipped as select who, sum(cents) as cents from tips group by who")
    sql.execute("alter materialized view tipped set (expired = keep)")
    assert refreshed(sql, "tipped") == [("ann", 1005)]


def test_rows_that_have_expired_on_arrival_are_reported(server, sql, tmp_path):
    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    sql.execute(f"create table late {COLUMNS} with (time_column = at, retention = '10 days')")
    sql.execute("insert into late values ('ann', now() - interval '9 days', 1)")
    assert not notices
    sql.execute("insert into late values ('ann', now() - interval '11 days', 1)")
    with sql.cursor().copy("copy late from stdin") as copy:
        copy.write_row(["bob", "2020-01-01", 1])
    assert ["retention of public.late hides" in notice for notice in notices] == [True, True]

    old, new = ({"who": "cy", "at": at, "cents": 1} for at in ("2020-01-01T00:00:00Z", time.strftime("%FT%TZ", time.gmtime())))
    assert "expired" not in server.rest.post("/v1/tables/public.late/ingest", new)
    assert server.rest.post("/v1/tables/public.late/ingest", [old, new])["expired"] == 1
    rows = "/v1/tables/public.late/rows"
    key = {"who": "cy", "at": old["at"]}
    assert "expired" not in server.rest.post(rows, {"rows": [{"set": new}, {"key": key, "delete": "row"}]})
    assert server.rest.post(rows, {"rows": [{"set": new}, {"set": old}]})["expired"] == 1
    check = {"key": key, "then": {"set": {"cents": 2}}, "else": {"delete": "row"}}
    assert "expired" not in server.rest.post("/v1/tables/public.late/row/check", {**check, "exists": True})
    assert server.rest.post("/v1/tables/public.late/row/check", {**check, "exists": False})["expired"]
    # The larger file is a columnar load.
    for rows in (2, 100_000):
        (tmp_path / "late.csv").write_text("who,at,cents\n" + "".join(f"u{n},{(old, new)[n % 2]['at']},1\n" for n in range(rows)))
        code, printed = cli(server, "ingest", "public.late", tmp_path / "late.csv")
        assert code == 0 and f"hides the values of {rows // 2:,} row" in printed


def test_a_write_warns_if_lifetime_totals_ignore_it(server, sql, tmp_path):
    def warns(statement):
        notices.clear()
        sql.execute(statement)
        return warning in str(notices)

    notices, warning = [], "lifetime totals of public.fares ignore"
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    # The retention ends at noon, so the rows of that evening remain in a frozen window.
    now = int(time.time())
    noon = (now // 86_400 - 10) * 86_400 + 43_200
    evening, next_day = (time.strftime("%FT%TZ", time.gmtime(noon + hours * 3600)) for hours in (6, 24))
    sql.execute(f"create table fares {COLUMNS} with (time_column = at, retention = '{now - noon} seconds')")
    assert not warns(f"insert into fares values ('ann', '{evening}', 1)")
    sql.execute("create materialized view fare_totals with (expired = keep) as select who, sum(cents) as cents from fares group by 1")
    assert not warns(f"insert into fares values ('ann', '{next_day}', 10), ('ann', now(), 100)")
    assert warns(f"insert into fares values ('ann', now(), 1000), ('bob', '{evening}', 1)")
    assert warns(f"update fares set cents = 2 where at = '{evening}'")
    assert not warns(f"update fares set cents = 20 where at = '{next_day}'")
    with sql.cursor().copy("copy fares from stdin") as copy:
        copy.write_row(["cy", evening, 1])
    assert warning in str(notices)
    assert refreshed(sql, "fare_totals") == [("ann", 1121)]

    assert "warnings" not in server.rest.post("/v1/tables/public.fares/ingest", {"who": "dan", "at": next_day, "cents": 1})
    assert warning in server.rest.post("/v1/tables/public.fares/ingest", {"who": "dan", "at": evening, "cents": 1})["warnings"][0]
    for at in (next_day, evening):
        key = {"who": "dan", "at": at}
        bodies = {
            "rows": {"rows": [{"key": key, "delete": "row"}]},
            "row/check": {"key": key, "exists": False, "then": {"set": {"cents": 2}}},
            "row/modify": {"key": key, "increment": {"cents": 1}},
        }
        for route, body in bodies.items():
            assert (warning in str(server.rest.post(f"/v1/tables/public.fares/{route}", body))) == (at == evening), (route, at)
        assert "warnings" not in server.rest.post("/v1/tables/public.fares/row/check", bodies["row/check"]), "nothing is written"
    # The larger file is a columnar load.
    for rows in (2, 100_000):
        (tmp_path / "fares.csv").write_text("who,at,cents\n" + "".join(f"u{n},{evening},1\n" for n in range(rows)))
        code, printed = cli(server, "ingest", "public.fares", tmp_path / "fares.csv")
        assert (code, printed.count(warning)) == (0, 1), printed
    sql.execute("drop materialized view fare_totals")
    assert not warns(f"insert into fares values ('eve', '{evening}', 1)")


def test_a_write_warns_if_its_window_may_freeze_before_a_run(sql):
    def warns(age):
        notices.clear()
        sql.execute(f"insert into calls values ('ann', now() - interval '{age} seconds', 1)")
        return "lifetime totals of public.calls may ignore" in str(notices)

    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    # Its windows are seconds, and none of these has been published.
    sql.execute(f"create table calls {COLUMNS} with (time_column = at, retention = '200 seconds')")
    sql.execute("create materialized view call_totals with (expired = keep) as select who, count(*) as n from calls group by 1")
    assert [warns(age) for age in (0, 230, 192, 100)] == [False, True, True, False]
    sql.execute("drop materialized view call_totals")


def test_a_write_warns_if_paused_totals_may_miss_it_today(server, sql):
    def warns(who):
        notices.clear()
        sql.execute(f"insert into rides values ('{who}', to_timestamp({day + 86_399}), 1)")
        return "lifetime totals of public.rides may ignore" in str(notices)

    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    if (until_midnight := -time.time() % 86_400) < 120:
        time.sleep(until_midnight + 1)
    # That day freezes a second before midnight, while the totals still have their present window.
    day = (int(time.time()) // 86_400 - 10) * 86_400
    sql.execute(f"create table rides {COLUMNS} with (time_column = at, retention = '{11 * 86_400 - 1} seconds')")
    sql.execute("create materialized view ride_totals with (expired = keep) as select who, count(*) as n from rides group by 1")
    assert not warns("ann")
    assert cli(server, "derived", "pause", "public.ride_totals")[0] == 0
    assert warns("bob")
    sql.execute("drop materialized view ride_totals")


def test_a_write_warns_if_lifetime_totals_do_not_count_it_yet(server, sql):
    notices, warning = [], "do not count a written row yet"
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    sql.execute(f"create table bookings {COLUMNS} with (time_column = at, retention = '30 days')")
    sql.execute("insert into bookings values ('ann', now() + interval '3 days', 1)")
    sql.execute("create materialized view booked with (expired = keep) as select who, sum(cents) as cents from bookings group by 1")
    sql.execute("insert into bookings values ('ann', now(), 10), ('bob', now() - interval '1 day', 10)")
    assert warning not in str(notices)
    sql.execute("insert into bookings values ('ann', now(), 100), ('ann', now() + interval '2 days', 1000)")
    assert warning in str(notices)
    assert refreshed(sql, "booked") == [("ann", 110), ("bob", 10)]
    row = {"who": "cy", "at": "2100-01-01T00:00:00Z", "cents": 1}
    assert warning in server.rest.post("/v1/tables/public.bookings/ingest", row)["warnings"][0]
    assert warning in server.rest.post("/v1/tables/public.bookings/rows", {"rows": [{"set": row}]})["warnings"][0]


def test_lifetime_totals_explain_a_row_without_a_time(sql):
    sql.execute("create table undated (id int primary key, at timestamptz, who text) with (time_column = at, retention = '30 days')")
    sql.execute("insert into undated values (1, now(), 'ann'), (2, null, 'ann')")
    totals = "create materialized view {} with (expired = keep) as select who, count(*) as n from undated {} group by 1"
    with pytest.raises(psycopg.Error, match="a row of the input has no time"):
        sql.execute(totals.format("undated_totals", ""))
        refreshed(sql, "undated_totals")
    sql.execute(totals.format("dated_totals", "where at is not null"))
    assert refreshed(sql, "dated_totals") == [("ann", 1)]


@pytest.mark.parametrize(("name", "key", "warns"), [("by_id", "id", True), ("by_time", "id, at", False)])
def test_lifetime_totals_warn_of_a_time_column_outside_the_key(sql, name, key, warns):
    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    sql.execute(f"create table {name} (id int, at timestamptz, who text, primary key ({key})) with (time_column = at, retention = '30 days')")
    sql.execute(f"create materialized view {name}_totals with (expired = keep) as select who, count(*) as n from {name} group by 1")
    assert ("add 'at' to the key" in str(notices)) == warns, notices


def test_the_clock_moves_a_view_unless_it_is_only_copied(sql):
    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    sql.execute(f"create table plans {COLUMNS}")
    sql.execute("create materialized view begun as select who from plans where at <= now()")
    assert not notices
    sql.execute("create materialized view loaded as select who, current_timestamp as loaded_at from plans")
    assert "gets no deltas" in notices[0]
    sql.execute("insert into plans values ('ann', now() + interval '3 seconds', 0), ('bob', now() + interval '1 day', 0)")
    loaded = refreshed(sql, "loaded")
    assert wait_for("the clock", lambda: sql.execute("select * from begun").fetchall()) == [("ann",)]
    assert refreshed(sql, "loaded") == loaded


def test_a_plain_view_is_read_by_its_inferred_key(server, sql):
    sql.execute("create table marks (id bigint primary key, who text, mark bigint)")
    sql.execute("insert into marks select n, nullif('u' || n % 50, 'u0'), n % 2 from generate_series(1, 500) n")
    sql.execute("create materialized view marked as select who, mark, count(*) as n from marks group by 1, 2")
    rest, lookups = server.rest, server.rest.metric("stele_query_lookups_total")
    assert rest.sql("select n from public.marked where mark = 1 and who = 'u7'") == [[10]]
    assert rest.metric("stele_query_lookups_total") == lookups + 1
    for condition, rows in {"who in ('u7', 'u8', 'u7') and mark in (0, 1)": 2, "who is null and mark = 0": 1, "mark = 1": 25}.items():
        assert sql.execute(f"select n from marked where {condition}").fetchall() == [(10,)] * rows
    row = {"who": "u7", "mark": 1, "n": 10}
    assert rest.get("/v1/tables/public.marked/row?who=u7&mark=1") == row
    assert [row["n"] for row in rest.get("/v1/tables/public.marked/rows?null.who&mark=0")["rows"]] == [10]
    found = rest.post("/v1/rows:batchGet", {"reads": [{"table": "public.marked", "keys": [{"who": "u7", "mark": mark} for mark in (1, 0)]}]})
    assert found["tables"][0]["rows"] == [row, None]
    with pytest.raises(RestError, match="'mark' is missing"):
        rest.get("/v1/tables/public.marked/rows?who=u7")


def test_the_whole_job_runs_deltas_that_read_no_history(server):
    job, began, rounds, rows = Job(server, 25_000), time.time(), 3, 20
    for _ in range(rounds):
        job.write([time.time()] * rows)
        job.refresh()
    assert job.wrong_views() == []
    wait_for("the run log", lambda: set(ON_THE_STREAM) <= set(job.runs(began)))
    for name in ON_THE_STREAM:
        runs = job.runs(began)[name]
        assert runs.count == runs.deltas, name
        # Until its index is ready, a search by time scans the rows that are not flushed.
        assert name == "recent" or runs.rows_read <= 20 * rounds * rows, (name, runs)


def daily(name, source, verb="create"):
    options = """with (window = '{every: day}', time_column = day)"""
    days = "date_trunc('day', at) as day"
    return f"{verb} materialized view {name} {options} as select {days}, sum(cents) as cents from {source} group by 1"


def test_another_input_does_not_discard_frozen_windows(sql):
    for table in ["old_sales", "new_sales"]:
        sql.execute(f"create table {table} {COLUMNS} with (time_column = at)")
    sql.execute("insert into old_sales values ('ann', now() - interval '20 days', 7)")
    sql.execute(daily("switched", "old_sales"))
    sql.execute("alter table old_sales set (retention = '10 days')")
    with pytest.raises(psycopg.Error, match=r"drop-frozen.*derived adopt"):
        sql.execute(daily("switched", "new_sales", "create or replace"))
    assert [cents for _, cents in refreshed(sql, "switched")] == [7]


def test_an_unread_family_freezes_no_window_if_rows_outlive_it(sql):
    options = "time_column = at, undeclared = attrs, families = '{attrs: {gc: {max_age_seconds: 3600}}}'"
    sql.execute(f"create table noted {COLUMNS.replace('bigint', 'bigint not null')} with ({options})")
    sql.execute("insert into noted (who, at, cents) values ('ann', now() - interval '3 days', 7)")
    sql.execute(daily("noted_days", "noted"))
    assert [cents for _, cents in refreshed(sql, "noted_days")] == [7]


def cli(server, *arguments):
    command = [os.environ["STELE"], *arguments, f"--url=http://{server.address}"]
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    return done.returncode, done.stderr


def test_a_longer_age_of_one_family_keeps_frozen_only_what_that_family_froze(server, sql):
    def set_ages(**days):
        families = {family: {"gc": {"max_age_seconds": age * 86_400}} for family, age in days.items()}
        sql.execute(f"alter table aged set (families = '{json.dumps(families)}')")
        assert cli(server, "admin", "compact", "public.aged")[0] == 0

    sql.execute(f"create table aged {COLUMNS.replace('bigint', 'bigint not null')} with (time_column = at, undeclared = attrs)")
    insert = "insert into aged (who, at, cents) values ('{0}', now() - interval '20 days', {1}), ('{0}', now() - interval '5 days', 1)"
    sql.execute(insert.format("ann", 7))
    sql.execute(daily("aged_days", "aged"))
    set_ages(data=10, attrs=1)
    set_ages(data=30, attrs=1)
    set_ages(data=30, attrs=2)
    sql.execute(insert.format("bob", 3))
    assert [cents for _, cents in refreshed(sql, "aged_days")] == [7, 2]


def apply(server, definitions, **options):
    files = {f"derived/{definition['name']}.yaml": json.dumps(definition) for definition in definitions}
    server.rest.post("/v1/derived/apply", {"files": files, **options})
    server.rest.get("/v1/derived?wait=1m")


def test_an_append_table_loses_results_of_expired_rows_only_with_a_flag(server, sql):
    sql.execute(f"create table journal {COLUMNS} with (time_column = at, append_only = true)")
    sql.execute("insert into journal values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
    archive = {"name": "app.archive", "strategy": "append", "sql": "select who, at, cents from public.journal"}
    edited, total = archive | {"sql": archive["sql"] + " where cents > 0"}, "select sum(cents)::int from app.archive"
    apply(server, [archive])
    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    for days in (10, 1, 10):
        sql.execute(f"alter table journal set (retention = '{days} days')")
    assert str(notices).count("runs of app.archive may have missed") == 1
    for command in ["backfill", "invalidate"]:
        with pytest.raises(RestError, match="--unfreeze"):
            server.rest.post(f"/v1/derived/app.archive/{command}", {})
    with pytest.raises(RestError, match="--drop-frozen"):
        apply(server, [edited])
    apply(server, [edited], environment="trial")
    with pytest.raises(RestError, match="--drop-frozen"):
        server.rest.post("/v1/environments/trial/promote", {})
    assert cli(server, "admin", "clone", "public.journal", "public.journal_copy")[0] == 0
    assert cli(server, "admin", "snapshot", "create", "public.journal", "--name=saved")[0] == 0
    restore = ["restore", "public.journal@saved", "public.journal", "--replace"]
    for arguments in [["replace", "public.journal", "public.journal_copy"], restore]:
        code, errors = cli(server, "admin", *arguments)
        assert code != 0 and "--drop-frozen" in errors
    assert server.rest.sql(total) == [[1005]]
    code, errors = cli(server, "admin", *restore, "--drop-frozen")
    assert code == 0 and "loses its results" in errors
    wait_for("the recomputation", lambda: server.rest.sql(total) == [[5]])


@pytest.mark.parametrize("way", ["rest", "apply"])
def test_lifetime_totals_count_their_rows_before_any_change_hides_them(server, sql, way):
    spec = {"name": f"app.{way}_sales", "key": [{"who": "string"}, {"at": "timestamp"}], "time_column": "at", "columns": {"cents": "int64"}}
    shorter = spec | {"retention": "10 days"}
    totals = {"name": f"app.{way}_totals", "expired": "keep", "sql": f"select who, sum(cents) as cents from {spec['name']} group by 1"}
    files = {"sources/sales.yaml": json.dumps(spec), "derived/totals.yaml": json.dumps(totals)}
    server.rest.post("/v1/derived/apply", {"files": files})
    sql.execute(f"insert into {spec['name']} values ('ann', now() - interval '20 days', 1), ('ann', now(), 1)")
    assert refreshed(sql, totals["name"]) == [("ann", 2)]
    sql.execute(f"insert into {spec['name']} values ('ann', now() - interval '20 days', 1000)")
    if way == "rest":
        server.rest.call("PUT", f"/v1/tables/{spec['name']}", shorter)
    else:
        files |= {"sources/sales.yaml": json.dumps(shorter), "derived/late.yaml": json.dumps(totals | {"name": "app.late_totals"})}
        assert "app.late_totals will lack" in str(server.rest.post("/v1/derived/plan", {"files": files}))
        server.rest.post("/v1/derived/apply", {"files": files})
    assert refreshed(sql, totals["name"]) == [("ann", 1002)]


def test_lifetime_totals_count_their_rows_before_a_rollback_hides_them(server, sql):
    spec = {"name": "app.undone_sales", "key": [{"who": "string"}, {"at": "timestamp"}], "time_column": "at", "columns": {"cents": "int64"}}
    totals = {"name": "app.undone_totals", "expired": "keep", "sql": "select who, sum(cents) as cents from app.undone_sales group by 1"}
    for retention in ("10 days", "30 days"):
        files = {"sources/sales.yaml": json.dumps(spec | {"retention": retention}), "derived/totals.yaml": json.dumps(totals)}
        server.rest.post("/v1/derived/apply", {"files": files})
        assert refreshed(sql, totals["name"]) == []
    rollback = f"/v1/environments/{server.rest.get('/v1/environments')['rollbacks'][-1]['environment']}/promote"
    with derived.paused(server.rest, [totals["name"]]):
        sql.execute("insert into app.undone_sales values ('ann', now() - interval '20 days', 1000)")
        with pytest.raises(RestError, match="lifetime totals may lack rows"):
            server.rest.post(rollback)
    server.rest.post(rollback)
    assert sql.execute("select * from app.undone_sales").fetchall() == []
    assert refreshed(sql, totals["name"]) == [("ann", 1000)]


@pytest.mark.long  # Its windows of a second need an idle machine.
def test_lifetime_totals_warn_once_they_have_fallen_behind_the_retention(server, sql):
    sql.execute(f"create table brief {COLUMNS} with (time_column = at, retention = '4 seconds')")
    create = "create or replace materialized view brief_totals with (expired = keep) as select who, sum(cents) as cents from brief {} group by 1"
    sql.execute(create.format(""))
    sql.execute("create materialized view brief_sum as select sum(cents) as cents from brief_totals")
    assert cli(server, "derived", "pause", "public.brief_totals")[0] == 0
    sql.execute("insert into brief values ('ann', now(), 1)")
    wait_for("the expiry", lambda: not sql.execute("select * from brief").fetchall())
    time.sleep(1)
    assert cli(server, "derived", "resume", "public.brief_totals")[0] == 0
    notices = []
    sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    for statement in ["refresh materialized view brief_totals", create.format("where cents > 0")]:
        sql.execute(statement)
        for query in ("select * from brief_totals", "select * from brief_sum"):
            notices.clear()
            sql.execute(query)
            assert "may lack rows" in str(notices), (statement, query)
    assert "expired before a run counted them" in str(server.rest.get("/v1/derived/public.brief_totals"))
    sql.execute("alter table brief set (retention = '1 day')")
    server.rest.post("/v1/derived/public.brief_totals/backfill", {"unfreeze": True})
    sql.execute("refresh materialized view brief_totals")
    notices.clear()
    sql.execute("select * from brief_totals")
    assert not notices


@pytest.mark.long  # Its windows of a second need an idle machine.
@pytest.mark.parametrize("how", ["stop", "kill"])
def test_lifetime_totals_warn_of_a_late_row_that_expired_during_an_outage(tmp_path, how):
    def connect():
        return psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", autocommit=True)

    with processes.up(os.environ["STELE"], tmp_path, "--pg-listen=127.0.0.1:0") as server:
        with connect() as sql:
            for name in ("late", "timely"):
                sql.execute(f"create table {name} {COLUMNS} with (time_column = at, retention = '200 seconds')")
                sql.execute(f"create materialized view {name}_totals with (expired = keep) as select who, count(*) as n from {name} group by 1")
                assert cli(server, "derived", "pause", f"public.{name}_totals")[0] == 0
            sql.execute("insert into timely values ('ann', now(), 1)")
            sql.execute("insert into late values ('ann', now() - interval '190 seconds', 1)")
        getattr(server, how)()
        time.sleep(15)
        server.start()
        processes.wait_until_ready(server)
        notices = []
        with connect() as sql:
            sql.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            for name, rows in ("timely", [("ann", 1)]), ("late", []):
                assert cli(server, "derived", "resume", f"public.{name}_totals")[0] == 0
                assert (refreshed(sql, f"{name}_totals"), "may lack rows" in str(notices)) == (rows, not rows), notices


def test_a_renamed_input_with_a_longer_keep_does_not_discard_frozen_windows(server, sql):
    def days(name, source, column, **options):
        query = f"select date_trunc('day', {column}) as day, max(cents) as cents from {source} group by 1"
        return {"name": name, "window": {"every": "day"}, "time_column": "day", "sql": query, **options}

    sql.execute(f"create table paid {COLUMNS} with (time_column = at)")
    sql.execute("insert into paid values ('ann', now() - interval '20 days', 7)")
    for keep in ["30 days", "10 days"]:
        apply(server, [days("app.first", "public.paid", "at", keep=keep), days("app.reader", "app.first", "day")])
    sql.execute("alter table paid set (retention = '10 days')")
    renamed = [days("app.second", "public.paid", "at", keep="30 days", renamed_from="app.first"), days("app.reader", "app.second", "day")]
    with pytest.raises(RestError, match="--keep-frozen"):
        apply(server, renamed)
    apply(server, renamed, frozen="keep")
    assert server.rest.sql("select cents from app.reader") == [[7]]


def test_a_rebuilt_input_does_not_discard_the_rows_of_an_append_table(server, sql):
    sql.execute(f"create table ledger {COLUMNS} with (time_column = at, append_only = true)")
    sql.execute("insert into ledger values ('ann', now() - interval '20 days', 7)")
    rates = {"name": "app.rates", "sql": "select 'ann' as who, 2 as rate, 0 as spare"}
    query = "select l.who, at, cents * rate as cents from public.ledger l join app.rates r on r.who = l.who"
    priced = {"name": "app.priced", "strategy": "append", "inputs": {"app.rates": {"on_change": "ignore"}}, "sql": query}
    apply(server, [rates, priced])
    sql.execute("alter table ledger set (retention = '10 days')")
    with pytest.raises(RestError, match=r"rebuild of app\.rates.*--drop-frozen"):
        apply(server, [rates | {"sql": "select 'ann' as who, 2 as rate"}, priced])
    assert server.rest.sql("select cents from app.priced") == [[14]]


def test_a_new_column_name_does_not_discard_the_rows_of_an_append_table(sql):
    sql.execute(f"create table gifts {COLUMNS} with (time_column = at, append_only = true)")
    sql.execute("insert into gifts values ('ann', now() - interval '20 days', 7)")
    sql.execute("create materialized view all_gifts with (strategy = append) as select who, at, cents from gifts")
    sql.execute("alter table gifts set (retention = '10 days')")
    with pytest.raises(psycopg.Error, match="results of expired rows"):
        sql.execute("alter table gifts rename column cents to amount")
    assert [cents for _, _, cents in refreshed(sql, "all_gifts")] == [7]
