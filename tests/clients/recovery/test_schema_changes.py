"""An acknowledged DDL statement holds after the loss of the masters, and for a gateway that has missed it."""

import shutil
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from harness import processes
from harness.link import Link
from harness.rest import Rest, RestError
from support.programs import run


def execute(rest: Rest, *statements: str) -> None:
    for sql in statements:
        rest.post("/v1/sql", {"sql": sql, "write": True})


def test_a_restore_reads_incremental_checkpoints(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, 1, master_count=1) as cluster:
        [master], folder = cluster.masters, tmp_path / "master0"
        execute(cluster.rest, "create table big (a int, b int, c int)", *(f"comment on column big.{c} is '{'x' * 60000}'" for c in "abc"))
        execute(cluster.rest, "create view gone as select 1 as n", "create table t (n int)", "insert into t values (7)", "drop view gone")
        # More than the versions that a register always keeps.
        execute(cluster.rest, *(f"comment on table t is '{n}'" for n in range(18)), "create view v as select n from t")
        master.kill()
        assert min(path.stat().st_size for path in sorted((tmp_path / "bucket/cluster/raft").glob("0*[0-9]"))[-3:]) < 60000
        shutil.rmtree(folder)
        run(binary, "master", "restore", "--listen", master.address, "--data-dir", folder, "--store", tmp_path / "bucket")
        cluster.gateway.kill()
        cluster.recover()
        assert cluster.rest.sql("select table_name from information_schema.tables where table_schema = 'public' order by 1") == [["big"], ["t"], ["v"]]


@pytest.mark.long
def test_a_cut_off_gateway_cannot_violate_a_new_constraint(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, 1, master_count=1) as cluster, Link(cluster.masters[0].port) as link, ThreadPoolExecutor() as pool:
        execute(cluster.rest, "create table t (n int primary key)")
        with processes.Process([binary, "gateway", "--workers=1", "--masters", link.address], tmp_path / "cut-off.log") as other:
            processes.wait_until_ready(other)
            execute(other.rest, "insert into t values (1), (2)")
            with link.cut():
                execute(cluster.rest, "alter table t add check (n > 0)")
                late = pool.submit(execute, other.rest, "insert into t values (-1), (-2)")
                wait([late], timeout=3)
            with pytest.raises(RestError, match="constraint"):
                late.result()
        assert cluster.rest.sql("select min(n) from public.t") == [[1]]
