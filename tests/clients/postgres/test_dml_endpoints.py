"""REST and `stele sql` run DML and DDL only on request."""

from typing import Any

import pytest
from harness.rest import RestError
from support.servers import Stele
from wire_tables import create


def write(stele: Stele, statement: str, *params: object) -> Any:
    return stele.rest.post("/v1/sql", {"query": statement, "params": params, "write": True})


def test_a_plain_request_changes_nothing(stele: Stele) -> None:
    table = create(stele)
    for statement in [f"insert into {table} (id) values (1)", f"drop table {table}", "create materialized view m as select 1 a"]:
        with pytest.raises(RestError, match="--write"):
            stele.rest.sql(statement)
        with pytest.raises(AssertionError, match="--write"):
            stele.cli("sql", statement)
    with pytest.raises(RestError, match="one statement"):
        write(stele, f"insert into {table} values (1); select 1")
    assert write(stele, f"select count(*) from {table}")["rows"] == [[0]]


def test_rest_reports_the_command_and_its_rows(stele: Stele) -> None:
    table = create(stele)
    done = write(stele, f"insert into {table} (id, n, price, day) values ($1, 5, $2, $3);", 1, 1.005, "2026-01-31")
    assert (done["command"], done["rows_affected"], done["rows"]) == ("INSERT 0 1", 1, [])
    done = write(stele, f"update {table} set n = coalesce($1, n) where day = $2 returning n, price::text, day", None, "2026-01-31")
    assert (done["command"], done["rows"]) == ("UPDATE 1", [[5, "1.01", "2026-01-31"]])
    assert write(stele, f"insert into {table} values " + ", ".join(f"({key})" for key in range(5000)))["rows_affected"] == 5000


def test_a_script_stops_at_its_first_error(stele: Stele) -> None:
    script = "create table scripted (id int primary key); insert into scripted values (1), (2); delete from scripted where id > 1"
    assert stele.cli("sql", "--write", stdin=script).splitlines() == ["CREATE TABLE", "INSERT 0 2", "DELETE 1"]
    assert "already exists" in write(stele, "create table if not exists scripted (id int)")["notices"][0]
    for first in ["insert into scripted values (1)", "begin"]:
        with pytest.raises(AssertionError, match="statement 1"):
            stele.cli("sql", "--write", f"{first}; drop table scripted")
    assert stele.cli("sql", "--write", "--format=csv", "delete from scripted returning id").split() == ["id", "1"]
