"""Runs a script on Stele and on PostgreSQL, and compares tags, SQLSTATEs, reported types and the bytes of values."""

import psycopg
from support.postgres import Postgres
from wire_tables import Connection, connect


def outcome(connection: Connection, statement: str, binary: bool) -> tuple[object, str]:
    """The outcome to compare, and the message of an error."""
    try:
        cursor = connection.execute(statement, binary=binary, prepare=False)
    except psycopg.Error as error:
        return error.sqlstate, str(error)
    result = cursor.pgresult
    rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
    return (cursor.statusmessage, [result.ftype(column) for column in range(result.nfields)], sorted(rows, key=str)), ""


def compare(db: Connection, postgres: Postgres, schema: str, script: str) -> None:
    """`TABLE t` also runs in the binary format."""
    differences = []
    script = f"set statement_timeout = 120000; create schema {schema}; set search_path = {schema}; {script}; drop schema {schema} cascade"
    with connect(postgres) as reference:
        for statement in map(str.strip, script.split(";")):
            for binary in {False, statement.startswith("table ")}:
                ours, theirs = outcome(db, statement, binary), outcome(reference, statement, binary)
                if ours[0] != theirs[0]:
                    differences.append(f"{statement}\n  {ours}\n  {theirs}")
    assert not differences, "\n".join(differences)
