"""The PostgreSQL source: types, TOAST, DDL, setup checks, and the replication slot."""

import random
import shutil
import subprocess

import pytest
from harness.rest import wait_for
from kit import postgres_server, workload
from kit.sources import deploy, secret

TABLE = {"from": "t", "key": [{"id": "int64"}]}
LARGE = random.Random(1).randbytes(50_000).hex()
# The type, a literal, and the JSON of the stored value.
VALUES = [
    ("int8", "-9223372036854775808", -(2**63)),
    ("float8", "0.30000000000000004", 0.30000000000000004),
    ("float4", "NaN", "NaN"),
    ("numeric(12,2)", "-19.5", -19.5),
    ("numeric", "1" + "0" * 50 + ".10", "1" + "0" * 50 + ".10"),
    ("numeric", "NaN", "NaN"),
    ("bool", "no", False),
    ("text", "a\tb\n\\N é\x08", "a\tb\n\\N é\x08"),
    ("text", "\\N", "\\N"),
    ("text", "", ""),
    ("bytea", "\\x00ff", "AP8="),
    ("date", "0001-01-01", "0001-01-01"),
    ("timestamptz", "2026-01-31 12:00:00.000001+05:30", "2026-01-31T06:30:00.000001Z"),
    ("timestamp", "9999-12-31 23:59:59.999999", "9999-12-31T23:59:59.999999Z"),
    ("interval", "-1 month 2 days -3.5 seconds", "P-1M2DT-3.5S"),
    ("time", "24:00", "24:00:00"),
    ("uuid", "123E4567E89B12D3A456426614174000", "123e4567-e89b-12d3-a456-426614174000"),
    ("jsonb", '{"a": [1, null]}', {"a": [1, None]}),
    ("mood", "sad", "sad"),
    ("cents", "7", 7),
    ("cents[]", "{1,NULL}", [1, None]),
    ("text[]", '{"NULL","a,\\"b",""}', ["NULL", 'a,"b', ""]),
    ("int4range", "[1,2]", "[1,3)"),
]


def assert_equal(source, db):
    assert source.rows("t") == db.sql("select * from t order by 1")


def test_the_snapshot_and_the_stream_give_the_same_values(stele, db):
    columns = ", ".join(f"c{n} {kind}" for n, (kind, _, _) in enumerate(VALUES))
    db.sql(f"create type mood as enum ('sad'); create domain cents as int; create table t (id int primary key, {columns})")
    db.sql("insert into t values (1, " + ", ".join(f"$${text}$$" for _, text, _ in VALUES) + "); insert into t values (2)")
    for setting in ["datestyle = german", "timezone = 'Asia/Kolkata'", "bytea_output = escape", "extra_float_digits = -3"]:
        db.sql(f"alter database {db.name} set {setting}")
    source = deploy(stele, db.name, db.url, [TABLE])
    expected = [[value for _, _, value in VALUES], [None] * len(VALUES)]
    for first in [1, 11]:
        assert [list(row.values()) for row in source.rows("t")] == [[first + n, *row] for n, row in enumerate(expected)]
        db.sql("update t set id = id + 10")


@pytest.mark.long
def test_values_outside_their_type_become_dead_letters_or_text(stele, db):
    db.sql("create table t (id int primary key, d date, n numeric(5), a int[], kept timestamp)")
    db.sql("insert into t values (1, 'infinity', 1, null, null), (2, null, 'NaN', null, null), (3, null, 1, '{{1}}', null)")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"kept": "string"}}])
    source.catch_up()
    db.sql("insert into t values (4, null, 1, '[0:0]={1}', null), (5, null, 1, null, 'infinity')")
    assert source.rows("t", "id, kept") == [{"id": 5, "kept": "infinity"}]
    assert len(source.dead_letters()) == 4


