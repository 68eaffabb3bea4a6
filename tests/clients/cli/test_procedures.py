"""A script can start one procedure straight after another."""

from support import servers


def test_a_procedure_waits_for_tablets_that_are_opening(binary, tmp_path):
    with servers.up(binary, tmp_path) as server:
        rest = server.rest

        def run(**procedure):
            assert not rest.ended(rest.post("/v1/admin/procedures", procedure)["id"]).get("error")

        for number in range(5):
            table = f"raw.new{number}"
            rest.post("/v1/tables", {"name": table, "key": [{"id": "int64"}]})
            run(procedure="split", tablet=rest.tablets(table)[0]["id"], at=[5])
            lower, upper = rest.tablets(table)
            run(procedure="merge", lower=lower["id"], upper=upper["id"])
            assert len(rest.tablets(table)) == 1
