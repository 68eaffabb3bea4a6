"""ReadRows and SampleRowKeys: row sets, the filters that the emulator lacks, large rows, typed tables and failovers."""

import itertools

import grpc
import pytest
from data_support import Message, Table, chain, fails, int64, interleave, put
from harness.rest import wait_for
from support.servers import Cluster, Stele

PASS, SINK, NEWEST = ({"pass_all_filter": True}, {"sink": True}, {"cells_per_column_limit_filter": 1})


@pytest.fixture(scope="module")
def letters(stele: Stele) -> Table:
    """The rows `a` to `h` in three tablets. Each has its key as its value."""
    table = Table.on(stele).create(splits=[b"c", b"f"])
    assert not any(table.mutate_rows((bytes([key]), [put(bytes([key]))]) for key in b"abcdefgh"))
    return table


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ({}, b"abcdefgh"),
        ({"row_keys": [b"g", b"a", b"g", b"x", b"c"]}, b"acg"),
        ({"row_ranges": [{"start_key_open": b"b", "end_key_closed": b"f"}], "row_keys": [b"d"]}, b"cdef"),
        ({"row_ranges": [{"start_key_closed": b"f", "end_key_closed": b""}, {"end_key_open": b"c"}]}, b"abfgh"),
        ({"row_ranges": [{"start_key_open": b"c", "end_key_open": b"c"}]}, b""),
    ],
)
def test_row_sets_are_read_in_both_directions(letters: Table, rows: Message, expected: bytes) -> None:
    for limit, step in itertools.product([None, 1, 3], [1, -1]):
        assert b"".join(letters.values(rows=rows, rows_limit=limit, reversed=step < 0)) == expected[::step][:limit]


def test_the_limit_counts_rows_after_the_filter_and_progress_is_reported(letters: Table) -> None:
    wanted = {"value_regex_filter": b"[g-h]"}
    assert letters.values(wanted, rows_limit=1) == [b"g"]
    responses = letters.call("ReadRows", filter=wanted, rows_limit=1, request_stats_view="REQUEST_STATS_FULL")
    stats = responses[-1].request_stats.full_read_stats_view.read_iteration_stats
    assert (responses[0].last_scanned_row_key, stats.rows_seen_count, stats.rows_returned_count) == (b"a", 7, 1)


def test_samples_are_the_tablet_boundaries(letters: Table) -> None:
    samples = letters.call("SampleRowKeys")
    assert [sample.row_key for sample in samples] == [b"c", b"f", b""]
    assert 0 < samples[0].offset_bytes < samples[1].offset_bytes < samples[2].offset_bytes
    part = letters.call("SampleRowKeys", row_range={"start_key_closed": b"c", "end_key_open": b"g"})
    assert [sample.row_key for sample in part] == [b"f", b"g"]


def test_filters_see_cells_in_order(stele: Stele) -> None:
    table = Table.on(stele).create()
    table.mutate(b"r", put(b"4", family="g"), put(b"3", b"b"), put(b"2", b""), put(b"1", b"", 2000))
    old = {"timestamp_range_filter": {"end_timestamp_micros": 2000}}
    in_g = {"family_name_regex_filter": "g"}
    cases: list[tuple[Message, bytes]] = [
        ({}, b"1234"),
        (chain(NEWEST, old), b"34"),
        (chain(old, NEWEST), b"234"),
        (chain({"cells_per_row_offset_filter": 2}, in_g), b"4"),
        (chain(interleave(PASS, NEWEST), {"cells_per_row_limit_filter": 4}), b"1123"),
        (chain(interleave(PASS, chain(NEWEST, SINK)), in_g), b"1344"),
        (chain(PASS, {"value_bitmask_filter": {"mask": b"\x02"}}), b"23"),
        ({"condition": {"predicate_filter": in_g, "true_filter": {"column_qualifier_regex_filter": b"b"}}}, b"3"),
        ({"row_sample_filter": 1e-12}, b""),
        ({"row_sample_filter": 1 - 1e-12}, b"1234"),
    ]
    for row_filter, expected in cases:
        assert b"".join(table.values(row_filter)) == expected, row_filter
        assert table.check(b"r", row_filter, [put(b"3", b"b")]) == bool(expected), row_filter


def test_patterns_follow_re2_on_bytes(stele: Stele) -> None:
    table = Table.on(stele).create()
    values = [b"a", b"ab", b"\n", b"\xff", b"\0", b"<a>", b"a{", b"[", b"&", b"-", b"a.*"]
    table.mutate(b"r", *(put(value, bytes([at])) for at, value in enumerate(values)))
    for pattern, expected in {
        b"a|b": [b"a"],
        b"(?i)A.{1,1}": [b"ab", b"a{"],
        b"[^[:print:]]": [b"\n", b"\xff", b"\0"],
        b".": [b"a", b"\xff", b"\0", b"[", b"&", b"-"],
        rb"\C{3}": [b"<a>", b"a.*"],
        b"\xff+|\\0": [b"\xff", b"\0"],
        rb"[\x80-\x{ff}\012]": [b"\n", b"\xff"],
        rb"\<.\>|a{": [b"<a>", b"a{"],
        b"[[&&-]": [b"[", b"&", b"-"],
        rb"\Qa.*\E": [b"a.*"],
    }.items():
        assert table.values({"value_regex_filter": pattern}) == expected, pattern