def test_a_corrected_dead_letter_gets_its_toast_value_back(stele, db):
    db.sql("create table t (id int, k bytea, d date, big text, primary key (k, id))")
    db.sql(f"insert into t values (1, 'a''b', null, '{LARGE}'), (2, '\\x00', 'infinity', '{LARGE}x')")
    source = deploy(stele, db.name, db.url, [TABLE | {"key": [{"id": "int64"}, {"k": "bytes"}]}])
    source.catch_up()
    db.sql("update t set d = 'infinity' where id = 1")
    assert source.rows("t") == []
    db.sql("update t set d = '2021-01-01'; update t set id = 3 where id = 2")
    assert source.rows("t", "id, big") == db.sql("select id, big from t order by id")
    assert len(source.dead_letters()) == 2


@pytest.mark.long
def test_a_correction_waits_until_its_commit_is_visible_and_needs_no_snapshot(stele):
    with postgres_server.started("synchronous_standby_names=absent", "synchronous_commit=local") as server:
        db = server.create_database()
        db.sql(f"create table t (id int primary key, d date, big text); insert into t values (1, 'infinity', '{LARGE}')")
        source = deploy(stele, db.name, db.url, [TABLE])
        source.catch_up()
        with db.connect() as waiting:
            waiting.pgconn.send_query(b"set synchronous_commit = on; update t set d = null")
            wait_for("the read", lambda: db.sql("select 1 from pg_stat_activity where application_name = 'stele' and query ~ 'pg_locks'"))
            db.sql(f"select pg_terminate_backend({waiting.info.backend_pid})")
            waiting.close()
        assert_equal(source, db)
        assert source.status()["snapshots"] == 1


@pytest.mark.long
def test_toast_key_changes_truncates_and_rewrites(stele, db):
    db.sql("create table t (id int primary key, n int, big text)")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    for statements in [
        f"insert into t values (1, 1, '{LARGE}'), (2, 1, '{LARGE}x'); update t set n = 2",
        "update t set n = 3",
        "update t set id = id + 10; update t set id = id + 10",
        "update t set big = null where id = 21",
        "insert into t values (5); truncate t; insert into t values (6, 6)",
        "alter table t add r float8 default random(); alter table t alter r drop default",
        "alter table t alter n type int using n * 100",
        "create table u (like t including all); insert into u values (9); drop table t; alter table u rename to t",
    ]:
        db.sql(statements)
        # DDL is found by polling.
        wait_for(statements[:60], lambda: source.rows("t") == db.sql("select * from t order by 1"))


@pytest.mark.long
def test_interleaved_transactions_survive_a_restart(stele, db):
    db.sql("create table t (id int primary key) partition by hash (id)")
    db.sql(";".join(f"create table t{n} partition of t for values with (modulus 2, remainder {n})" for n in range(2)))
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    with db.connect() as early, early.transaction():
        early.execute("insert into t select generate_series(1, 9)")
        db.sql("insert into t values (10)")
        assert source.rows("t") == [{"id": 10}]
        stele.process.kill()
        early.execute("update t set id = -id")
    stele.process.start()
    assert_equal(source, db)


@pytest.mark.long
def test_an_idle_source_releases_wal(stele, db):
    db.sql("create table t (id int primary key)")
    deploy(stele, db.name, db.url, [TABLE]).catch_up()
    db.server.create_database().sql("create table other as select generate_series(1, 10000)")
    end = db.sql("select pg_current_wal_lsn() as lsn")[0]["lsn"]
    advanced = f"select 1 from pg_replication_slots where database = current_database() and confirmed_flush_lsn >= '{end}'"
    wait_for("the slot to advance", lambda: db.sql(advanced))


@pytest.mark.parametrize(
    "gap",
    [
        "select pg_replication_slot_advance('{slot}', pg_current_wal_lsn())",
        "alter publication {slot} drop table t; insert into t values (2)",
        "alter publication {slot} drop table t; commit; insert into t values (2); commit; alter publication {slot} add table t",
        (
            "alter publication {slot} set (publish = 'insert'); commit; delete from t; commit;"
            "alter publication {slot} set (publish = 'insert, update, delete, truncate')"
        ),
    ],
)
@pytest.mark.long
def test_a_gap_leads_to_a_new_snapshot(stele, db, gap):
    db.sql("create table t (id int primary key)")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    source.request("pause")
    idle = "select slot_name from pg_replication_slots where database = current_database() and not active"
    slot = wait_for("an idle slot", lambda: db.sql(idle))[0]["slot_name"]
    db.sql("insert into t values (1)")
    db.sql(gap.format(slot=slot))
    source.request("resume")
    source.wait_for_state("streaming")
    assert_equal(source, db)


