"""Key lookups, cursors, cancellation, access control, limits and shutdown."""

import re
import select
import signal
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
from harness.rest import wait_for
from support import LONG, servers
from support.servers import Stele
from wire_tables import SLOW_QUERY, Connection, connect, create, failure


def running(server: Stele) -> int:
    return len(server.rest.get("/v1/admin/queries")["queries"])


def test_a_prepared_key_lookup_needs_no_worker_and_follows_its_table(stele: Stele, db: Connection) -> None:
    key, at = [{"id": "int64"}, {"at": "timestamp"}], datetime(2026, 1, 1, tzinfo=UTC)
    db.execute("set search_path = wire; set timezone = 'Asia/Kolkata'")
    query = "select v from lookups where id = %s and at = %s"
    for value in (1, 2):
        create(stele, name="wire.lookups", key=key, columns={"v": "int64"})
        db.execute("insert into lookups values (1, %s, %s)", [at, value])
        before = stele.rest.metric("stele_query_lookups_total")
        for time in (at, "2026-01-01 05:30"):
            assert db.execute(query, [1, time], prepare=True).fetchall() == [(value,)]
        assert stele.rest.metric("stele_query_lookups_total") == before + 2
        assert db.execute("select v from lookups where id = 1 and at = '2026-01-01 05:30:00'").fetchall() == [(value,)]
        stele.rest.call("DELETE", "/v1/tables/wire.lookups")
    create(stele, name="wire.lookups", key=key, columns={"v": "string"})
    assert failure(db, query, 1, at) == "0A000"


def test_parameters_give_the_plan_of_literals(stele: Stele, db: Connection) -> None:
    table = create(stele)
    plan = f"explain select count(*) from {table} where "
    assert db.execute(plan + "id = any(%s)", [[1, 1 << 40]]).fetchall() == db.execute(plan + f"id in (1, {1 << 40})").fetchall()


def test_a_cursor_streams_an_endless_result_in_bounded_memory(stele: Stele, db: Connection) -> None:
    def memory_kib() -> int:
        return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{stele.process.pid}/status").read_text())[0])

    before = memory_kib()
    with db.transaction(), db.cursor("pages") as cursor:
        cursor.execute("select n, repeat('x', 200) from generate_series(1, 100000000000) g(n)")
        for _ in range(100 if LONG else 3):
            assert len(cursor.fetchmany(10_000)) == 10_000
        assert memory_kib() - before < 100_000
        assert running(stele) == 1
    wait_for("the query to end", lambda: not running(stele))


def test_a_cancel_request_a_timeout_and_a_disconnect_stop_a_query(stele: Stele, db: Connection) -> None:
    with ThreadPoolExecutor() as pool:
        code = pool.submit(failure, db, SLOW_QUERY)
        wait_for("the query", lambda: running(stele))
        db.cancel()
        assert code.result() == "57014"
    for query in (SLOW_QUERY, "select pg_sleep(20)", "select * from generate_series(1, 100000000000)"):
        assert failure(db, f"set statement_timeout = 200; {query}") == "57014"
    db.cancel()
    assert failure(db, "select 1") is None
    db.pgconn.send_query(SLOW_QUERY.encode())
    wait_for("the query", lambda: running(stele))
    db.close()
    wait_for("the query to end", lambda: not running(stele))


def test_a_login_needs_tls_and_a_token(secured: Stele) -> None:
    with pytest.raises(psycopg.OperationalError, match="requires TLS"):
        connect(secured.pg, sslmode="disable")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        connect(secured.pg_as("not-a-real-token"))
    assert "not-a-real-token" not in secured.process.output()
    with connect(secured.pg, sslnegotiation="direct") as db:
        assert db.execute("select count(*) from crm.users").fetchall() == [(2,)]


