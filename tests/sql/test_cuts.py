"""The whole DAG shows one moment: published versions, reads at one cut, fresh reads and subscriptions."""

import itertools
import os
import subprocess
import time
from contextlib import ExitStack, contextmanager
from dataclasses import replace

import psycopg
import pytest
from harness import derived, processes, transfers
from harness.forms import LONG
from harness.rest import RestError, wait_for
from harness.server import environment
from harness.transfers import (
    DIAMOND,
    UNEQUAL,
    WITH_CLOCK,
    WITH_RAW,
    WITH_WINDOWS,
    Bank,
    Subscriber,
)

pytestmark = pytest.mark.skipif("STELE" not in os.environ, reason="needs the path of a stele binary in STELE")
FAULT_SECONDS = int(os.environ.get("STELE_CUT_FAULT_SECONDS", "0"))
BOTH = "select (select sum(cents) from credits) - (select sum(cents) from debits)"


@pytest.fixture
def server(tmp_path):
    with processes.up(os.environ["STELE"], tmp_path, *processes.FREE_PG_PORT) as process:
        yield process


def connect(server, notices=None):
    connection = psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", autocommit=True)
    if notices is not None:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    return connection


def value(sql, query):
    return sql.execute(query).fetchone()[0]


@contextmanager
def always_zero(bank, gateways, rate=200):
    """Streams transfers, and yields a function that waits until all views have passed the present."""

    def check():
        seen = {name: {int(row["cents"]) for _, _, rows in subscriber.marks for row in rows} for name, subscriber in subscribers.items()}
        assert seen == {name: {0} for name in bank.zeros}

    with ExitStack() as stack:
        subscribers = {name: stack.enter_context(Subscriber(gateways, f"public.{name}")) for name in bank.zeros}

        def advance():
            now = time.time()
            for name, subscriber in subscribers.items():
                wait_for(f"{name} to advance", lambda subscriber=subscriber: subscriber.time() > now, 300)
            check()

        with bank.streaming(rate):
            yield advance
    check()


@pytest.mark.parametrize(("groups", "options"), [([UNEQUAL, WITH_WINDOWS], ""), ([WITH_RAW, WITH_CLOCK], ", retention = '8s'")])
def test_every_version_is_zero_under_a_stream(server, groups, options):
    bank = Bank(server.rest, [DIAMOND, *groups], options=options)
    with always_zero(bank, [server.rest]) as advance:
        end = time.monotonic() + (8 if LONG else 3)
        while time.monotonic() < end:
            advance()
    assert server.rest.sql("select count(*) from system.runs where cut_time is null or mixed_with::text <> '[]'") == [[0]]


@pytest.mark.skipif(not FAULT_SECONDS, reason="needs STELE_CUT_FAULT_SECONDS, which .ci/long sets")
def test_every_version_is_zero_through_splits_and_kills(tmp_path):
    binary, options = os.environ["STELE"], ["--pod-runners=true"]
    with processes.cluster(binary, tmp_path, gateway_options=options) as cluster, ExitStack() as stack:

        def start(name, *arguments):
            masters = ",".join(master.address for master in cluster.masters)
            return stack.enter_context(processes.Process([binary, *arguments, "--masters", masters], tmp_path / f"{name}.log"))

        def reshape():
            for table in ("public.transfers", "public.credits"):
                first, *others = (tablet["id"] for tablet in cluster.rest.tablets(table))
                order = {"procedure": "merge", "lower": first, "upper": others[0]} if others else {"procedure": "split", "tablet": first}
                cluster.rest.ended(cluster.rest.post("/v1/admin/procedures", order)["id"])

        bank = Bank(cluster.rest, [DIAMOND, UNEQUAL, WITH_RAW, WITH_WINDOWS, WITH_CLOCK], history=25_000)
        second, pod = start("second", "gateway", *options), start("pod", "updater", "--watch", "--table=public.debits")
        transfers.execute(cluster.rest, "alter materialized view debits set (runner = pod)")
        end = time.monotonic() + FAULT_SECONDS
        with always_zero(bank, [cluster.rest, second.rest], rate=40) as advance:
            for victim in itertools.cycle([second, pod, cluster.gateway, *cluster.servers, None]):
                reshape()
                advance()
                process = victim or cluster.leader()
                process.kill()
                process.start()
                cluster.recover()
                advance()
                print(f"{process.address} was killed, and all views have advanced; {end - time.monotonic():.0f} s are left", flush=True)
                # Every process dies at least once, even if that takes more than FAULT_SECONDS.
                if victim is None and time.monotonic() > end:
                    break


