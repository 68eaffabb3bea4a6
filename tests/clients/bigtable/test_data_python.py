"""Google's two Python clients, and their examples in the docs. In emulator mode they export no metrics."""

from collections.abc import Iterator
from typing import Any

import pytest
from data_support import Table, aggregate, int64, put
from google.auth.credentials import AnonymousCredentials
from google.cloud import bigtable
from google.cloud.bigtable import data, row_filters
from google.cloud.bigtable.data import mutations
from google.cloud.bigtable.data.read_modify_write_rules import IncrementRule
from google.cloud.bigtable.data.row_filters import LiteralValueFilter
from support.docs import run_examples
from support.servers import Stele

pytestmark = pytest.mark.filterwarnings("ignore:Connecting to Bigtable emulator")


@pytest.fixture
def table(stele: Stele, monkeypatch: pytest.MonkeyPatch) -> Table:
    for name, value in stele.env.items():
        monkeypatch.setenv(name, value)
    return Table.on(stele).create({"f": {}, "sum": aggregate("sum")}, [b"5"])


@pytest.fixture
def modern(table: Table) -> Iterator[Any]:
    with data.BigtableDataClient(project="data", credentials=AnonymousCredentials()) as client:
        yield client.get_table("i", table.id)


@pytest.fixture
def classic(table: Table) -> Any:
    return bigtable.Client(project="data", credentials=AnonymousCredentials()).instance("i").table(table.id)


def test_the_data_client(modern: Any) -> None:
    keys, every_byte = (sorted(b"%d" % number for number in range(300)), bytes(range(256)))
    with modern.mutations_batcher() as batcher:
        for key in keys:
            batcher.append(data.RowMutationEntry(key, data.SetCell("f", b"q", key + every_byte)))
    shards = data.ReadRowsQuery().shard(modern.sample_row_keys())
    assert sorted(row.row_key for row in modern.read_rows_sharded(shards)) == keys
    seven = LiteralValueFilter(b"7" + every_byte)
    assert [row.row_key for row in modern.read_rows(data.ReadRowsQuery(row_filter=seven, limit=2))] == [b"7"]
    assert modern.check_and_mutate_row(b"7", seven, true_case_mutations=data.DeleteAllFromRow())
    assert not modern.row_exists(b"7")
    modern.read_modify_write_row(b"7", IncrementRule("f", b"n", 3))
    modern.mutate_row(b"7", [mutations.AddToCell("sum", b"n", 2, timestamp_micros=0)] * 2)
    assert [int(cell) for cell in modern.read_row(b"7")] == [3, 4]


def test_the_classic_client(classic: Any) -> None:
    rows = [classic.direct_row(key) for key in [b"1", b"9"]]
    for row in rows:
        row.set_cell("f", b"n", 1)
    assert [status.code for status in classic.mutate_rows(rows)] == [0, 0]
    counter = classic.append_row(b"9")
    counter.increment_cell_value("f", b"n", 4)
    assert counter.commit()["f"][b"n"][0][0] == int64(5)
    conditional = classic.conditional_row(b"1", row_filters.ValueRangeFilter(int64(0), int64(2)))
    conditional.delete(state=True)
    assert conditional.commit()
    assert [(row.row_key, row.cell_value("f", b"n")) for row in classic.read_rows()] == [(b"9", int64(5))]


def test_both_clients_scan_cells_above_the_message_limit(table: Table, modern: Any, classic: Any) -> None:
    values = [key * (5 << 20) for key in [b"a", b"b"]]
    for value in values:
        table.mutate(value[:1], put(value))
    assert [row[0].value for row in modern.read_rows(data.ReadRowsQuery())] == values
    assert [row.cell_value("f", b"q") for row in classic.read_rows()] == values


def test_ping_and_warm(table: Table) -> None:
    assert len(list(table.send("PingAndWarm", b""))) == 1


def test_the_docs_examples(stele: Stele) -> None:
    assert "Example" in run_examples(stele, "guides/bigtable-clients.md", "Connect from Python")
