"""The history of finished queries: all protocols, no values, only for admins, and nothing from before an erasure."""

import psycopg
import pytest
from harness.rest import RestError, wait_for
from support import servers

ROUTE = "/v1/admin/query-history"


def recorded(server, word):
    return [query for query in server.rest.get(ROUTE)["recent"] if word in query["sql"]]


def test_finished_queries_are_listed_without_their_values(stele):
    stele.rest.sql("select 'ann@example.com' as history_rest, 4111 -- of ann")
    with pytest.raises(RestError):
        stele.rest.sql('select "ann@example.com" as history_failed')
    with psycopg.connect(f"postgresql://stele@127.0.0.1:{stele.process.pg_port}/stele") as pg:
        pg.execute("select %s::text as history_pg", ["ann"])
    wait_for("the reports", lambda: len(recorded(stele, "history_")) >= 3)
    assert [(query["protocol"], query["outcome"], query["sql"]) for query in recorded(stele, "history_")] == [
        ("postgres", "completed", "select $1::text as history_pg"),
        ("rest", "failed", 'select "?" as history_failed'),
        ("rest", "completed", "select ? as history_rest, ?"),
    ]
    assert "history_pg" in stele.cli("admin", "query-history")


def test_only_admins_read_the_history(secured):
    with pytest.raises(RestError) as refusal:
        secured.rest_as(secured.token("curious", "analyst")).get(ROUTE)
    assert refusal.value.status == 403


@pytest.mark.long
def test_an_erasure_empties_the_history(binary, tmp_path):
    with servers.up(binary, tmp_path) as server:
        server.rest.post("/v1/tables", {"name": "crm.users", "key": [{"id": "string"}], "subject": {"column": "id"}})
        server.rest.sql("select 1 as ann")
        wait_for("the report", lambda: recorded(server, "ann"))
        server.cli("privacy", "erase", "ann", "--no-wait")
        assert not recorded(server, "ann")
