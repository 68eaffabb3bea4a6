"""What happens to a production server: statement-format tools, routine DDL, locks, restores, and the URLs of its applications."""

import subprocess
import time

import pytest
from harness.rest import wait_for
from harness.server import environment
from kit import mysql_server
from kit.daemon import certificates
from kit.mysql_server import execute
from kit.sources import deploy, secret

long = pytest.mark.long
KEY = [{"id": "int64"}]


def capture(stele, db, *names, connection=None):
    db.sql(";".join(f"create table if not exists {name} (id int primary key, n int)" for name in names))
    source = deploy(stele, db.name, connection or db.url, [{"from": name, "key": KEY} for name in names])
    source.catch_up()
    return source


def wait_for_count(stele, db, table, count):
    wait_for(f"{count} rows of {table}", lambda: stele.rest.sql(f"select count(*) from {db.name}.{table}") == [[count]])


def test_statements_on_other_tables_and_harmless_ddl_copy_nothing(db, verify):
    db.sql("create table sums (id int primary key, n int)")
    db.sql("set binlog_format = statement; replace into sums select 1, count(*) from t; update sums set n = n + 1; delete from sums")
    db.sql("alter table t modify v longtext comment 'text'; alter table t modify n bigint not null; update t set n = 5000000000")
    verify()


@long
def test_ddl_is_judged_by_the_column_that_it_changes(stele, db):
    db.sql("""create table t (id int auto_increment primary key, s varchar(5), e enum('a', 'b'), n int, hidden int);
        insert into t values (1, 'abcde', 'b', null, 1)""")
    source = deploy(stele, db.name, db.url, [{"from": "t", "key": KEY, "exclude": ["hidden"]}])
    for ddl, is_paused, copies in [
        ("modify id bigint auto_increment", False, False),
        ("modify s varchar(9)", False, False),
        ("change s s varchar(20) comment 'x'", True, False),
        ("modify e enum('a', 'b', 'c')", False, False),
        ("drop hidden", False, False),
        ("partition by hash (id) partitions 2", False, False),
        ("stats_persistent = 0, default charset utf8mb4", False, False),
        ("modify n int not null", False, True),
        ("modify s varchar(2); alter table t modify s varchar(20)", True, True),
        ("modify e enum('a', 'B', 'c')", False, True),
    ]:
        before = source.catch_up()["snapshots"]
        if is_paused:
            source.request("pause")
            source.wait_for_state("paused")
        db.sql(f"set sql_mode = ''; alter table t {ddl}; insert into t (s, e, n) values ('new', 'a', 1)")
        if is_paused:
            source.request("resume")
            source.wait_for_state("streaming")
        # The source polls the catalog every 3 s.
        time.sleep(3.5)
        assert source.rows("t", "id, s, e, n") == db.sql("select id, s, e, n from t order by id"), ddl
        assert (source.status()["snapshots"] > before) == copies, ddl


@long
@pytest.mark.parametrize("way", ["trigger", "view", "function"])
def test_a_statement_that_can_reach_a_captured_table_pauses_the_source(db, source, verify, set_global, way):
    set_global(log_bin_trust_function_creators=1)
    db.sql("create table other (n int)")
    setup, statement = {
        "trigger": ("create trigger bump after insert on other for each row update t set n = 9", "insert into other values (1)"),
        "view": ("create view through as select * from t", "update through set n = 9"),
        "function": ("create function bump() returns int begin update t set n = 9; return 1; end", "insert into other values (bump())"),
    }[way]
    db.sql(setup)
    db.sql(f"set binlog_format = statement; {statement}")
    source.wait_for_state("paused", way)
    source.request("resnapshot")
    source.wait_for_state("streaming")
    verify(copied=True)


@long
def test_an_option_vouches_for_tables_that_the_user_cannot_see(stele, db):
    user, tools = f"{db.name}@'127.0.0.1'", db.server.create_database()
    db.sql(f"create user {user}; grant select on {db.name}.* to {user}; grant replication slave, replication client on *.* to {user}")
    source = capture(stele, db, "t", connection=db.url_as(db.name))
    tools.sql("create table sums (n int); set binlog_format = statement; insert into sums values (1)")
    db.sql("insert into t values (1, 1)")
    source.wait_for_state("paused", f"ignore_statements_on: '{tools.name}.sums'")
    deploy(stele, db.name, {"url": db.url_as(db.name), "options": {"ignore_statements_on": f"{tools.name}.*"}}, [{"from": "t", "key": KEY}])
    assert source.wait_for_state("streaming")["snapshots"] == 1
    assert source.rows("t") == [{"id": 1, "n": 1}]


