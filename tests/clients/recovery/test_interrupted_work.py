"""Long operations under crashes and concurrent writers."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness.rest import RestError, wait_for
from harness.server import environment
from recovery_support import rows, small_cluster
from support import servers
from support.servers import Stele

MIGRATION = "alter table public.t add column if not exists k int not null default 3 check (k > 0)"


def execute(stele: Stele, *statements: str) -> None:
    for statement in statements:
        stele.rest.post("/v1/sql", {"sql": statement, "write": True})


def is_unfinished(stele: Stele) -> bool:
    return any(item["kind"] == "unfinished_alteration" for item in stele.rest.get("/v1/admin/overview")["attention"])


@pytest.mark.long
@pytest.mark.parametrize("is_repeated", [True, False])
def test_an_interrupted_add_column_is_finished(binary: str, tmp_path: Path, is_repeated: bool) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster, ThreadPoolExecutor() as pool:
        execute(cluster, "create table public.t (id bigint primary key, n bigint)")
        execute(cluster, "insert into public.t select i, i from generate_series(1, 20000) as s(i)")
        first = pool.submit(execute, cluster, MIGRATION)
        wait_for("the change", lambda: first.done() or is_unfinished(cluster))
        cluster.roles.gateway.kill()
        cluster.roles.recover()
        if is_repeated:
            execute(cluster, MIGRATION)
        else:
            wait_for("a takeover", lambda: not is_unfinished(cluster), 120)
        assert rows(cluster, "select k, count(*) from public.t group by 1") == [[3, 20000]]
        with pytest.raises(RestError, match="violates check constraint"):
            execute(cluster, "update public.t set k = 0 where id = 1")
        with pytest.raises(RestError, match="only SQL can check"):
            cluster.rest.ingest("public.t", [{"id": 1, "k": 0}])


def test_a_replacement_does_not_claim_constraints_that_its_rows_violate(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path) as stele:
        execute(stele, "create table public.t (id int primary key, a int, b int)", "insert into public.t values (1, 1, null)")
        stele.cli("admin", "clone", "public.t", "public.old")
        execute(stele, "update public.t set b = 1", "alter table public.t alter b set not null")
        replaced = stele.rest.post("/v1/admin/tables/public.t/replace", {"with": "public.old"})
        assert any("contains null values" in warning for warning in replaced["warnings"])
        execute(stele, "insert into public.t values (2, 2, null)")
        spec = stele.rest.get("/v1/tables/public.t")["spec"]
        stele.rest.call("PUT", "/v1/tables/public.t", spec | {"constraints": {"a": {"not_null": True}}})
        assert not is_unfinished(stele)


@pytest.mark.long
def test_a_replacement_checks_later_constraints_and_a_refused_one_changes_no_sequence(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path) as stele:
        execute(stele, "create table public.t (id serial primary key, a int)", "insert into public.t (a) values (7), (7)")
        stele.cli("admin", "clone", "public.t", "public.old")
        execute(stele, "insert into public.old (a) values (8)", "create table public.other (id serial primary key, a int)")
        execute(stele, "insert into public.t (a) select i from generate_series(100, 3000) as s(i)")

        def refused(copy: str, message: str) -> None:
            with pytest.raises(RestError, match=message):
                stele.rest.post("/v1/admin/tables/public.t/replace", {"with": copy})

        def next_id(table: str) -> int:
            return int(stele.rest.post("/v1/sql", {"sql": f"insert into {table} default values returning id", "write": True})["rows"][0][0])

        refused("public.other", "is no copy")
        execute(stele, "create materialized view public.reader as select count(*) as n from public.old")
        refused("public.old", "public.reader")
        assert (next_id("public.other"), next_id("public.old")) == (1, 4)

        execute(stele, "drop materialized view public.reader", "delete from public.t", "alter table public.t rename a to b")
        execute(stele, "alter table public.t add c int", "alter table public.t add constraint small check (c < b)")
        execute(stele, "alter table public.t add constraint once unique (b)")
        refused("public.old", "violates constraint .*once")
        execute(stele, "delete from public.old where id = 2")
        stele.rest.post("/v1/admin/tables/public.t/replace", {"with": "public.old"})
        assert next_id("public.t") > 2903
        with pytest.raises(RestError, match="once"):
            execute(stele, "insert into public.t (b) values (7)")


def test_concurrent_numbered_loads_keep_their_rows_or_fail(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path) as stele, ThreadPoolExecutor() as pool:

        def load(table: str, name: str, first: int) -> bool:
            file = tmp_path / f"{name}.csv"
            file.write_text("origin,n\n" + "".join(f"{name},{n}\n" for n in range(2000)))
            command = [binary, "ingest", f"public.{table}", str(file), "--number=line", f"--number-from={first}", "--batch=500", "--parallel=2"]
            return subprocess.run(command, env=environment() | stele.env, check=False, timeout=120).returncode == 0

        for table, second, successes in [("same", 1, 1), ("apart", 2001, 2)]:
            execute(stele, f"create table public.{table} (line bigint primary key, origin text, n bigint)")
            outcomes = list(pool.map(load, [table] * 2, "ab", [1, second]))
            expected = [[name, 2000] for name, is_stored in zip("ab", outcomes, strict=True) if is_stored]
            assert len(expected) == successes and rows(stele, f"select origin, count(*) from public.{table} group by 1 order by 1") == expected

        one, other = (f"/v1/tables/public.apart/ingests/{name}/turn" for name in ("one", "other"))
        assert stele.rest.call("PUT", one) == stele.rest.call("PUT", one)
        for method, status in [("PUT", "429"), ("DELETE", "409")]:
            with pytest.raises(RestError, match=status):
                stele.rest.call(method, other)