def test_siblings_are_read_at_one_cut(server):
    bank, notices = Bank(server.rest, [{name: DIAMOND[name] for name in ("credits", "debits")}]), []
    keys = [{"account": account} for account in range(transfers.ACCOUNTS)]
    strict = replace(server.rest, headers=(("stele-cut", "strict"),))
    with bank.streaming(200), connect(server, notices) as sql:
        for _ in range(10 if LONG else 3):
            # A machine that stalls for seconds gets the newest versions, with a warning.
            notices.clear()
            assert value(sql, BOTH) == 0 or notices
            sql.execute("begin read only")
            assert value(sql, "select sum(cents) from credits") == value(sql, "select sum(cents) from debits") or notices
            sql.execute("commit")
            assert int(strict.sql(BOTH.replace("debits", "transfers"))[0][0]) == 0
            tables = strict.post("/v1/rows:batchGet", {"reads": [{"table": f"public.{name}", "keys": keys} for name in ("credits", "debits")]})
            assert len({sum(int(row["cents"]) for row in table["rows"] if row) for table in tables["tables"]}) == 1
            written = value(sql, "select sum(cents) from transfers")
            transfers.execute(server.rest, "refresh materialized view credits")
            assert value(sql, "select (select sum(cents) from credits), (select count(*) from debits)") >= written


def test_a_fresh_read_has_all_earlier_writes_or_names_what_has_stopped(server):
    bank, notices = Bank(server.rest, [DIAMOND]), []
    fresh = replace(server.rest, headers=(("stele-cut", "fresh"),))
    with connect(server, notices) as sql:
        sql.execute(f"create materialized view careful with (consistency = strict) as {BOTH} as cents")
        sql.execute("set stele.cut = fresh")
        reads = [
            lambda: value(sql, "select cents from balance where account = -1"),
            lambda: value(sql, "select sum(cents) from balance where account % 2 = -1"),
            lambda: fresh.get("/v1/tables/public.credits/row?account=-1")["cents"],
            lambda: fresh.sql("select cents from credits where account = -1")[0][0],
        ]
        for count, read in enumerate(reads * 2, 1):
            sql.execute(f"insert into transfers values ({-count}, now(), 0, -1, 1)")
            assert int(read()) == count
        for read in reads[:2]:
            with sql.transaction(force_rollback=True):
                sql.execute("insert into transfers values (-100, now(), 0, -1, 1)")
                assert int(read()) == count and "COMMIT before the read" in notices.pop()
        with derived.paused(server.rest, ["public.debits"]):
            bank.write(1)
            with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="'public.debits' is paused"):
                value(sql, "select cents from total")
            sql.execute("reset stele.cut")
            status = derived.settle(server.rest)
            assert status["public.total"]["held_by"] == ["public.debits"]
            assert status["public.total"]["stands_for"] < status["public.credits"]["stands_for"]
            assert value(sql, "select cents from careful") == 0 != value(sql, "select cents from total")
            assert "'public.debits' is paused" in notices[-1]
        assert int(fresh.sql("select cents from total")[0][0]) == 0


def test_a_fresh_read_waits_for_a_changed_definition(server):
    Bank(server.rest, [])
    fresh = replace(server.rest, headers=(("stele-cut", "fresh"),))
    for offset in range(6):
        counted = {"name": "app.counted", "key": {"unique": ["id"]}, "sql": f"select 1 as id, count(*) + {offset} as n from public.transfers"}
        derived.apply(server.rest, [counted, {"name": "app.copy", "key": {"unique": ["id"]}, "sql": "select id, n from app.counted"}])
        assert fresh.get("/v1/tables/app.copy/row?id=1")["n"] == 100 + offset