@long
@pytest.mark.parametrize(
    ("fault", "error", "remedy"),
    [
        ("set binlog_format = statement; update t set n = 2", "statement format", ""),
        ("set binlog_row_image = minimal; update t set n = 2", "binlog_row_image", ""),
        ("rename table t to away", "does not exist", "rename table away to t"),
        ("alter table t drop primary key", "has no key", "alter table t add primary key (id)"),
    ],
)
def test_one_table_stops_no_other(stele, db, fault, error, remedy):
    source = capture(stele, db, "t", "other")
    db.sql("insert into t values (1, 1)")
    source.catch_up()
    db.sql(fault)
    source.wait_for_state("failing", error)
    db.sql("insert into other values (1, 1)")
    wait_for_count(stele, db, "other", 1)
    assert stele.rest.sql(f"select n from {db.name}.t") == [[1]]
    if remedy:
        db.sql(remedy)
    else:
        source.request("resume")
    assert source.rows("t") == db.sql("select * from t")


@long
def test_a_locked_table_stops_no_other_even_across_a_restart_and_a_copy(stele, db):
    source = capture(stele, db, "t", "other")
    with db.connect() as holder:
        execute(holder, "lock tables t write; insert into t values (1, 1)")
        stele.rest.post(f"{source.path}/resnapshot?table={db.name}.t")
        source.wait_for_state("failing", "locked")
        db.sql("insert into other values (1, 1)")
        wait_for_count(stele, db, "other", 1)
    assert source.rows("t") == [{"id": 1, "n": 1}]


@long
@pytest.mark.parametrize("has_streamed", [True, False])
def test_a_server_that_is_restored_from_a_disk_snapshot_is_copied_again(stele, db, has_streamed):
    db.sql("create table t (id int primary key, n int)")
    source = capture(stele, db, "t") if has_streamed else None
    with db.server.disk_snapshot():
        db.sql("insert into t values (1, 1)")
        source = source or capture(stele, db, "t")
        assert source.rows("t") == [{"id": 1, "n": 1}]
        source.request("pause")
        source.wait_for_state("paused")
    # The new transactions get the GTIDs of the lost ones, in a later file.
    db.sql("do sleep(1); flush binary logs; " + "".join(f"insert into t values ({key}, 2);" for key in range(2, 9)))
    source.request("resume")
    source.wait_for_state("streaming")
    assert source.rows("t") == db.sql("select * from t order by id")


@long
def test_an_idle_source_does_not_poll_the_catalog(stele, db):
    capture(stele, db, *(f"t{n}" for n in range(20)))
    questions = lambda: int(db.sql("show global status like 'com_show_create_table'")[0]["Value"])

    def is_quiet():
        before = questions()
        time.sleep(7)
        return questions() == before

    wait_for("the catalog polls to end", is_quiet)


@long
def test_a_value_without_a_unicode_equivalent_can_become_null(stele, db):
    db.sql("create table t (id int primary key, v text charset cp1251, at datetime); set sql_mode = ''; insert into t values (1, x'98', 0)")
    source = deploy(stele, db.name, db.url, [{"from": "t", "key": KEY}], on_error="set_null")
    source.catch_up()
    db.sql("set sql_mode = ''; insert into t values (2, x'98', 0)")
    assert source.rows("t") == [{"id": key, "v": None, "at": None} for key in [1, 2]]


def discover(binary, url, *options):
    """The error, or nothing."""
    command = [binary, "source", "discover", url, "--out", "-", *options]
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else ""


def test_the_urls_of_applications_work(binary, db):
    db.sql("create table t (id int primary key)")
    for options in ["ssl-mode=DISABLED&connect-timeout=5", "sslMode=PREFERRED&serverTimezone=UTC", "tls=false&parseTime=true&charset=utf8"]:
        assert discover(binary, f"{db.url}?{options}") == ""
    assert "VERIFY_IDENTITY" in discover(binary, f"{db.url}?ssl-mode=always")
    assert "remove one" in discover(binary, f"{db.url}?ssl-mode=DISABLED", "--tls")
    assert "remove one" in discover(binary, f"{db.url}?ssl-mode=REQUIRED&useSSL=false")


@long
@pytest.mark.parametrize("release", ["mysql-8.0", "mysql-8.4", "mysql"])
def test_tls_modes_with_the_generated_certificate(stele, binary, tmp_path, release):
    with mysql_server.started(release) as server:
        db, own, other = server.create_database(), server.folder / "data/ca.pem", certificates(binary, tmp_path) / "ca.crt"
        db.sql("create table t (id int primary key, n int); create user stele require ssl; grant all on *.* to stele")
        url = f"{db.url_as('stele')}?ssl-mode="
        assert discover(binary, f"{url}PREFERRED") == discover(binary, f"{url}REQUIRED") == ""
        assert "Access denied" in discover(binary, f"{url}DISABLED")
        assert "needs the authority" in discover(binary, f"{url}VERIFY_CA")
        for mode, authority in [("VERIFY_CA", other), ("REQUIRED", other), ("VERIFY_IDENTITY", own)]:
            assert "certificate" in discover(binary, url + mode, "--tls-ca", authority)
        source = capture(stele, db, "t", connection={"url": f"{url}VERIFY_CA", "tls": {"ca": secret(stele, db.name, own.read_text())}})
        db.sql("insert into t values (1, 1)")
        assert source.rows("t") == [{"id": 1, "n": 1}]
