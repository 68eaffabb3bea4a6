"""Mutations, aggregates and conditional writes."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from data_support import Table, add, aggregate, fails, int64, put, rule
from support.servers import Stele

OK, INVALID_ARGUMENT, NOT_FOUND = 0, 3, 5


@pytest.fixture
def table(stele: Stele) -> Table:
    return Table.on(stele).create({"f": {}} | {name: aggregate(name if name == "sum" else f"{name}_") for name in ["sum", "min", "max"]})


def test_mutations_apply_in_order_and_deletes_hide_only_earlier_writes(table: Table) -> None:
    table.mutate(b"r", put(b"old"), put(b"new", at=2000), put(b"again"))
    assert table.values() == [b"new", b"again"]
    newer = {"family_name": "f", "column_qualifier": b"q", "time_range": {"start_timestamp_micros": 2000}}
    table.mutate(b"r", {"delete_from_column": newer})
    assert table.values() == [b"again"]
    table.mutate(b"r", put(b"gone", at=9000), {"delete_from_row": {}}, put(b"stays", at=0))
    assert table.values() == [b"stays"]
    table.mutate(b"r", {"delete_from_family": {"family_name": "f"}})
    assert table.values() == []


def test_each_entry_is_atomic_and_has_its_own_status(table: Table) -> None:
    invalid = [(b"", [put(b"")]), (b"k" * 4097, [put(b"")]), (b"c", []), (b"d", [{}]), (b"e", [put(b"", at=1)]), (b"f", [add("f", 1)])]
    valid = [(b"%d" % number, [put(b"v")]) for number in range(2500)]
    codes = table.mutate_rows([(b"b", [put(b""), put(b"", family="none")]), *invalid, *valid])
    assert codes == [NOT_FOUND] + [INVALID_ARGUMENT] * len(invalid) + [OK] * len(valid)
    assert table.values() == [b"v"] * len(valid)


def test_timestamps_are_whole_milliseconds(table: Table) -> None:
    generated = put(b"", at=5999) | {"timestamp_origin": "CLIENT_AUTO_GENERATED"}
    table.mutate(b"a", generated)
    table.mutate_rows([(b"b", [generated])])
    table.check(b"c", None, [], [generated])
    table.mutate(b"d", put(b"", at=-1))
    table.modify(b"e", rule(1))
    timestamps = [cell.timestamp for cell in table.read()]
    assert timestamps[:3] == [5000] * 3
    assert [at % 1000 == 0 and abs(at / 1e6 - time.time()) < 600 for at in timestamps[3:]] == [True, True]
    with fails("INVALID_ARGUMENT", "5999"):
        table.mutate(b"a", generated | {"timestamp_origin": "USER_SPECIFIED"})


def test_aggregates_combine_within_one_timestamp(table: Table) -> None:
    for family in ["sum", "min", "max"]:
        table.mutate(b"r", add(family, 5), add(family, -2), add(family, 1, at=1000))
        table.mutate(b"r", add(family, 7, merge=True))
    assert table.values() == [int64(number) for number in [1, 7, 1, -2, 1, 10]]
    for wrong in [add("sum", 1, at=-1), put(b"text", family="sum"), {"add_to_cell": {"family_name": "sum"}}]:
        with fails("INVALID_ARGUMENT"):
            table.mutate(b"r", wrong)


def test_an_idempotency_token_counts_once(table: Table) -> None:
    for token in [b"first try", b"first try", b"another one"]:
        table.call("MutateRow", row_key=b"r", mutations=[add("sum", 1)], idempotency={"token": token})
    with fails("FAILED_PRECONDITION", "older"):
        table.call("MutateRow", row_key=b"r", mutations=[add("sum", 1)], idempotency={"token": b"too late", "start_time": {"seconds": 1}})
    with fails("FAILED_PRECONDITION", "future"):
        table.call("MutateRow", row_key=b"r", mutations=[add("sum", 1)], idempotency={"token": b"too early", "start_time": {"seconds": 2**33}})
    assert table.values() == [int64(2)]


def test_rules_apply_in_order_wrap_and_fail_together(table: Table) -> None:
    changed = table.modify(b"r", rule(b"a", b"text"), rule(2**63 - 1), rule(1), rule(b"b", b"text"))
    assert changed == [("f", b"q", int64(-(2**63))), ("f", b"text", b"ab")]
    with fails("FAILED_PRECONDITION", "8-byte"):
        table.modify(b"r", rule(1), rule(1, b"text"))
    assert table.values() == [int64(-(2**63)), b"ab"]


def test_concurrent_conditional_writes_are_serialized(table: Table) -> None:
    with ThreadPoolExecutor(8) as pool:
        taken = pool.map(lambda _: table.check(b"lock", {"value_regex_filter": b"t.*"}, [], [put(b"taken")]), range(40))
        counts = pool.map(lambda _: table.modify(b"count", rule(1))[0][2], range(40))
        assert list(taken).count(False) == 1
        assert sorted(counts) == [int64(number + 1) for number in range(40)]


def test_typed_tables_keep_their_types(stele: Stele) -> None:
    stele.rest.post("/v1/tables", {"name": "cells.typed", "key": [{"id": "string"}], "columns": {"n": "int64", "s": "string"}})
    table, key = Table.on(stele, "cells.typed"), b"a\0\1"
    table.mutate(key, put(int64(4), b"n", -1, "data"))
    table.modify(key, rule(1, b"n", "data"), rule(b"x", b"s", "data"))
    for wrong in [rule(b"x", b"n", "data"), rule(1, b"s", "data"), rule(b"\xff", b"s", "data")]:
        with fails("INVALID_ARGUMENT"):
            table.modify(key, wrong)
    with fails("INVALID_ARGUMENT", "row key"):
        table.modify(b"a", rule(1, b"n", "data"))
    assert stele.rest.get("/v1/tables/cells.typed/row?id=a") == {"id": "a", "n": 5, "s": "x"}
