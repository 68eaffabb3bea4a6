"""Discovery, setup checks, TLS, snapshots under writes, and the workload with kills."""

import random
import subprocess

import pytest
from kit import workload
from kit.sources import Connector, deploy, pod, secret

TABLE = {"from": "t", "key": [{"id": "int64"}]}
long = pytest.mark.long


def numbers(digits):
    """A derived table of all numbers `n` with up to this many digits."""
    digit = " union all ".join(f"select {d} as d" for d in range(10))
    total, places = (" + ".join(f"p{p}.d * {10**p}" for p in range(digits)), ", ".join(f"({digit}) p{p}" for p in range(digits)))
    return f"(select {total} as n from {places}) numbers"


def wait_for_error(source, *parts):
    source.wait_until(f"the error {parts}", lambda status: all(part in (status["error"] or "") for part in parts))


def test_discovery(stele, db, tmp_path):
    db.sql("""create table t (a varchar(9), b bigint unsigned, `order` decimal(5,2), primary key (b, a)); insert into t values ('x', 1, 2);
        create table keyless (n int unique); create table volatile (id int primary key) engine = memory""")
    stele.cli("source", "discover", db.url, cwd=tmp_path)
    file = (tmp_path / f"sources/{db.name}.yaml").read_text()
    assert "decimal(20,0)" in file and "keyless" not in file and "volatile" not in file
    stele.cli("derived", "apply", cwd=tmp_path)
    assert Connector(stele, db.name).rows("t") == db.sql("select * from t")


@long
def test_setup_checks_name_what_is_missing(stele, db, set_global):
    user = f"{db.name}@'127.0.0.1'"
    db.sql(f"""create table parent (id int primary key); insert into parent values (1);
        create table t (id int primary key, p int, j json, constraint fk foreign key (p) references parent (id) on delete cascade);
        insert into t values (1, 1, '[1]'); create user {user} identified by 'hunter2'; grant insert on t to {user}""")
    set_global(binlog_format="MIXED", binlog_row_image="MINIMAL", binlog_row_metadata="MINIMAL")
    source = deploy(stele, db.name, {"url": db.url_as(db.name), "password": secret(stele, db.name, "hunter2")}, [TABLE])
    wait_for_error(source, "binlog_format", "row_image", "row_metadata", "REPLICATION SLAVE", "REPLICATION CLIENT", "GRANT SELECT")
    set_global(binlog_format="ROW", binlog_row_image="FULL", binlog_row_metadata="FULL")
    db.sql(f"grant select on t to {user}; revoke insert on t from {user}; grant replication slave, replication client on *.* to {user}")
    assert source.rows("t") == [{"id": 1, "p": 1, "j": [1]}]
    db.sql("delete from parent")
    misses_cascade = bool(source.rows("t"))
    assert any("`fk`" in warning for warning in source.status()["warnings"]) == misses_cascade


@long
@pytest.mark.parametrize("server", ["mariadb"], indirect=True)
def test_a_new_cascade_raises_a_warning_while_streaming(db, source):
    db.sql("create table parent (id int primary key); insert into parent values (1), (2)")
    db.sql("alter table t add constraint fk foreign key (id) references parent (id) on delete cascade")
    assert source.wait_until("the warning", lambda status: "`fk`" in str(status["warnings"]))["snapshots"] == 1


def test_a_server_that_looks_like_a_replica_raises_a_warning(stele, db, set_global):
    db.sql("create table t (id int primary key)")
    set_global(read_only=1)
    deploy(stele, db.name, db.url, [TABLE]).wait_until("the warning", lambda status: "looks like a replica" in str(status["warnings"]))


@pytest.mark.parametrize("ddl", ["drop index u on t", pytest.param("alter table t drop key u", marks=long)])
def test_a_dropped_unique_key_stops_the_source_before_a_duplicate(stele, db, ddl):
    db.sql("create table t (id int not null, v int, unique key u (id)); insert into t values (1, 1)")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    db.sql(f"{ddl}; insert into t values (1, 2)")
    wait_for_error(source, "has no key")
    assert stele.rest.sql(f"select id, v from {db.name}.t") == [[1, 1]]
    db.sql("update t set id = v; create unique index u on t (id)")
    assert source.rows("t") == db.sql("select * from t order by id")


