"""Clients of each protocol. A session stays open for as long as its gateway runs."""

import csv
import http.client
import io
import json
import queue
import struct
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import grpc
import psycopg
import pyarrow as pa
from adbc_driver_flightsql import dbapi
from harness.rest import RestError
from kit.sources import query
from psycopg.rows import dict_row
from support.metrics import field

from .model import TYPES, Row, Table
from .world import COMMAND_SECONDS, World

# Sends rows, and ends the request. It raises one of `ERRORS` unless all of them are stored.
Upload = Callable[[list[Row]], None]
ERRORS = (RestError, OSError, http.client.HTTPException, psycopg.Error, grpc.RpcError, dbapi.Error)


class Sessions:
    def __init__(self) -> None:
        self.open: dict[tuple[str, str, int], Any] = {}


def _session(world: World, protocol: str, principal: str, connect: Callable[[], Any]) -> Any:
    sessions, key = world.state(Sessions).open, (protocol, principal, world.gateway.process.pid)
    if key not in sessions:
        sessions[key] = _owned(world, connect())
    return sessions[key]


def _owned(world: World, connection: Any) -> Any:
    def close() -> None:
        with suppress(*ERRORS):
            connection.close()

    world.stack.callback(close)
    return connection


def _connect_postgres(world: World, principal: str = "admin") -> Any:
    # A statement is prepared at its first use, so later steps run it with the schema that it saw then.
    return psycopg.connect(world.gateway.pg_as(world.tokens[principal]).url, autocommit=True, prepare_threshold=0, row_factory=dict_row)


def _connect_flight(world: World, principal: str = "admin") -> Any:
    options = {"adbc.flight.sql.authorization_header": f"Bearer {world.tokens[principal]}"}
    return dbapi.connect(f"grpc://{world.gateway.address}", db_kwargs=options, autocommit=True)


def postgres_session(world: World, principal: str = "admin") -> Any:
    return _session(world, "postgres", principal, lambda: _connect_postgres(world, principal))


def _flight(world: World, principal: str = "admin") -> Any:
    return _session(world, "flight", principal, lambda: _connect_flight(world, principal))


def _ndjson(rows: Sequence[Row]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


def _schema(columns: Sequence[str]) -> Any:
    return pa.schema([(column, TYPES[column]) for column in columns])


def _flight_ingest(connection: Any, name: str, data: Any) -> None:
    dataset, _, table = name.partition(".")
    with connection.cursor() as cursor:
        cursor.adbc_ingest(table, data, mode="append", db_schema_name=dataset)


def write_ingest(world: World, table: Table, rows: list[Row]) -> None:
    world.retried(lambda: world.rest().ingest(table.name, rows))


def mutate(world: World, name: str, mutations: list[Any]) -> None:
    answer = world.retried(lambda: world.rest().post(f"/v1/tables/{name}/rows", {"rows": mutations}))
    if answer["failed"]:
        raise RestError(f"{name} rejected rows: {answer}")


def write_rows(world: World, table: Table, rows: list[Row]) -> None:
    mutate(world, table.name, [{"set": row} for row in rows])


def write_command(world: World, table: Table, rows: list[Row], *options: str) -> None:
    """`stele ingest` sends columnar or packed rows."""
    path = world.folder / "rows.csv"
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, table.columns)
        writer.writeheader()
        writer.writerows(rows)
    outcome = world.try_cli("ingest", table.name, path, *options)
    if outcome.code:
        raise RestError(outcome.output)


def write_insert(world: World, table: Table, rows: list[Row]) -> None:
    statement = f"insert into {table.name} ({', '.join(table.columns)}) values ({', '.join(['%s'] * len(table.columns))})"
    for row in rows:
        postgres_session(world).execute(statement, [row[column] for column in table.columns])


def write_flight(world: World, table: Table, rows: list[Row]) -> None:
    _flight_ingest(_flight(world), table.name, pa.Table.from_pylist(rows, _schema(table.columns)))


def write_bigtable(world: World, table: Table, rows: list[Row]) -> None:
    def key_part(value: int | str) -> bytes:
        return struct.pack(">Q", value + 2**63) if isinstance(value, int) else value.encode() + b"\0\1"

    def set_cell(column: str, value: int | str) -> bytes:
        encoded = struct.pack(">q", value) if isinstance(value, int) else value.encode()
        return field(3, field(1, field(1, "data") + field(2, column) + field(3, -1) + field(4, encoded)))

    channel = _session(world, "bigtable", "admin", lambda: grpc.insecure_channel(world.gateway.address, [("grpc.enable_http_proxy", 0)]))
    for row in rows:
        request = field(1, f"projects/p/instances/i/tables/{table.name}") + field(2, b"".join(key_part(row[part]) for part in table.key))
        request += b"".join(set_cell(column, value) for column, value in row.items() if column not in table.key)
        credential = [("authorization", f"Bearer {world.tokens['admin']}")]
        channel.unary_unary("/google.bigtable.v2.Bigtable/MutateRow")(request, timeout=COMMAND_SECONDS, metadata=credential)