def test_only_rows_that_fit_no_message_are_split(stele: Stele) -> None:
    table = Table.on(stele).create()
    rows = {b"a": [100], b"b": [1_300_000] * 3, b"c": [1_500_000] * 4, b"d": [10, 9 << 20, 10]}
    for key, sizes in rows.items():
        table.mutate(key, *(put(key * size, bytes([at])) for at, size in enumerate(sizes)))
    assert table.values() == [key * size for key, sizes in rows.items() for size in sizes]
    messages = [(response.chunks[0].row_key, response.chunks[-1].commit_row) for response in table.call("ReadRows", rows_limit=3)]
    assert messages == [(b"a", True), (b"b", True), (b"c", False), (b"c", True)]
    options = [("grpc.primary_user_agent", "grpc-go/1"), ("grpc.max_receive_message_length", -1)]
    assert len(Table(grpc.insecure_channel(stele.address, options), table.id).call("ReadRows")) == len(rows)


def test_rows_are_batched_after_the_first_few(stele: Stele) -> None:
    table = Table.on(stele).create()
    table.mutate_rows((b"%d" % number, [put(b"v")]) for number in range(100))
    assert [len(response.chunks) for response in table.call("ReadRows")] == [1] * 8 + [92]


def test_typed_and_derived_tables_show_their_columns_as_cells(stele: Stele) -> None:
    totals = """
name: cells.totals
strategy: replace
key: {partition: [kind], unique: [kind]}
sql: select kind, max(n) as top, count(*) as items from cells.goods group by kind
"""
    stele.rest.post("/v1/tables", {"name": "cells.goods", "key": [{"id": "string"}], "columns": {"n": "int64", "kind": "string"}})
    stele.rest.ingest("cells.goods", [{"id": "a", "n": 2, "kind": "x"}, {"id": "b", "n": 5, "kind": "x"}])
    stele.apply({"derived/cells_totals.yaml": totals})
    items, derived = Table.on(stele, "cells.goods"), Table.on(stele, "cells.totals")
    cells = items.read(rows={"row_keys": [b"a\0\1"]})
    assert [(cell.family, cell.qualifier, cell.value) for cell in cells] == [("data", b"kind", b"x"), ("data", b"n", int64(2))]
    assert items.values({"column_qualifier_regex_filter": b"n"}, reversed=True) == [int64(5), int64(2)]
    wait_for("the derived row", lambda: stele.rest.get("/v1/tables/cells.totals/rows")["rows"])
    assert [(cell.qualifier, cell.value) for cell in derived.read()] == [(b"items", int64(2)), (b"top", int64(5))]
    with fails("FAILED_PRECONDITION", "derived"):
        derived.mutate(b"x\0\1", {"delete_from_row": {}})


@pytest.mark.long
@pytest.mark.parametrize("step", [1, -1])
def test_one_call_continues_across_a_split_and_a_killed_tablet_server(cluster: Cluster, step: int) -> None:
    table = Table.on(cluster).create()
    keys = [b"%03d" % number for number in range(240)]
    for first in range(0, len(keys), 20):
        assert not any(table.mutate_rows((key, [put(key * 40_000)]) for key in keys[first : first + 20]))
    # With a fixed flow control window, the gateway stays within a page of the reader.
    cells = Table(grpc.insecure_channel(cluster.address, [("grpc.http2.bdp_probe", 0)]), table.id).stream(NEWEST, reversed=step < 0)
    seen = list(itertools.islice(cells, 10))

    split = {"procedure": "split", "tablet": cluster.rest.tablets(table.sql_name)[0]["id"], "at": ["120"]}
    cluster.rest.post("/v1/admin/procedures", split)
    wait_for("the split", lambda: len(cluster.rest.tablets(table.sql_name)) == 2)
    seen += itertools.islice(cells, 80)

    # The last row changes before the kill, which proves that it had not been read by then.
    table.mutate(keys[::step][-1], put(b"late", at=2000))
    owner = cluster.rest.tablets(table.sql_name)[::step][-1]["server"]
    address = next(server["address"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["id"] == owner)
    next(server for server in cluster.roles.servers if server.address == address).kill()
    seen += cells
    assert [cell.key for cell in seen] == keys[::step]
    assert all(cell.value == cell.key * 40_000 for cell in seen[:-1])
    assert seen[-1].value == b"late"
