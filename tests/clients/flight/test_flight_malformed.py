"""Malformed Flight messages get a status, and the connection goes on."""

import random
from collections.abc import Iterator
from typing import Any

import grpc
import pyarrow as pa
import pytest
from flight_clients import command, field
from support import LONG
from support.servers import Stele

INVALID, UNIMPLEMENTED = "INVALID_ARGUMENT", "UNIMPLEMENTED"
BIND = field(
    1,
    field(2, command("CommandPreparedStatementQuery", field(1, field(1, "select $1")))),
)
# The options are create and append.
INGEST = field(
    1,
    field(
        2,
        command(
            "CommandStatementIngest",
            field(1, b"\x08\x01\x10\x02") + field(2, "flight_in.malformed"),
        ),
    ),
)
DATA = pa.table(
    {
        "n": [1],
        "s": pa.array(["a long text in a view"], pa.string_view()),
        "l": [[None]],
        "d": pa.array(["a"]).dictionary_encode(),
    }
)


@pytest.fixture
def channel(stele: Stele) -> Iterator[Any]:
    with grpc.insecure_channel(stele.address) as opened:
        yield opened
        assert (
            status(
                opened,
                "GetFlightInfo",
                [field(2, command("CommandStatementQuery", field(1, "select 1")))],
            )
            == "OK"
        )


def status(channel: Any, method: str, messages: list[bytes]) -> str:
    try:
        list(
            channel.stream_stream(f"/arrow.flight.protocol.FlightService/{method}")(
                iter(messages), timeout=120
            )
        )
    except grpc.RpcError as error:
        return str(error.code().name)
    return "OK"


def flight_data(compression: str | None = None) -> list[bytes]:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(
        sink, DATA.schema, options=pa.ipc.IpcWriteOptions(compression=compression)
    ) as writer:
        writer.write(DATA)
    messages = pa.ipc.MessageReader.open_stream(sink.getvalue())
    return [
        field(2, message.metadata.to_pybytes()) + field(1000, message.body.to_pybytes())
        for message in messages
    ]


def test_malformed_commands(channel: Any) -> None:
    for method in ["GetFlightInfo", "GetSchema", "DoGet", "DoPut", "DoAction"]:
        for messages in [[], [b"\xff\xff"], [b"\0" * (3 << 20)]]:
            assert status(channel, method, messages) == INVALID, method
    for method, message, expected in [
        ("GetFlightInfo", field(2, "select 1"), INVALID),
        (
            "GetFlightInfo",
            field(2, command("CommandStatementQuery", field(1, b"\xff"))),
            INVALID,
        ),
        (
            "GetFlightInfo",
            field(
                2, command("CommandStatementQuery", field(1, "select " + "(" * 100_000))
            ),
            INVALID,
        ),
        (
            "GetFlightInfo",
            field(
                2,
                command(
                    "CommandStatementQuery",
                    field(1, "select 1") + field(2, "transaction"),
                ),
            ),
            UNIMPLEMENTED,
        ),
        (
            "GetFlightInfo",
            field(2, command("CommandStatementSubstraitPlan")),
            UNIMPLEMENTED,
        ),
        (
            "DoGet",
            field(1, command("TicketStatementQuery", field(1, b"\xff"))),
            INVALID,
        ),
        ("DoAction", field(1, "CancelFlightInfo"), INVALID),
        ("DoAction", field(1, "BeginTransaction"), UNIMPLEMENTED),
        ("DoExchange", b"", UNIMPLEMENTED),
    ]:
        assert status(channel, method, [message]) == expected, message[:100]


@pytest.mark.parametrize(
    ("descriptor", "cases"), [(BIND, 300), (INGEST, 40)], ids=["parameters", "ingest"]
)
def test_damaged_arrow_data(channel: Any, descriptor: bytes, cases: int) -> None:
    valid, rng = flight_data(), random.Random(1)
    assert status(channel, "DoPut", [descriptor, *valid]) == "OK"
    assert status(channel, "DoPut", [descriptor, *valid[1:]]) == INVALID
    assert status(channel, "DoPut", [descriptor, *valid, *valid]) == INVALID
    assert status(channel, "DoPut", [descriptor, *flight_data("zstd")]) == UNIMPLEMENTED
    for case in range(cases * (20 if LONG else 1)):
        damaged = [bytearray(message) for message in valid]
        victim = rng.choice(damaged)
        victim[rng.randrange(len(victim))] = rng.choice(
            [0, 1, 127, 255, rng.randrange(256)]
        )
        assert status(channel, "DoPut", [descriptor, *map(bytes, damaged)]) in {
            "OK",
            INVALID,
            UNIMPLEMENTED,
        }, case
