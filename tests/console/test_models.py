"""Exact values, salted keys, views, tables without a key and SCD type 2 tables."""

import json

import pytest
from harness import processes
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import button, link, state

ID = "dabd6c07-cc0e-4d82-936f-dda65652ca83"
PRICE = "12345678901234567890.10"
SOURCE = {
    "name": "raw.items",
    "key": ["salt(id, 2)", {"id": "uuid"}, {"price": "decimal(22,2)"}],
    "columns": {
        "wait": "interval",
        "taxes": "list<decimal(4,2)>",
        "size": "struct<cm: decimal(4,1)>",
    },
}
DEFINITIONS = [
    {"name": "app.prices", "kind": "view", "sql": "select id, price from raw.items"},
    {"name": "app.copy", "sql": "select price from app.prices"},
    {
        "name": "app.history",
        "strategy": {"scd2": {"key": ["id"], "check": "all"}},
        "sql": "select id, price from app.prices",
    },
]


@pytest.fixture(scope="module")
def up(binary, tmp_path_factory):
    with processes.up(binary, tmp_path_factory.mktemp("models")) as process:
        files = {"sources/items.yaml": json.dumps(SOURCE)} | {
            f"derived/{spec['name']}.yaml": json.dumps(spec) for spec in DEFINITIONS
        }
        process.rest.post("/v1/derived/apply", {"files": files})
        process.rest.ingest(
            "raw.items",
            [
                {
                    "id": ID,
                    "price": PRICE,
                    "wait": "P1DT2H",
                    "taxes": ["0.10"],
                    "size": {"cm": "2.0"},
                }
            ],
        )
        yield process


def test_values_are_exact_in_rows_results_and_charts(up, visit):
    console = visit(up)
    page, values = console.page, [ID, PRICE, "P1DT2H", "[0.10]", '{"cm":2.0}']
    console.open(f"data?tab=rows&table=raw.items&key.id={ID}&key.price={PRICE}")
    expect(console.card("Rows").locator("tbody td")).to_have_text(values)
    expect(page.locator("[name^='key.']")).to_have_count(2)

    console.open("data")
    page.get_by_label("SQL query").fill(
        "select id, price, wait, taxes, size from raw.items"
    )
    button(page, "Run").click()
    expect(console.card("Result").locator("tbody td")).to_have_text(values)
    link(page, "Chart").click()
    page.locator(".plot").hover()
    expect(page.locator(".tooltip")).to_contain_text(PRICE)

    console.open("tables/raw.items")
    expect(console.card("Tablets")).to_contain_text("_bucket=1")
    expect(console.card("Settings")).to_contain_text("2 buckets by id")


def test_views_and_tables_without_a_key_or_with_history_are_described(up, visit):
    console = visit(up)
    page = console.page
    wait_for(
        "app.copy",
        lambda: (
            state(up.rest, "app.copy") == "fresh"
            and up.rest.sql("select * from app.copy")
        ),
    )
    console.open("derived?view=list&only=view&table=app.prices")
    expect(page.locator(".dag-list tbody td:first-child a")).to_have_text(
        ["app.prices"]
    )
    expect(page.get_by_label("Selected table")).to_contain_text(
        "1 upstream, 2 downstream"
    )

    console.open("derived/app.prices")
    expect(console.card("Settings")).to_contain_text("SQL version2")
    expect(console.card("Readers").get_by_role("link")).to_have_text(
        ["app.copy", "app.history"]
    )
    for absent in (
        button(page, "Pause"),
        button(page, "Backfill"),
        console.card("Runs"),
    ):
        expect(absent).to_have_count(0)
    link(page, "Query").click()
    button(page, "Run").click()
    expect(console.card("Result").locator("tbody td")).to_have_text([ID, PRICE])

    console.open("derived/app.history")
    expect(console.card("Settings")).to_contain_text("Compared columnsall")
    expect(console.card("Inputs")).to_contain_text("app.prices")
    console.open("data?tab=rows&table=app.copy")
    expect(console.card("Read rows")).to_contain_text("This table has no key")
    expect(console.card("Rows").locator("tbody td")).to_have_text([PRICE])


def test_sql_objects_show_their_origin_and_definition(up, visit):
    for query in (
        "create table notes (id serial primary key, body varchar(9) not null default '<b>')",
        "create view bodies as select body from notes",
        "create materialized view kept as select body from notes",
    ):
        up.rest.post("/v1/sql", {"query": query, "write": True})
    console = visit(up)
    console.open("tables/public.notes")
    expect(console.page.get_by_text("created in SQL")).to_be_visible()
    expect(console.card("Columns")).to_contain_text("at most 9 characters, not null, default '<b>'")
    for name in "bodies", "kept":
        console.open(f"derived/public.{name}")
        expect(console.card("Definition")).to_contain_text("Created in SQL")
        expect(console.card("Definition")).to_contain_text("select body from public.notes")