def test_grants_masks_and_row_policies_apply(secured: Stele) -> None:
    token, hidden = secured.token("wendy", "analyst"), create(secured)
    [[masked]] = secured.rest_as(token).sql("select card from crm.users")
    with connect(secured.pg_as(token, user="admin")) as db:
        assert db.execute("select current_user, card from crm.users").fetchall() == [("wendy", masked)]
        for key, expected in [("ann", [(masked,)]), ("bob", [])]:
            assert db.execute("select card from crm.users where id = %s", [key], prepare=True).fetchall() == expected
        with db.cursor().copy("copy crm.users (card) to stdout") as copy:
            assert list(copy.rows()) == [(masked,)]
        writes = ["insert into crm.users values ('x')", "delete from crm.users where id = 'ann'", "copy crm.users from stdin"]
        for query in [*writes, f"select * from {hidden} where id = 1", "select * from wire.missing"]:
            assert failure(db, query) == "42501", query


def test_a_revoked_token_ends_its_sessions(secured: Stele) -> None:
    table, issued = (create(secured), secured.rest.post("/v1/auth/tokens", {"principal": "leaver", "roles": ["admin"]}))
    steps = {
        f"prepare p as select id from {table} where id = 1": "execute p",
        "begin; declare c cursor for select * from crm.users": "fetch c",
        f"begin; insert into {table} values (1)": "commit",
        "select 1": "select relname from pg_class",
    }
    sessions = {after: connect(secured.pg_as(issued["token"])).execute(before).connection for before, after in steps.items()}
    secured.rest.call("DELETE", f"/v1/auth/tokens/{issued['id']}")
    for query, db in sessions.items():
        assert failure(db, query) == "28P01", query
        db.close()
    assert secured.rest.sql(f"select id from {table}") == []


def test_a_session_has_limits(db: Connection) -> None:
    assert failure(db, f"set application_name = '{'x' * 20_000}'") == "54000"
    assert failure(db, "delete from t where " + "(" * 10_000) == "42601"
    assert failure(db, "delete from t where " + " and ".join(["a in (1, 2)"] * 100)) == "42P01"
    assert failure(db, "begin;" + "savepoint a;" * 2000) == "54000"


def test_connection_limit_idle_transactions_and_shutdown(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path, "--pg-max-connections=3", "--pg-idle-transaction-seconds=1") as server:
        idle, abandoned, busy = (connect(server.pg) for _ in range(3))
        with pytest.raises(psycopg.OperationalError, match="too many clients"):
            connect(server.pg)
        abandoned.execute("begin")
        wait_for("the timeout", lambda: server.rest.metric("stele_postgres_connections") == 2)
        assert failure(abandoned, "select 1") == "25P03"
        cursor = busy.cursor()
        with cursor.copy(f"copy {create(server)} (id) from stdin") as copy:
            server.process.signal(signal.SIGTERM)
            assert select.select([idle], [], [], 60)[0]
            assert failure(idle, "select 1") == "57P01"
            copy.write_row([1])
        assert cursor.rowcount == 1
        for connection in (idle, abandoned, busy):
            connection.close()
        wait_for("the exit", lambda: not server.process.is_running())


def test_a_writer_without_read_access_learns_nothing(secured: Stele) -> None:
    table = create(secured)
    secured.apply({"access/wire.yaml": f"roles: {{wire_writer: {{grants: [{{on: {table}, rights: [write]}}]}}}}"})
    with connect(secured.pg_as(secured.token("walt", "wire_writer"))) as db:
        db.execute(f"insert into {table} (id) values (1), (2)")
        assert db.execute(f"delete from {table} where id in (1, 98, 99)").rowcount == 3
        for query in (f"select n from {table} where id = 2", f"insert into {table} values ((select count(*) from crm.users))"):
            assert failure(db, query) == "42501", query
    assert secured.rest.sql(f"select id from {table}") == [[2]]


def test_lookups_are_audited_and_count_against_quotas(secured: Stele) -> None:
    lookup = "select card from crm.users where id = 'ann'"
    secured.rest.call("PUT", "/v1/auth/quotas/principal/quinn", {"concurrency": 1})
    with connect(secured.pg_as(secured.token("quinn", "admin"))) as db:
        db.execute(lookup)
        assert secured.rest.sql("select object from system.audit where principal = 'quinn' and kind = 'read'") == [["crm.users"]]
        db.execute("begin; declare c cursor for select * from generate_series(1, 100000000000); fetch c")
        assert failure(db, lookup) == "53000"