def _open_http(world: World, path: str) -> Upload:
    connection = _owned(world, http.client.HTTPConnection(world.gateway.address, timeout=COMMAND_SECONDS))
    connection.putrequest("POST", path)
    connection.putheader("authorization", f"Bearer {world.tokens['admin']}")
    connection.putheader("transfer-encoding", "chunked")
    connection.endheaders(b"1\r\n\n\r\n")

    def finish(rows: list[Row]) -> None:
        body = (_ndjson(rows) + "\n").encode()
        connection.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body))
        response = connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise RestError(f"POST {path} returned {response.status}: {answer!r}")

    return finish


def open_ndjson(world: World, table: Table) -> Upload:
    return _open_http(world, f"/v1/tables/{table.name}/ingest")


def open_reader(world: World, table: Table) -> Upload:
    """With a read option, a body goes through the file reader instead of the fast path."""
    return _open_http(world, f"/v1/tables/{table.name}/ingest?format=ndjson")


def open_copy(world: World, table: Table) -> Upload:
    columns, connection = list(table.columns), _owned(world, _connect_postgres(world)).pgconn
    started = connection.exec_(f"copy {table.name} ({', '.join(columns)}) from stdin (format csv)".encode())
    assert started.status == psycopg.pq.ExecStatus.COPY_IN, started.error_message

    def finish(rows: list[Row]) -> None:
        text = io.StringIO()
        csv.DictWriter(text, columns, lineterminator="\n").writerows(rows)
        connection.nonblocking = 0
        connection.put_copy_data(text.getvalue().encode())
        connection.put_copy_end()
        if (result := connection.get_result()).status != psycopg.pq.ExecStatus.COMMAND_OK:
            raise psycopg.Error(result.error_message.decode())

    return finish


def open_flight(world: World, table: Table) -> Upload:
    schema, connection = _schema(table.columns), _owned(world, _connect_flight(world))
    batches: queue.SimpleQueue[Any] = queue.SimpleQueue()
    batches.put(pa.RecordBatch.from_pylist([], schema))
    sender = world.stack.enter_context(ThreadPoolExecutor(1))
    world.stack.callback(batches.put, None)
    sent = sender.submit(_flight_ingest, connection, table.name, pa.RecordBatchReader.from_batches(schema, iter(batches.get, None)))

    def finish(rows: list[Row]) -> None:
        batches.put(pa.RecordBatch.from_pylist(rows, schema))
        batches.put(None)
        sent.result(COMMAND_SECONDS)

    return finish


def query_rest(world: World, principal: str, sql: str) -> list[Row]:
    return world.retried(lambda: query(world.rest(principal), sql))


def query_postgres(world: World, principal: str, sql: str) -> list[Row]:
    return list(postgres_session(world, principal).execute(sql).fetchall())


def query_flight(world: World, principal: str, sql: str) -> list[Row]:
    with _flight(world, principal).cursor() as cursor:
        cursor.execute(sql)
        return list(cursor.fetch_arrow_table().to_pylist())


def execute_rest(world: World, sql: str) -> int:
    return int(world.rest().post("/v1/sql", {"query": sql, "write": True})["rows_affected"])


def execute_postgres(world: World, sql: str) -> int:
    return int(postgres_session(world).execute(sql).rowcount)


def execute_flight(world: World, sql: str) -> int:
    with _flight(world).cursor() as cursor:
        cursor.execute(sql)
        return int(cursor.rowcount)


WRITERS: dict[str, Callable[[World, Table, list[Row]], None]] = {
    "ingest": write_ingest,
    "rows": write_rows,
    "command": write_command,
    "insert": write_insert,
    "flight": write_flight,
    "bigtable": write_bigtable,
}
UPLOADS = {"ndjson": open_ndjson, "reader": open_reader, "copy": open_copy, "flight": open_flight}
QUERIES = {"rest": query_rest, "postgres": query_postgres, "flight": query_flight}
# Each runs DML, and returns the number of changed rows.
STATEMENTS = {"rest": execute_rest, "postgres": execute_postgres, "flight": execute_flight}
