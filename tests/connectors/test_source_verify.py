"""`stele source verify` on PostgreSQL and MariaDB. Changes that bypass the log make the differences."""

import random

import pytest
from harness.rest import RestError, wait_for
from kit import mysql_server, workload
from kit.sources import deploy, query, secret

long = pytest.mark.long
KEY = [{"id": "int64"}]


class Postgres:
    def __init__(self, db):
        self.db, self.url = db, db.url

    def numbers(self, count):
        return f"(select generate_series(1, {count}) as n) numbers"

    def unlogged(self, statements):
        """Logical decoding omits the changes of a table that its catalog row calls the target of a rewrite."""
        mark = "update pg_class set relrewrite = {} where relname = 't'"
        self.db.sql(f"{mark.format('oid')}; {statements}; {mark.format(0)}")


class Mariadb:
    def __init__(self, db):
        self.db, self.url = db, f"{db.url}?chunk_rows=700"

    def numbers(self, count):
        return f"(select cast(seq as signed) as n from seq_1_to_{count}) numbers"

    def unlogged(self, statements):
        self.db.sql(f"set sql_log_bin = 0; {statements}")


@pytest.fixture(scope="module")
def mariadb():
    with mysql_server.started() as server:
        yield server


@pytest.fixture(params=["postgres", pytest.param("mariadb", marks=long)])
def origin(request):
    if request.param == "postgres":
        return Postgres(request.getfixturevalue("db"))
    return Mariadb(request.getfixturevalue("mariadb").create_database())


def capture(stele, origin, rows, value="md5(concat(n))", **table):
    origin.db.sql(f"create table t (id int primary key, n int, v text); insert into t select n, 0, {value} from {origin.numbers(rows)}")
    key = secret(stele, "verify-key", "0123456789abcdef")
    source = deploy(stele, origin.db.name, origin.url, [{"from": "t", "key": KEY} | table], hash_key=key)
    source.catch_up()
    return source


def counts(outcome):
    code, results = outcome
    return code, *(results["t"][name] for name in ["verdict", "missing", "extra", "changed"])


def test_differences_are_counted_and_then_repaired(stele, origin):
    source = capture(stele, origin, 2000)
    origin.unlogged("delete from t where id in (1, 900); insert into t values (-5, 1, null); update t set v = null where id between 7 and 9")
    assert counts(source.verify("--dry-run")) == (1, "differs", 1, 2, 3)
    assert stele.rest.metric("stele_connector_differing_tables") == 1
    code, results = source.verify()
    assert counts((code, results)) == (0, "repaired", 1, 2, 3)
    assert results["t"]["rows"] == 1999 and results["t"]["inspected_ranges"] == 2 < results["t"]["ranges"]
    assert query(stele.rest, f"select * from {source.name}.t order by id") == origin.db.sql("select * from t order by id")
    assert counts(source.verify("--last")) == (0, "repaired", 1, 2, 3)
    assert source.status()["snapshots"] == 1


@long
def test_a_busy_table_raises_no_false_alarm_and_is_repaired(stele, origin):
    source, rng = capture(stele, origin, 10_000), random.Random(workload.SEED)

    def step():
        # The rows with even keys change, and often return to their earlier state.
        a, b = (2 * key for key in rng.sample(range(1, 5_000), 2))
        move = f"delete from t where id = {b}; update t set id = {b} where id = {a}"
        flip = f"update t set n = 1 - n where id between {a} and {a + 60} and id % 2 = 0"
        origin.db.sql(rng.choice([move, flip, flip, f"delete from t where id = {a}; insert into t values ({a}, 0, md5('{a}'))"]))

    with workload.repeating(step) as quiet:
        for _ in range(3):
            assert counts(source.verify("--dry-run")) == (0, "equal", 0, 0, 0)
        with quiet:
            origin.unlogged("update t set n = 9 where id % 1000 = 1; delete from t where id % 1000 = 3")
        assert counts(source.verify()) == (0, "repaired", 0, 10, 10)
    assert source.rows("t") == origin.db.sql("select * from t order by id")


@long
def test_private_columns_dead_letters_and_erased_rows_are_no_differences(stele, origin):
    columns = {"id": {"hash": True}, "n": "bool", "v": "string"}
    subject = {"column": "v", "kind": origin.db.name}
    source = capture(stele, origin, 300, "concat('user', n % 100)", key=[{"id": "string"}], columns=columns, subject=subject)
    origin.db.sql("update t set n = 7 where id = 1")
    stele.rest.post("/v1/privacy/erasures", {"subjects": ["user5"], "kind": origin.db.name})
    wait_for("the erasure", lambda: len(source.rows("t")) == 296)
    code, results = source.verify()
    assert (code, results["t"]["verdict"], results["t"]["rows"], results["t"]["skipped"]) == (0, "equal", 296, 4)
    origin.unlogged("insert into t values (1000, 1, 'user5'), (1001, 1, 'other')")
    assert counts(source.verify()) == (0, "repaired", 1, 0, 0)
    assert {row["v"] for row in source.rows("t")} & {"user5", "other"} == {"other"}


@long
def test_more_differences_than_fit_in_memory_copy_the_table(stele, origin):
    source = capture(stele, origin, 600)
    origin.unlogged("update t set v = repeat(v, 2000)")
    code, results = source.verify()
    assert (code, results["t"]["verdict"], results["t"]["is_partial"], results["t"]["copied"]) == (0, "repaired", True, True)
    assert stele.rest.sql(f"select count(*), min(length(v)) from {source.name}.t") == [[600, 64_000]]


@long
def test_a_request_waits_for_a_paused_source_survives_a_kill_and_can_be_cancelled(stele, origin):
    source = capture(stele, origin, 100)
    origin.unlogged("delete from t where id = 1")
    source.request("pause")
    source.wait_for_state("paused")
    with pytest.raises(AssertionError, match="verified only while it streams"):
        source.verify()
    with pytest.raises(RestError, match="has no table"):
        source.request("verify?table=t")
    source.request("verify")
    with pytest.raises(RestError, match="is being verified"):
        source.request("verify")
    stele.cli("source", "verify", source.name, "--cancel")
    assert counts(source.verify("--last")) == (1, "cancelled", 0, 0, 0)
    source.request("verify")
    stele.process.kill()
    stele.process.start()
    wait_for("the resume", lambda: source.request("resume") or True)
    source.wait_for_state("streaming")
    assert counts(source.verify("--last")) == (0, "repaired", 0, 1, 0)


@long
def test_a_stopped_table_fails_alone(stele, origin):
    origin.db.sql("create table t (id int primary key); create table other (id int primary key, n int)")
    source = deploy(stele, origin.db.name, origin.url, [{"from": name, "key": KEY} for name in ["other", "t"]])
    source.catch_up()
    origin.db.sql("alter table other drop column n")
    source.wait_for_state("failing", "dropped")
    code, results = source.verify()
    assert (code, results["other"]["verdict"], results["t"]["verdict"]) == (1, "failed", "equal")
    assert "add it to `exclude`" in results["other"]["error"]
    assert list(source.verify("--table", f"{source.name}.t")[1]) == ["t"]