@pytest.mark.long
def test_setup_checks_name_what_is_missing_and_publish_nothing(stele, db):
    user = f"{db.name}_user"
    db.sql(f"create user {user} password 'p@ss w0rd'; create table t (id int primary key); alter table t replica identity nothing")
    connection = {"url": f"{db.url_as(user)}?publication=Mine", "password": secret(stele, user, "p@ss w0rd")}
    source = deploy(stele, db.name, connection, [TABLE])
    for problem, remedy in [
        ("REPLICATION", f"alter user {user} replication"),
        ("GRANT SELECT", f"grant select on t to {user}"),
        ("REPLICA IDENTITY FULL", "delete from t; alter table t replica identity full"),
        ("publication Mine does not exist", 'create publication "Mine"'),
        ("publication Mine does not have all changes", 'alter publication "Mine" add table t'),
    ]:
        source.wait_until(problem, lambda status, problem=problem: problem in (status["error"] or ""))
        db.sql(remedy)
    source.catch_up()
    db.sql("insert into t values (1)")
    assert_equal(source, db)


@pytest.mark.long
def test_inheritance_children_raise_a_warning(stele, db):
    db.sql("create table t (id int primary key); create table child () inherits (t)")
    assert "tables inherit from public.t" in str(deploy(stele, db.name, db.url, [TABLE]).catch_up())


@pytest.mark.long
def test_tls_and_wal_level(stele, binary, tmp_path):
    subprocess.run([binary, "certs", "create", "--dir", tmp_path], check=True, capture_output=True)
    with postgres_server.started("wal_level=replica") as server:
        db = server.create_database()
        db.sql("create table t (id int primary key); insert into t values (1)")
        source = deploy(stele, db.name, db.url, [TABLE])
        source.wait_until("the check", lambda status: "wal_level is replica" in (status["error"] or ""))
        server.kill()
        for name in ["server.crt", "server.key"]:
            shutil.chown(shutil.copy(tmp_path / name, server.folder / "data"), server.folder.owner())
        (server.folder / "data/pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 trust\n")
        server.settings += ["wal_level=logical", "ssl=on"]
        server.start()
        tls = {"ca": secret(stele, "ca", (tmp_path / "ca.crt").read_text())}
        assert_equal(deploy(stele, db.name, {"url": db.url, "tls": tls}, [TABLE]), db)


class RandomChanges:
    def __init__(self, db):
        self.db, self.kill, self.start = db, db.server.kill, db.server.start

    def step(self, rng):
        self.db.sql(";".join(self.statement(rng) for _ in range(rng.randint(1, 4))) + "; insert into t values (-1) on conflict do nothing")

    def statement(self, rng):
        key, other, text = rng.randrange(60), rng.randrange(60), rng.randbytes(rng.choice([2, 3000])).hex()
        statements = {
            f"insert into t values ({key}, 0, '{text}') on conflict do nothing": 100,
            f"update t set n = n + 1 where id between {key} and {key + 3}": 60,
            f"update t set big = null where id = {key}": 20,
            f"delete from t where id = {other}; update t set id = {other} where id = {key}": 40,
            "truncate t": 1,
        }
        return rng.choices(list(statements), list(statements.values()))[0]

    def rows(self):
        return self.db.sql("select * from t order by id")


@pytest.mark.long
def test_a_random_workload_with_kills(cluster, db):
    db.sql("create table t (id int primary key, n int, big text)")
    source = deploy(cluster, db.name, db.url, [TABLE], runner="pod")
    workload.run_with_kills(cluster, source, RandomChanges(db), lambda: source.rows("t"))
