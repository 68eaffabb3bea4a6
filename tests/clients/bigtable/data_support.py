"""A client of the data API without retries, which checks the chunk protocol, and builders for its messages."""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple

import grpc
import pytest
from admin_support import Instance
from google.cloud import bigtable_admin_v2, bigtable_v2
from support.servers import Stele

Message = dict[str, Any]
INSTANCE = "projects/data/instances/i"
DEADLINE_SECONDS = 120
# The emulator refuses reversed reads without this feature flag.
REVERSE_SCANS = ("bigtable-features", "CAE=")
NUMBERS = itertools.count()


class Cell(NamedTuple):
    key: bytes
    family: str
    qualifier: bytes
    timestamp: int
    value: bytes
    labels: tuple[str, ...]


@dataclass
class Table:
    channel: Any
    id: str

    @staticmethod
    def on(server: Stele, table_id: str | None = None, token: str | None = None) -> "Table":
        return Table(Instance(server, token=token).channel, table_id or f"t{next(NUMBERS)}")

    @property
    def sql_name(self) -> str:
        return f"bt_data_i.{self.id}"

    def create(self, families: Mapping[str, Message] | None = None, splits: Iterable[bytes] = ()) -> "Table":
        table = {"column_families": families or {"f": {}, "g": {}}}
        fields = {"parent": INSTANCE, "table_id": self.id, "table": table, "initial_splits": [{"key": key} for key in splits]}
        request = bigtable_admin_v2.CreateTableRequest.pb()(**fields).SerializeToString()
        self.channel.unary_unary("/google.bigtable.admin.v2.BigtableTableAdmin/CreateTable")(request, timeout=DEADLINE_SECONDS)
        return self

    def encode(self, method: str, **fields: object) -> bytes:
        request = getattr(bigtable_v2, f"{method}Request").pb()(table_name=f"{INSTANCE}/tables/{self.id}", **fields)
        return bytes(request.SerializeToString())

    def send(self, method: str, request: bytes) -> Any:
        decode = getattr(bigtable_v2, f"{method}Response").pb().FromString
        call = self.channel.unary_stream(f"/google.bigtable.v2.Bigtable/{method}", None, decode)
        return call(request, timeout=DEADLINE_SECONDS, metadata=[REVERSE_SCANS])

    def call(self, method: str, **fields: object) -> list[Any]:
        return list(self.send(method, self.encode(method, **fields)))

    def mutate(self, key: bytes, *mutations: Message) -> None:
        self.call("MutateRow", row_key=key, mutations=mutations)

    def mutate_rows(self, entries: Iterable[tuple[bytes, list[Message]]]) -> list[int]:
        """Returns the status code of each entry."""
        responses = self.call("MutateRows", entries=[{"row_key": key, "mutations": mutations} for key, mutations in entries])
        outcomes = [entry for response in responses for entry in response.entries]
        assert [entry.index for entry in outcomes] == list(range(len(outcomes)))
        return [entry.status.code for entry in outcomes]

    def modify(self, key: bytes, *rules: Message) -> list[tuple[str, bytes, bytes]]:
        row = self.call("ReadModifyWriteRow", row_key=key, rules=rules)[0].row
        return [(family.name, column.qualifier, column.cells[0].value) for family in row.families for column in family.columns]

    def check(self, key: bytes, predicate: Message | None, then: list[Message], otherwise: list[Message] | None = None) -> bool:
        response = self.call("CheckAndMutateRow", row_key=key, predicate_filter=predicate, true_mutations=then, false_mutations=otherwise)
        return bool(response[0].predicate_matched)

    def stream(self, row_filter: Message | None = None, **fields: object) -> Iterator[Cell]:
        return merge_chunks(self.send("ReadRows", self.encode("ReadRows", filter=row_filter, **fields)))

    def read(self, row_filter: Message | None = None, **fields: object) -> list[Cell]:
        return list(self.stream(row_filter, **fields))

    def values(self, row_filter: Message | None = None, **fields: object) -> list[bytes]:
        return [cell.value for cell in self.stream(row_filter, **fields)]


def merge_chunks(responses: Iterable[Any]) -> Iterator[Cell]:
    chunks = (chunk for response in responses for chunk in response.chunks)
    key, family, qualifier = b"", "", b""
    for first in chunks:
        assert first.row_key in (b"", key) if key else first.row_key and first.HasField("family_name")
        assert first.HasField("qualifier") or not first.HasField("family_name")
        key, family = key or first.row_key, first.family_name.value or family
        qualifier = first.qualifier.value if first.HasField("qualifier") else qualifier
        last, value = first, first.value
        while last.value_size:
            last = next(chunks)
            assert {field.name for field, _ in last.ListFields()} <= {"value", "value_size", "commit_row"}
            value += last.value
        assert first.value_size in (0, len(value))
        yield Cell(key, family, qualifier, first.timestamp_micros, value, tuple(first.labels))
        key = b"" if last.commit_row else key
    assert not key, "the stream ends inside a row"


@contextmanager
def fails(code: str, text: str = "") -> Iterator[None]:
    with pytest.raises(grpc.RpcError) as raised:
        yield
    assert raised.value.code().name == code, raised.value
    assert text in (raised.value.details() or "")


def int64(number: int) -> bytes:
    return number.to_bytes(8, "big", signed=True)


def put(value: bytes, qualifier: bytes = b"q", at: int = 1000, family: str = "f") -> Message:
    return {"set_cell": {"family_name": family, "column_qualifier": qualifier, "timestamp_micros": at, "value": value}}


def add(family: str, number: int, at: int = 0, *, merge: bool = False) -> Message:
    cell = {"family_name": family, "column_qualifier": {"raw_value": b"q"}, "timestamp": {"raw_timestamp_micros": at}}
    if merge:
        return {"merge_to_cell": {**cell, "input": {"raw_value": int64(number)}}}
    return {"add_to_cell": {**cell, "input": {"int_value": number}}}


def rule(operand: int | bytes, qualifier: bytes = b"q", family: str = "f") -> Message:
    kind = "increment_amount" if isinstance(operand, int) else "append_value"
    return {"family_name": family, "column_qualifier": qualifier, kind: operand}


def aggregate(function: str) -> Message:
    return {"value_type": {"aggregate_type": {"input_type": {"int64_type": {"encoding": {"big_endian_bytes": {}}}}, function: {}}}}


def chain(*filters: Message) -> Message:
    return {"chain": {"filters": filters}}


def interleave(*filters: Message) -> Message:
    return {"interleave": {"filters": filters}}
