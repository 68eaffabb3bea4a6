"""Message sequences that drivers rarely send, malformed messages, and cancellation through another gateway."""

import random
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from harness.processes import FREE_PG_PORT, Process
from harness.rest import wait_for
from support import LONG
from support.postgres import Postgres
from support.servers import Cluster, Stele
from wire_tables import SLOW_QUERY, Connection, Twins, create

CANCEL_REQUEST = 80877102


def message(kind: str, body: bytes = b"") -> bytes:
    return kind.encode() + struct.pack("!I", len(body) + 4) + body


def startup(server: Postgres, minor: int = 0) -> bytes:
    return message("", struct.pack("!HH", 3, minor) + f"user\0{server.user}\0\0".encode())


def query(sql: str) -> bytes:
    return message("Q", f"{sql}\0".encode())


def parse(sql: str, name: str = "") -> bytes:
    return message("P", f"{name}\0{sql}\0\0\0".encode())


def bind(*values: bytes, portal: str = "", code: int = 0) -> bytes:
    parameters = b"".join(struct.pack("!I", len(value)) + value for value in values)
    return message("B", f"{portal}\0\0".encode() + struct.pack("!HHH", 1, code, len(values)) + parameters + bytes(2))


def execute(rows: int = 0, portal: str = "") -> bytes:
    return message("E", f"{portal}\0".encode() + struct.pack("!I", rows))


SYNC, TERMINATE, IDS = (message("S"), message("X"), parse("select id from wire.items order by id"))


def responses(server: Postgres, request: bytes, half_close: bool = False) -> Iterator[tuple[bytes, bytes]]:
    """The messages until the server closes the connection. An error is reduced to its SQLSTATE."""
    with socket.create_connection((server.host, server.port), timeout=60) as connection, connection.makefile("rb") as stream:
        connection.sendall(request)
        if half_close:
            connection.shutdown(socket.SHUT_WR)
        while head := stream.read(5):
            kind, body = head[:1], stream.read(int.from_bytes(head[1:]) - 4)
            yield kind, body.partition(b"\0C")[2][:5] if kind in b"EN" else body


SEQUENCES = {
    "a portal outlives Sync in a block": [query("begin"), IDS, bind(portal="p"), *[execute(2, "p"), SYNC] * 4],
    "a portal ends with its transaction": [IDS, bind(portal="p"), *[execute(1, "p"), SYNC] * 2],
    "an error skips to Sync": [parse("selec", "s"), bind(), execute(), query("select 1"), SYNC, IDS, bind(), execute(), SYNC],
    "empty statements": [query(" ; -- a"), parse(""), bind(), message("D", b"P\0"), execute(), SYNC],
    "descriptions": [parse("select $1::int8 as a"), message("D", b"S\0"), parse("begin"), message("D", b"S\0"), SYNC],
    "names": [*[parse("begin", "s")] * 2, SYNC, *[message("C", b"Ss\0")] * 2, message("D", b"Ss\0"), SYNC],
    "arguments": [parse("select $1::int8"), bind(), SYNC, bind(b"a"), SYNC, bind(b"\xff"), SYNC, bind(bytes(9), code=1), SYNC],
    "two statements": [parse("select 1; select 2"), SYNC],
    "a failed COPY": [query("copy wire.items (id) from stdin"), message("d", b"77\n"), message("f", b"no\0"), IDS, bind(), execute(), SYNC],
    "warnings": [query("commit"), query("begin"), query("begin")],
}


@pytest.mark.parametrize("name", SEQUENCES)
def test_the_same_responses_as_postgresql(twins: Twins, name: str) -> None:
    request = b"".join(SEQUENCES[name]) + TERMINATE
    twins.same(lambda server: [item for item in responses(server, startup(server, minor=99) + request) if item[0] not in b"SK"])


def test_a_malformed_message_ends_only_its_connection(stele: Stele, db: Connection) -> None:
    lengths = [b"Q\0\0\0\x03", b"Q\x7f\xff\xff\xff", b"Q\xff\xff\xff\xff"]
    bodies = [
        ("?", b""),
        ("Q", b"a"),
        ("Q", b"\xff\0"),
        ("P", b"\0a\0\xff\xff"),
        ("B", b"\0\0\0"),
        ("D", b"?\0"),
        ("E", b"\0"),
        ("p", b"\0"),
    ]
    requests = [startup(stele.pg) + bad for bad in [*lengths, *(message(*body) for body in bodies)]]
    for request in [*requests, b"GET / HTTP/1.1\r\n\r\n", bytes(8), message("", bytes(12))]:
        assert list(responses(stele.pg, request))[-1] == (b"E", b"08P01"), request
    assert db.execute("select 1").fetchall() == [(1,)]