def test_windows_that_are_not_published_do_not_pass_for_published(server):
    def command(*arguments):
        line = [os.environ["STELE"], "derived", *arguments, "--url", f"http://{server.address}"]
        return subprocess.run(line, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout

    def deploy(unit, **options):
        query = f"select date_trunc('{unit}', at) as {unit}, count(*) as n from public.events group by 1"
        derived.apply(server.rest, [{"name": "app.counts", "time_column": unit, "window": {"every": f"1{unit[0]}"}, "sql": query} | options])

    def write(minute):
        server.rest.post("/v1/tables/public.events/ingest?complete_until=2026-01-01T02:30:00Z", {"at": f"2026-01-01T{minute}:00Z"})

    transfers.execute(server.rest, "create table events (at timestamptz primary key) with (time_column = at)")
    for minute in ("00:10", "01:10", "02:10"):
        write(minute)
    deploy("hour", eager=True)
    derived.settle(server.rest)
    deploy("hour")
    output = command("backfill", "app.counts", "--wait")
    assert "\n2 windows published anew" in output and "not published yet" in output, output

    version = derived.settle(server.rest)["app.counts"]["version"]
    write("00:20")
    assert command("status").splitlines()[1].split()[:3] != ["app.counts", "fresh", str(version)]

    deploy("day")
    assert "has published no window yet" in command("promote", "next")
    notices = []
    with connect(server, notices) as sql:
        sql.execute("set stele.cut = fresh")
        assert value(sql, "select max(n) from app.counts") == 2 and "follows an earlier definition" in notices.pop()


def test_a_table_without_a_first_version_is_not_empty(server):
    notices = []
    Bank(server.rest, [])
    derived.apply(server.rest, [{"name": "app.bad", "key": {"unique": ["id"]}, "retries": 0, "sql": "select id, 1 / (cents - cents) as n from public.transfers"}])
    with connect(server, notices) as sql:
        for query in ("select * from app.bad", "select n from app.bad where id = 1"):
            assert sql.execute(query).fetchall() == [] and "first build has not ended" in notices.pop()
    with pytest.raises(RestError, match="first build has not ended"):
        server.rest.get("/v1/tables/app.bad/row?id=1")
    with pytest.raises(RestError, match="has failed"):
        replace(server.rest, headers=(("stele-cut", "strict"),)).sql("select * from app.bad")


def test_subscribers_select_keys_and_resume(server):
    def one_pass(options=""):
        with connect(server) as reader, reader.transaction():
            reader.execute(f"declare changes cursor for subscribe names where team = 1 and name like 'a%' {options}")
            rows = []
            while (row := reader.execute("fetch changes").fetchone())[0] != "progress":
                rows.append((row[0], *row[5:]))
            return rows, row[2]

    with connect(server) as sql:
        sql.execute("create table names (team bigint, name text, n bigint, primary key (team, name))")
        sql.execute("insert into names values (1, 'ann', 1), (1, 'al', 1), (1, 'bo', 1), (2, 'ann', 1)")
        rows, cursor = one_pass()
        assert rows == [("upsert", 1, "al", 1), ("upsert", 1, "ann", 1)]
        with Subscriber([server.rest], "public.names", "team=1&limit=1", drops=0.5) as subscriber:
            wait_for("the snapshot", lambda: subscriber.marks)
            sql.execute("update names set n = 2; delete from names where name = 'al'")
            wait_for("the changes", lambda: [(row["name"], row["n"]) for row in subscriber.marks[-1][2]] == [("ann", 2), ("bo", 2)])
        assert one_pass(f"with (cursor = '{cursor}')")[0] == [("delete", 1, "al", None), ("upsert", 1, "ann", 2)]
        with pytest.raises(RestError, match="other keys"):
            next(transfers.events(server.rest, "public.names", "team=2", cursor))
        sql.execute("set statement_timeout = '500ms'")
        with pytest.raises(psycopg.errors.QueryCanceled), sql.cursor().copy("copy (subscribe names where team = 2) to stdout") as lines:
            rows.extend(lines.rows())
        assert rows[2][5:] == ("2", "ann", "2")


def test_a_transaction_learns_of_a_later_table_and_a_subscription_has_its_time_zone(server):
    notices = []
    with connect(server, notices) as sql:
        sql.execute("create table times (at timestamptz primary key, n bigint)")
        sql.execute("insert into times values ('2026-01-01 00:00Z', 0), ('2026-01-01 05:00Z', 5)")
        sql.execute("set timezone = 'America/New_York'; begin read only; select count(*) from times")
        transfers.execute(server.rest, "create materialized view later as select count(*) as n from times")
        assert value(sql, "select n from later") == 2 and "not in the transaction's snapshot" in notices.pop()
        sql.execute("declare changes cursor for subscribe times where at = '2026-01-01 00:00'")
        assert sql.execute("fetch changes").fetchone()[-1] == 5
