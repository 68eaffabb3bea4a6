"""Open tablets serve without masters for a limited time, and errors name the broken link."""

from pathlib import Path

import pytest
from harness import processes
from harness.link import Link
from harness.rest import RestError, wait_for

TABLE = "/v1/tables/raw.kv"


def test_a_server_with_its_wal_on_disk_serves_until_its_limit(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, 1, "disk", master_count=1, server_options=["--serve-without-masters-seconds=6"]) as cluster:
        rest, [master], [server] = cluster.rest, cluster.masters, cluster.servers

        def write(value: int) -> None:
            assert rest.post(f"{TABLE}/rows", {"rows": [{"set": {"k": 1, "v": value}}]})["failed"] == 0

        rest.post("/v1/tables", {"name": "raw.kv", "key": [{"k": "int64"}], "columns": {"v": "int64"}})
        write(1)
        master.kill()
        wait_for("the lease to end", lambda: server.rest.metric("stele_serving_without_masters"))
        write(2)
        assert rest.sql("select v from raw.kv") == [[2]]

        wait_for("the limit", lambda: not server.rest.metric("stele_serving_without_masters"))
        with pytest.raises(RestError, match="503.*serves for at most 6 s"):
            write(3)
        wait_for("the gateway to be unready", lambda: not rest.metric("stele_gateway_ready"))

        cluster.recover()
        assert rest.get(f"{TABLE}/row?k=1")["v"] == 2
        assert rest.get("/v1/admin/servers")["servers"][0]["incarnation"] == 1

        master.kill()
        server.kill()
        with pytest.raises(RestError, match=f"503.*not known whether.*cannot reach tablet server 1 at {server.address}"):
            write(4)


@pytest.mark.long
@pytest.mark.parametrize("missed", ["erasure", "declaration"])
def test_a_cut_off_gateway_cannot_bring_an_erased_subject_back(binary: str, tmp_path: Path, missed: str) -> None:
    with processes.cluster(binary, tmp_path, 1, master_count=1) as cluster, Link(cluster.masters[0].port) as link:
        rest, subject = cluster.rest, {"subject": {"column": "k"}}
        table = {"name": "raw.kv", "key": [{"k": "string"}], "columns": {"v": "int64"}}

        def finished() -> int:
            return sum(erasure["state"] == "done" for erasure in rest.get("/v1/privacy/erasures")["erasures"])

        def erase() -> None:
            rest.post("/v1/privacy/erasures", {"subjects": ["ann"]})
            wait_for("the erasure", finished, 240)

        rest.post("/v1/tables", table | (subject if missed == "erasure" else {}))
        rest.ingest("raw.kv", [{"k": "bob", "v": 1}])
        rest.post("/v1/tables", {"name": "raw.samples", "metrics": {}, "subject": {"column": "name"}})
        if missed == "declaration":
            rest.post("/v1/tables", table | subject | {"name": "raw.other"})
            erase()
        with processes.Process([binary, "gateway", "--workers=1", "--masters", link.address], tmp_path / "cut-off.log") as other:
            processes.wait_until_ready(other)
            with link.cut():
                if missed == "erasure":
                    erase()
                else:
                    rest.call("PUT", TABLE, table | subject)
                with pytest.raises(RestError, match="before an erasure began"):
                    other.rest.post(f"{TABLE}/rows", {"rows": [{"set": {"k": "ann", "v": 1}}]})
                with pytest.raises(RestError, match="before an erasure began"):
                    other.rest.post(f"{TABLE}/row/modify", {"key": {"k": "ann"}, "increment": {"v": 1}})
                if missed == "erasure":
                    with pytest.raises(RestError, match="before an erasure began"):
                        other.rest.text("POST", "/write?table=raw.samples", "ann value=1")
                cluster.servers[0].kill()
                cluster.recover()
                rest.ingest("raw.kv", [{"k": "bob", "v": 2}])
                with pytest.raises(RestError, match="before an erasure began"):
                    other.rest.post(f"{TABLE}/rows", {"rows": [{"set": {"k": "ann", "v": 1}}]})
        assert rest.sql("select k from raw.kv") == [["bob"]]