def test_a_message_over_the_limit_fails_only_its_statement(stele: Stele, db: Connection) -> None:
    def answers(*messages: bytes) -> list[tuple[bytes, bytes]]:
        request = startup(stele.pg) + b"".join(messages) + TERMINATE
        return [item for item in responses(stele.pg, request) if item[0] in b"ECZ"][1:]

    table, padding = create(stele), " " * (17 << 20)
    refused, ready, selected = (b"E", b"54000"), (b"Z", b"I"), (b"C", b"SELECT 1\0")
    assert answers(query(f"select 1{padding}"), query("select 1")) == [refused, ready, selected, ready]
    assert answers(query("begin"), query(padding))[2:] == [refused, (b"Z", b"E")]
    run = bind() + execute() + SYNC
    assert answers(parse("select 1"), parse(padding), parse(padding), run, run) == [refused, ready, (b"E", b"26000"), ready]
    assert answers(parse("select $1::text"), bind(padding.encode()), execute(), SYNC, bind(b"a"), execute(), SYNC) == [
        *(refused, ready),
        *(selected, ready),
    ]
    chunks = [message("d", b"1\n"), *[message("d", b"2\n" * (9 << 20))] * 2, message("c")]
    assert answers(query(f"copy {table} (id) from stdin"), *chunks) == [refused, ready]

    with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="more than 16 MiB"):
        db.execute(f"select 1{padding}")
    assert db.execute(f"select count(*) from {table}").fetchall() == [(0,)]


def test_damaged_messages_cause_no_panic(stele: Stele, db: Connection) -> None:
    table, rng, earlier_output = create(stele), random.Random(1), stele.process.output()
    insert = parse(f"insert into {table} (id, price, xs, at, name) values (1, $1, $2, $3, E'\\u00e9''')")
    binary = bind(struct.pack("!5H", 1, 0, 0, 2, 7), struct.pack("!6Id", 1, 0, 701, 1, 1, 8, 1.5), bytes(8), code=1)
    valid = [
        insert + binary + execute() + bind(b"1e2", b'{1,"2"}', b"2026-01-01 10:00+01") + execute() + SYNC,
        query(f"copy {table} (id, data) from stdin") + message("d", b"1\t\\\\x00\n2\t\\N\n\\.\n") + message("c"),
        query(f"""begin; set time zone -3.5; savepoint "a"; delete from {table} where (id) in (($$1$$)); end /* a */"""),
    ]
    for _ in range(3000 if LONG else 150):
        damaged = bytearray(rng.choice(valid))
        damaged[rng.randrange(len(damaged))] = rng.choice(b"\0\x7f\xff'\"\\$(),9-")
        assert (b"E", b"XX000") not in list(responses(stele.pg, startup(stele.pg) + damaged, half_close=True)), damaged
    assert "panicked" not in stele.process.output().removeprefix(earlier_output)
    assert db.execute("select 1").fetchall() == [(1,)]


@pytest.mark.long
def test_any_gateway_takes_a_cancel_request(cluster: Cluster, tmp_path: Path) -> None:
    masters = ",".join(master.address for master in cluster.roles.masters)
    other = Stele(cluster.binary, tmp_path, Process([cluster.binary, "gateway", "--masters", masters, *FREE_PG_PORT], tmp_path / "log"))
    try:
        session = responses(cluster.pg, startup(cluster.pg) + query(SLOW_QUERY) + TERMINATE)
        key = next(body for kind, body in session if kind == b"K")
        wait_for("the query", lambda: other.rest.get("/v1/admin/queries")["queries"])
        for attempt in (key[:4] + bytes(4), key):
            assert cluster.rest.get("/v1/admin/queries")["queries"]
            assert not list(responses(other.pg, message("", struct.pack("!I", CANCEL_REQUEST) + attempt)))
        assert list(session)[-2:] == [(b"E", b"57014"), (b"Z", b"I")]
    finally:
        other.process.kill()
