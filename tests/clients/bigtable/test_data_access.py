"""Tokens, grants, masks, row policies, quotas and the audit log."""

import pytest
from data_support import Message, Table, fails, put, rule
from support.servers import Stele

ANN, BOB = b"ann\0\1", b"bob\0\1"
WRITE = [put(b"eu", b"region", -1, "data")]
CALLS: dict[str, Message] = {
    "ReadRows": {},
    "SampleRowKeys": {},
    "MutateRow": {"row_key": BOB, "mutations": WRITE},
    "MutateRows": {"entries": [{"row_key": BOB, "mutations": WRITE}]},
    "CheckAndMutateRow": {"row_key": BOB, "true_mutations": WRITE},
    "ReadModifyWriteRow": {"row_key": BOB, "rules": [rule(b"", b"region", "data")]},
}


@pytest.fixture(scope="module")
def clerk(secured: Stele) -> str:
    """A token that writes `cells.people`, and reads its rows of one region."""
    table = "{name: cells.people, key: [id: string], columns: {region: string}, families: {data: {gc: keep_all}}, split_at: [[bob]]}"
    policy = """
roles: {cells_clerk: {grants: [{on: cells.people, rights: [read, write]}]}}
row_policies: {cells.people: {cells_clerk: "region = 'eu'"}}
"""
    secured.apply({"sources/cells_people.yaml": table, "access/cells.yaml": policy})
    return secured.token("cells-clerk", "cells_clerk")


@pytest.mark.parametrize("method", CALLS)
def test_every_method_needs_a_token_and_a_grant(secured: Stele, clerk: str, method: str) -> None:
    with fails("UNAUTHENTICATED"):
        Table.on(secured, "crm.users", "wrong").call(method, **CALLS[method])
    for name in ["crm.users", "crm.missing"]:
        with fails("PERMISSION_DENIED"):
            Table.on(secured, name, clerk).call(method, **CALLS[method])


def test_filters_see_only_visible_rows_and_masked_values(secured: Stele) -> None:
    users = Table.on(secured, "crm.users", secured.token("cells-analyst", "analyst"))
    card, region = users.values()
    assert (card[-4:], b"4" in card, region) == (b"1111", False, b"eu")
    assert users.values({"column_qualifier_regex_filter": b"card"}, reversed=True, rows_limit=1) == [card]
    guess = {"value_regex_filter": b"[45].*"}
    assert len(Table.on(secured, "crm.users").values(guess)) == 2
    assert users.call("ReadRows", filter=guess, rows_limit=1) == users.call("ReadRows", rows={"row_keys": [BOB]}) == []
    stats = users.call("ReadRows", request_stats_view="REQUEST_STATS_FULL")[-1].request_stats
    assert stats.full_read_stats_view.read_iteration_stats.rows_seen_count == 1
    assert "card" in str(secured.rest.sql("select * from system.audit where principal = 'cells-analyst' and object = 'crm.users'"))


def test_old_versions_samples_and_conditions_do_not_bypass_a_row_policy(secured: Stele, clerk: str) -> None:
    admin, people = (Table.on(secured, "cells.people"), Table.on(secured, "cells.people", clerk))
    admin.mutate(ANN, put(b"eu", b"region", 1000, "data"))
    admin.mutate(BOB, put(b"eu", b"region", 1000, "data"), put(b"us", b"region", 2000, "data"))
    assert [cell.key for cell in people.read({"timestamp_range_filter": {"end_timestamp_micros": 2000}})] == [ANN]
    assert [(sample.row_key, sample.offset_bytes) for sample in people.call("SampleRowKeys")] == [(b"", 0)]
    for method in ["CheckAndMutateRow", "ReadModifyWriteRow"]:
        with fails("PERMISSION_DENIED"):
            people.call(method, **CALLS[method])


def test_a_table_quota_is_retryable(secured: Stele) -> None:
    table = Table.on(secured).create()
    secured.cli("auth", "quota", "set", "table", table.sql_name, "--rate", "1")
    with fails("UNAVAILABLE", "quota"):
        for _ in range(100):
            table.read()