@long
def test_swapped_names_pause_the_source_until_a_resnapshot_accepts_them(stele, db):
    db.sql("create table t (id int primary key, v text, w text); insert into t values (1, 'excluded', 'public')")
    source = deploy(stele, db.name, db.url, [TABLE | {"exclude": ["v"]}])
    source.catch_up()
    db.sql("alter table t rename column v to w, rename column w to v; update t set id = 2")
    source.wait_for_state("paused", "'w' has taken the place of the private column 'v'")
    assert stele.rest.sql(f"select id, w from {db.name}.t") == [[1, "public"]]
    source.request("resnapshot")
    source.wait_for_state("streaming")
    assert source.rows("t") == db.sql("select id, w from t")


@long
def test_swapped_names_during_the_snapshot_store_no_private_value(stele, db):
    marker = "5be1c07f93ad"
    db.sql(f"create table t (id int primary key, v text, w text); insert into t select n, '{marker}', 'public' from {numbers(5)}")
    source = deploy(stele, db.name, f"{db.url}?chunk_rows=100", [TABLE | {"exclude": ["v"]}], snapshot_parallelism=1)
    assert source.wait_until("a chunk", lambda status: status["rows"])["rows"] < 100_000
    db.sql("alter table t rename column v to w, rename column w to v")
    source.wait_for_state("paused", "the private column 'v'")
    assert [path for path in stele.folder.rglob("*") if path.is_file() and marker.encode() in path.read_bytes()] == []


def test_swapped_names_in_the_old_order_pause_the_source(stele, db):
    db.sql("create table t (id int primary key, v text, w text); insert into t values (1, 'excluded', 'public')")
    source = deploy(stele, db.name, db.url, [TABLE | {"exclude": ["v"]}])
    source.catch_up()
    db.sql("alter table t change w v text after id, change v w text")
    source.wait_for_state("paused", "the private column 'v' was renamed")
    source.request("resume")
    source.wait_for_state("paused", "the private column 'v' was renamed")
    assert stele.rest.sql(f"select w from {db.name}.t") == [["public"]]
    source = deploy(stele, db.name, db.url, [TABLE | {"exclude": ["w"]}])
    source.wait_for_state("streaming")
    assert source.rows("t", "v, w") == [{"v": "public", "w": None}]


@long
def test_tls_verifies_the_server_and_presents_a_certificate(stele, db, binary, tmp_path):
    for folder in ["own", "other"]:
        subprocess.run([binary, "certs", "create", "--dir", tmp_path / folder], check=True, capture_output=True)
    db.server.kill()
    db.server.settings += [f"ssl-ca={tmp_path}/own/ca.crt", f"ssl-cert={tmp_path}/own/server.crt", f"ssl-key={tmp_path}/own/server.key"]
    db.server.start()
    # MySQL 8.4 may not start after a kill that closely follows a GRANT: recovery keeps the privilege tables locked.
    user = f"{db.name}@'127.0.0.1'"
    db.sql(f"create table t (id int primary key); create user {user} require x509; grant all on *.* to {user}")

    def connect(**files):
        tls = {name: secret(stele, path.replace("/", "_"), (tmp_path / path).read_text()) for name, path in files.items()}
        return deploy(stele, db.name, {"url": db.url_as(db.name), "tls": tls}, [TABLE])

    wait_for_error(connect(ca="other/ca.crt"), "certificate")
    wait_for_error(connect(ca="own/ca.crt"), "Access denied")
    wait_for_error(connect(), "certificate")
    source = connect(ca="own/ca.crt", cert="own/cluster.crt", key="own/cluster.key")
    source.catch_up()
    db.sql("insert into t values (1)")
    assert source.rows("t") == [{"id": 1}]


@long
def test_chunks_cover_each_kind_of_key_once(stele, db):
    keys = [
        ("varchar(9) charset latin1 collate latin1_german2_ci", "string", "concat(elt(n % 5 + 1, 'a', 'B', 'ä', '''', ''), n % 7)"),
        ("varchar(9) collate utf8mb4_bin", "string", "concat(elt(n % 3 + 1, 'a', 'B', '😀'), n)"),
        ("binary(16)", "bytes", "unhex(sha2(n, 256))"),
        ("datetime(6)", "timestamp", "'2026-01-01' + interval n microsecond"),
        ("decimal(30,2)", "decimal(30,2)", f"{10**25} + n / 100"),
        ("enum('z', 'a')", "string", "n % 2 + 1"),
        *([("uuid", "uuid", "insert(uuid(), 25, 4, left(md5(n), 4))")] if db.server.is_mariadb else []),
    ]
    for at, (kind, _, value) in enumerate(keys):
        db.sql(f"create table t{at} (k {kind}, n int, primary key (k, n)); insert ignore into t{at} select {value}, n from {numbers(2)}")
    tables = [{"from": f"t{at}", "key": [{"k": stored}, {"n": "int64"}]} for at, (_, stored, _) in enumerate(keys)]
    source = deploy(stele, db.name, f"{db.url}?chunk_rows=17", tables)
    for table in tables:
        assert source.rows(table["from"], "n") == [{"n": n} for n in range(100)]
    assert source.status()["rows"] == 100 * len(keys)


