"""Derived tables of the binary in STELE_TEST_PREVIOUS_BINARY: an upgrade recomputes none, and keeps their results of expired rows."""

import os

import pytest
from harness import processes
from harness.rest import RestError, wait_for
from support import servers

PREVIOUS = os.environ.get("STELE_TEST_PREVIOUS_BINARY")
RELEASE_0_3 = os.environ.get("STELE_TEST_0_3_BINARY")
needs_release_0_3 = pytest.mark.skipif(not RELEASE_0_3, reason="STELE_TEST_0_3_BINARY is not set; `.ci/long upgrade` builds it")
ORDERS = "insert into orders select n, n % 700, n * 1.25, now() - n * interval '1 minute', 'n' || n from generate_series({}, {}) n"
# Smaller tables are rebuilt in every run.
ROWS = 25_000
VIEWS = {
    "sums": "select buyer, count(*) as n, sum(-amount * 2 / 3) as part, max(amount) as most from orders group by 1",
    "texts": "select id, lpad(note, 8, '.') as note, json_build_object('a', id)->>'a' as a, round(amount)::int as whole from orders",
    "days": "select date_trunc('day', at + interval '1 hour') as day, max(extract(hour from at)) as hour from orders group by 1",
    "shares": "select o.id, s.most - o.amount as gap from orders o join sums s on s.buyer = o.buyer",
    "running": "select id, sum(amount) over (partition by buyer order by id) as amount from orders",
}
EVENTS = "name: raw.events\nkey: [who: string, at: timestamp]\ncolumns: {cents: int64}\ntime_column: at\n"
RETENTION = "families: {data: {gc: {max_age_seconds: 86400}}}\n"
SPEND = "name: app.spend\nkey: {partition: [who], unique: [who]}\nsql: select who, sum(cents) as cents from raw.events group by who\n"

pytestmark = pytest.mark.skipif(not PREVIOUS, reason="STELE_TEST_PREVIOUS_BINARY is not set; `.ci/long upgrade` builds that binary")


def execute(server, *statements):
    for statement in statements:
        server.rest.post("/v1/sql", {"query": statement, "write": True})


def settled(server):
    tables = server.rest.get("/v1/derived?wait=1m")["tables"]
    assert all(table["settled"] for table in tables), tables
    return {table["table"]: table for table in tables}


def test_an_upgrade_recomputes_no_table(binary, tmp_path):
    runs = "select run, table_name, path from system.runs order by 1"
    with processes.up(PREVIOUS, tmp_path) as old:
        execute(old, "create table orders (id int primary key, buyer int, amount numeric(10, 2), at timestamp, note text)")
        execute(old, ORDERS.format(1, ROWS), *(f"create materialized view {name} as {query}" for name, query in VIEWS.items()))
        settled(old)
        # It is built in the background. Until it is ready, the join and the window function are rebuilt in any release.
        wait_for("the automatic index", lambda: old.rest.sql("select state from system.indexes") == [["ready"]])
        before = old.rest.sql(runs)
    with processes.up(binary, tmp_path) as new:
        execute(new, *(f"create or replace materialized view {name} as {query}" for name, query in VIEWS.items()))
        settled(new)
        execute(new, ORDERS.format(ROWS + 1, ROWS + 1), *(f"refresh materialized view {name}" for name in VIEWS))
        for name, query in VIEWS.items():
            stored = f"select * from {name}"
            assert new.rest.sql(f"({stored} except all {query}) union all ({query} except all {stored})") == []
        paths = {(table, path.partition(":")[0]) for run, table, path in new.rest.sql(runs) if run > before[-1][0]}
        assert paths == {(f"public.{name}", "delta") for name in VIEWS}


def apply(server, source, definition, **options):
    server.rest.post("/v1/derived/apply", {"files": {"sources/events.yaml": source, "derived/spend.yaml": definition}, **options})
    settled(server)


@needs_release_0_3
@pytest.mark.parametrize("consent", ["unfreeze", "drop-frozen", "expired"])
def test_results_of_expired_rows_are_lost_only_with_consent(binary, tmp_path, consent):
    source, edited, total = EVENTS + RETENTION, SPEND.replace("group by", "where cents > 0 group by"), "select cents from app.spend"
    with processes.up(RELEASE_0_3, tmp_path) as old:
        apply(old, EVENTS, SPEND)
        execute(old, "insert into raw.events values ('ann', now() - interval '20 days', 1000), ('ann', now(), 5)")
        settled(old)
        apply(old, source, SPEND)
    with processes.up(binary, tmp_path) as new:
        apply(new, source, SPEND)
        assert "expired: drop" in str(settled(new)["app.spend"])
        clone = {"procedure": "clone", "table": "raw.events", "name": "raw.copy", "replaces": "raw.events"}
        for path, request, flag in [
            ("derived/app.spend/backfill", {}, "--unfreeze"),
            ("derived/app.spend/invalidate", {}, "--unfreeze"),
            ("admin/procedures", clone, "--drop-frozen"),
        ]:
            with pytest.raises(RestError, match=flag):
                new.rest.post(f"/v1/{path}", request)
        with pytest.raises(RestError, match="--drop-frozen"):
            apply(new, source, edited)
        assert new.rest.sql(total) == [[1005]]

        if consent == "unfreeze":
            new.rest.post("/v1/derived/app.spend/backfill", {"unfreeze": True})
        elif consent == "drop-frozen":
            apply(new, source, edited, frozen="drop")
        else:
            apply(new, source, SPEND + "expired: drop\n")
        assert "expired: drop" not in str(settled(new)["app.spend"])
        assert new.rest.sql(total) == [[5]]


ROLES = """
roles:
  support: {grants: [{on: public.orders, rights: [read]}], masks: {personal: clear}}
  analyst: {grants: [{on: "*", rights: [read]}], masks: {personal: hash}}
row_policies:
  public.orders: {support: "region = 'eu'", analyst: "true"}
"""
STATEMENTS = [
    "create table orders (id bigint primary key, region text, email text) with (column_tags = '{email: [personal]}')",
    "create table mails (id bigint primary key, email text)",
    "create table other (id bigint primary key, cents bigint)",
]


def report(server, roles):
    plan = server.rest.post("/v1/derived/plan", {"files": {"access/roles.yaml": roles}})
    return [warning for warning in plan.get("warnings", []) if warning.startswith("upgrade: ")]


@needs_release_0_3
def test_plans_report_narrowed_roles_and_unknown_origins_until_the_policy_changes(binary, tmp_path):
    with servers.up(RELEASE_0_3, tmp_path, auth=True) as old:
        for statement in STATEMENTS:
            old.rest.post("/v1/sql", {"query": statement, "write": True})
        old.apply({"access/roles.yaml": ROLES})
    with servers.up(binary, tmp_path, auth=True) as new:
        lines = report(new, ROLES)
        assert any("role support no longer widens what role analyst reads of public.orders" in line for line in lines), lines
        assert [line.split()[4] for line in lines if "is unknown" in line] == ["public.mails"]
        changed = ROLES.replace("'eu'", "'uk'")
        new.apply({"access/roles.yaml": changed})
        assert report(new, changed) == []
