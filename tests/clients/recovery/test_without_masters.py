"""Open tablets serve without masters for a limited time, and errors name the broken link."""

from pathlib import Path

import pytest
from harness import processes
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