@long
def test_a_snapshot_of_unsigned_keys_resumes_under_writes(cluster, db):
    rows, first, rng = 10_000, 2**63 - 5_000, random.Random(workload.SEED)
    db.sql("create table t (id bigint unsigned primary key, n int)")
    db.sql(f"insert into t select cast({first} as unsigned) + n, n from {numbers(4)}")
    table = {"from": "t", "key": [{"id": "decimal(20,0)"}]}
    source = deploy(cluster, db.name, f"{db.url}?chunk_rows=100", [table], runner="pod", snapshot_parallelism=2)
    changes = ["update t set n = null", f"update t set id = id + {rows}", f"update t set id = id - {rows}", "delete from t"]
    with pod(cluster) as worker:
        with workload.repeating(lambda: db.sql(f"{rng.choice(changes)} where id = {first + rng.randrange(rows)}")):
            source.wait_until("a chunk", lambda status: status["rows"])
            worker.kill()
            assert source.status()["state"] != "streaming"
            worker.start()
            assert source.catch_up()["snapshots"] == 1
        assert source.rows("t") == db.sql("select * from t order by id")


@long
def test_readers_see_whole_transactions_from_the_snapshot_on(stele, db):
    rng = random.Random(workload.SEED)
    db.sql(f"create table t (id int primary key, n int); insert into t select n, 10 from {numbers(2)}")
    transfer = "begin; update t set n = n - 3 where id = {}; update t set n = n + 3 where id = {}; commit"
    with workload.repeating(lambda: db.sql(transfer.format(*rng.sample(range(100), 2)))):
        source = deploy(stele, db.name, f"{db.url}?chunk_rows=10", [TABLE], snapshot_parallelism=1)
        source.wait_for_state("streaming")
        source.request("resnapshot")
        while source.status()["rows"] < 600:
            assert stele.rest.sql(f"select sum(n) as total from {db.name}.t") == [[1000]]


class RandomChanges:
    def __init__(self, db):
        self.db, self.kill, self.start = db, db.server.kill, db.server.start

    def step(self, rng):
        # Each step also leaves a row that no later one touches, so that a lost transaction stays visible.
        body = ";".join([*(self.statement(rng) for _ in range(rng.randint(1, 4))), "insert into journal values ()"])
        xa = f"xa start 'x'; {body}; xa end 'x'; xa prepare 'x'"
        forms = {f"begin; {body}; commit": 80, f"{xa}; xa commit 'x'": 12, f"{xa}; xa rollback 'x'": 6, "flush binary logs": 1}
        self.db.sql(rng.choices([*forms, "truncate t"], [*forms.values(), 0.2])[0])

    @staticmethod
    def statement(rng):
        key = rng.randrange(200)
        return rng.choice(
            [
                f"replace into t values ({key}, {rng.randrange(100)}, repeat('é', {rng.randrange(3000)}))",
                f"insert into t values ({key}, 0, '') on duplicate key update v = null",
                f"update t set n = n + 1 where id between {key} and {key + 9}",
                f"update ignore t set id = {rng.randrange(200)} where id = {key}",
                f"delete from t where id = {key}",
                "savepoint s; delete from t limit 3; rollback to s",
            ]
        )

    def rows(self):
        return [self.db.sql(f"select * from {table} order by id") for table in ["t", "journal"]]


@long
def test_a_random_workload_with_kills(cluster, db):
    db.sql("create table t (id int primary key, n int, v text); create table journal (id int auto_increment primary key)")
    source = deploy(cluster, db.name, db.url, [TABLE, TABLE | {"from": "journal"}], runner="pod")
    workload.run_with_kills(cluster, source, RandomChanges(db), lambda: [source.rows("t"), source.rows("journal")])
    assert source.status()["snapshots"] == 1
