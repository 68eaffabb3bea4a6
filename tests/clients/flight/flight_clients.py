"""Flight SQL clients: ADBC, and pyarrow with encoded commands for what ADBC does not send."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow as pa
from adbc_driver_flightsql import dbapi
from pyarrow import flight
from support.servers import Stele

# The first runs for hours without a result. The second sends rows for as long.
SLOW = "select sum(value % 7) from generate_series(1, 1000000000000000)"
ENDLESS = "select value from generate_series(1, 1000000000000000)"


def uri(server: Stele) -> str:
    return f"{'grpc+tls' if server.ca_file else 'grpc'}://{server.address}"


@contextmanager
def connect(server: Stele, token: str | None = None, **options: str) -> Iterator[Any]:
    if server.ca_file:
        options["adbc.flight.sql.client_option.tls_root_certs"] = (
            server.ca_file.read_text()
        )
    if token:
        options["adbc.flight.sql.authorization_header"] = f"Bearer {token}"
    with dbapi.connect(uri(server), db_kwargs=options, autocommit=True) as connection:
        yield connection


def query(connection: Any, sql: str, parameters: Any = None) -> pa.Table:
    with connection.cursor() as cursor:
        cursor.execute(sql, parameters)
        return cursor.fetch_arrow_table()


def rows(connection: Any, sql: str, *parameters: Any) -> list[tuple[Any, ...]]:
    return [
        tuple(row.values())
        for row in query(connection, sql, parameters or None).to_pylist()
    ]


def ingest(connection: Any, name: str, data: Any, mode: str = "create") -> int:
    dataset, table = name.split(".")
    with connection.cursor() as cursor:
        return int(cursor.adbc_ingest(table, data, mode=mode, db_schema_name=dataset))


def varint(number: int) -> bytes:
    return (
        bytes([number])
        if number < 128
        else bytes([number & 127 | 128]) + varint(number >> 7)
    )


def field(number: int, value: bytes | str) -> bytes:
    """A length-delimited protobuf field."""
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def command(name: str, body: bytes = b"") -> bytes:
    return field(1, f"type.googleapis.com/arrow.flight.protocol.sql.{name}") + field(
        2, body
    )


class Plain:
    """A Flight client that knows nothing about Flight SQL."""

    def __init__(self, server: Stele, token: str | None = None) -> None:
        self.client = flight.FlightClient(
            uri(server),
            tls_root_certs=server.ca_file.read_bytes() if server.ca_file else None,
        )
        self.options = flight.FlightCallOptions(
            timeout=120,
            headers=[(b"authorization", f"Bearer {token}".encode())] if token else [],
        )

    def info(self, name: str, body: bytes = b"") -> Any:
        return self.client.get_flight_info(
            flight.FlightDescriptor.for_command(command(name, body)), self.options
        )

    def plan(self, sql: str) -> Any:
        return self.info("CommandStatementQuery", field(1, sql))

    def open(self, info: Any) -> Any:
        return self.client.do_get(info.endpoints[0].ticket, self.options)

    def read(self, info: Any) -> pa.Table:
        table = self.open(info).read_all()
        assert table.schema.equals(info.schema, check_metadata=True)
        return table

    def cancel(self, info: Any) -> bool:
        (result,) = self.client.do_action(
            flight.Action("CancelFlightInfo", field(1, info.serialize())), self.options
        )
        return bool(result.body.to_pybytes() == b"\x08\x01")


def running(server: Stele) -> list[Any]:
    """The Flight queries that are past planning. Their ids end in a tag."""
    return [
        found
        for found in server.rest.get("/v1/admin/queries")["queries"]
        if "-flight-" in found["id"]
    ]
