"""Invalid and malformed requests, deadlines and overload."""

import functools
import http.client
import random
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
import pytest
from data_support import (
    Message,
    Table,
    add,
    aggregate,
    chain,
    fails,
    interleave,
    put,
    rule,
)
from harness.rest import wait_for
from support.servers import Stele, up

PASS: Message = {"pass_all_filter": True}


@pytest.fixture(scope="module")
def table(stele: Stele) -> Table:
    table = Table.on(stele).create({"f": {}, "sum": aggregate("sum")})
    table.mutate(b"kept", put(b"v"))
    return table


@pytest.mark.parametrize(
    "wrong",
    [
        {"pass_all_filter": False},
        {"block_all_filter": False},
        {"row_sample_filter": 1.5},
        {"row_sample_filter": float("nan")},
        {"cells_per_row_offset_filter": -1},
        {"cells_per_row_limit_filter": 0},
        {"cells_per_column_limit_filter": 0},
        {"apply_label_transformer": "Upper"},
        {"condition": {"predicate_filter": {"sink": True}}},
        *({"value_regex_filter": pattern} for pattern in [b"[", b"a)(b", b"*", b"\\", b"a" * 20_481, b"(a{1000}){1000}"]),
        functools.reduce(lambda inner, _: chain(inner, PASS), range(21), PASS),
        chain(*[interleave(PASS, PASS)] * 60),
    ],
)
def test_invalid_filters_are_refused(table: Table, wrong: Message) -> None:
    with fails("INVALID_ARGUMENT"):
        table.read(wrong)
    with fails("INVALID_ARGUMENT"):
        table.check(b"kept", wrong, [put(b"true")], [put(b"false")])
    assert table.values(rows={"row_keys": [b"kept"]}) == [b"v"]


def test_an_unknown_filter_does_not_pass(table: Table) -> None:
    def field(number: int, content: bytes) -> bytes:
        return bytes([number << 3 | 2, len(content)]) + content

    field_99 = b"\x98\x06\x01"
    for encoded in [field_99, field(1, field(1, field_99)), field(3, field(2, field_99))]:
        with fails("UNIMPLEMENTED", "unknown kind"):
            list(table.send("ReadRows", table.encode("ReadRows") + field(3, encoded)))


def test_invalid_requests_say_what_is_wrong(stele: Stele, table: Table) -> None:
    cases: list[tuple[str, Message, str]] = [
        ("ReadRows", {"rows": {"row_keys": [b""]}}, "Row keys must be non-empty"),
        ("ReadRows", {"rows": {"row_ranges": [{"start_key_closed": b"b", "end_key_open": b"a"}]}}, "start_key"),
        ("ReadRows", {"rows_limit": -1}, "rows_limit"),
        ("MutateRows", {}, "No mutations provided"),
        ("MutateRow", {"row_key": b"r", "mutations": [{}] * 100_001}, "100001 mutations"),
        ("CheckAndMutateRow", {"row_key": b"r"}, "No mutations provided"),
        ("ReadModifyWriteRow", {"row_key": b"r"}, "without rules"),
    ]
    for method, fields, text in cases:
        with fails("INVALID_ARGUMENT", text):
            table.call(method, **fields)
    with fails("NOT_FOUND", "tables/missing"):
        Table.on(stele, "missing").read()
    with fails("FAILED_PRECONDITION", "system table"):
        Table.on(stele, "system.runs").mutate(b"r", put(b""))
    with fails("UNIMPLEMENTED", "views"):
        table.read(authorized_view_name="v")
    with fails("UNIMPLEMENTED", "ExecuteQuery"):
        list(table.send("ExecuteQuery", b""))


def test_corrupted_messages_fail_only_their_call(table: Table) -> None:
    rng = random.Random(1)
    row_filter = chain(interleave({"value_regex_filter": b"[a-z]+"}, PASS), {"condition": {"true_filter": PASS}})
    requests: dict[str, Message] = {
        "ReadRows": {"filter": row_filter, "rows": {"row_keys": [b"kept"]}},
        "SampleRowKeys": {"row_range": {"end_key_open": b"z"}},
        "MutateRows": {"entries": [{"row_key": b"r", "mutations": [put(b"v"), add("sum", 1)]}]},
        "CheckAndMutateRow": {"row_key": b"r", "predicate_filter": row_filter, "true_mutations": [put(b"v")]},
        "ReadModifyWriteRow": {"row_key": b"r", "rules": [rule(b"v")]},
    }
    codes = set()
    for method, fields in list(requests.items()) * 80:
        request = bytearray(table.encode(method, **fields))
        request[rng.randrange(len(table.encode(method)), len(request))] = rng.randrange(256)
        try:
            list(table.send(method, bytes(request)))
        except grpc.RpcError as error:
            codes.add(error.code().name)
    assert {"INVALID_ARGUMENT"} <= codes <= {"INVALID_ARGUMENT", "NOT_FOUND", "UNIMPLEMENTED", "FAILED_PRECONDITION"}
    assert table.values(rows={"row_keys": [b"kept"]}) == [b"v"]


def begin_call(server: Stele, method: str, body: bytes, missing_bytes: int = 0, timeout: str = "1M") -> http.client.HTTPConnection:
    """Sends any bytes as a request body, which a gRPC library would not."""
    connection = http.client.HTTPConnection(server.address)
    headers = {"content-type": "application/grpc", "content-length": str(len(body) + missing_bytes), "grpc-timeout": timeout}
    connection.request("POST", f"/google.bigtable.v2.Bigtable/{method}", body, headers)
    return connection


@pytest.mark.parametrize("method", ["ReadRows", "MutateRows"])
def test_broken_frames_and_deadlines_get_a_status(stele: Stele, method: str) -> None:
    def status(body: bytes, missing_bytes: int = 0, timeout: str = "1M") -> str | None:
        with closing(begin_call(stele, method, body, missing_bytes, timeout)) as connection:
            return connection.getresponse().getheader("grpc-status")

    assert {status(body) for body in [b"", b"\0\0", b"\0\0\0\0\5a", b"\0\xff\xff\xff\xff", bytes(10)]} == {"3"}
    assert [status(b"\1\0\0\0\0"), status(b"", 5, "10m"), status(bytes(5), 0, "soon")] == ["12", "4", "3"]


def test_write_overload_is_retryable_and_spares_reads(binary: str, tmp_path: Path) -> None:
    with up(binary, tmp_path, "--write-buffer-bytes=1048576") as server:
        table = Table.on(server).create()

        def refusal() -> Any:
            try:
                table.mutate(b"r", put(bytes(500_000)))
            except grpc.RpcError as error:
                return error
            return None

        def refusal_during_an_upload() -> Any:
            with closing(begin_call(server, "MutateRows", (2 << 20).to_bytes(5, "big") + bytes(1 << 20), 1 << 20)):
                assert table.values(rows={"row_keys": [b"none"]}) == []
                return refusal()

        error = wait_for("a refused write", refusal_during_an_upload)
        assert error.code().name == "UNAVAILABLE"
        assert b"google.rpc.RetryInfo" in dict(error.trailing_metadata())["grpc-status-details-bin"]
        wait_for("an accepted write", lambda: refusal() is None)
