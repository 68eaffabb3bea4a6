"""The SQL editor, row reads and running queries."""

import csv
import json
import re
from urllib.parse import quote

import pytest
from harness.data import BIG
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import (
    ENDLESS_QUERY,
    MARKUP,
    Dialog,
    button,
    expect_text_only,
    link,
    run_command,
)

DAILY = "select at::date as day, sum(cents) as cents from raw.events group by 1 order by 1"


def run(console, query, name="Run"):
    console.open("data")
    console.page.get_by_label("SQL query").fill(query)
    button(console.page, name).click()


def running(rest):
    return [query for query in rest.get("/v1/admin/queries")["queries"] if query["sql"] == ENDLESS_QUERY]


def test_a_result_keeps_64_bit_numbers_and_shows_markup_as_text(console):
    run(console, f"select {BIG} as big, '{BIG}' as text, null as nothing, note as \"<img src=x>\" from raw.events limit 1")
    expect(console.card("Result").locator("tbody td")).to_have_text([str(BIG), str(BIG), "null", MARKUP])
    expect_text_only(console, console.card("Result"))


def test_a_link_fills_the_editor_but_does_not_run_the_query(console):
    console.open(f"data?q={quote(DAILY)}")
    editor = console.page.get_by_label("SQL query")
    expect(editor).to_have_value(DAILY)
    assert "/v1/sql" not in console.requests
    editor.press("Control+Enter")
    expect(console.card("Result").locator("td.number")).to_have_text(["3", "6", "9"])


def test_a_result_is_drawn_as_lines_over_time_and_as_bars_over_text(console):
    for query, shape, outline in [
        (DAILY, "line", r"^M[\d.,]+(L[\d.,]+){2}h0$"),
        ("select user_id, sum(cents) from raw.events group by 1", "bar", r"^(M[^M]+Z){3}$"),
    ]:
        run(console, query)
        link(console.page, "Chart").click()
        expect(console.card("Result").locator(f"path.{shape}")).to_have_attribute("d", re.compile(outline))
    expect_text_only(console, console.card("Result"))


def test_explain_shows_the_plan(console):
    run(console, DAILY, "Explain")
    expect(console.card("Plan")).to_contain_text("raw.events")


@pytest.mark.long
def test_a_large_result_is_cut_and_paged(console):
    run(console, "select value, repeat('x', 1000) as padding from range(1000000000)")
    expect(console.card("Result")).to_contain_text("cut off at the size limit")
    link(console.page, "Next").click()
    expect(console.card("Result").locator(".pager")).to_contain_text("101 to 200")


def test_the_csv_download_is_exact_and_escapes_formulas(console):
    with console.page.expect_download() as download:
        run(console, f"select {BIG} as big, '=1+1' as formula, note from raw.events limit 1", "Download CSV")
    with open(download.value.path(), encoding="utf-8", newline="") as file:
        assert list(csv.reader(file)) == [["big", "formula", "note"], [str(BIG), "'=1+1", MARKUP]]


def test_an_error_is_shown_as_text(console):
    console.tolerate(400, "/v1/sql")
    run(console, "select note::bigint from raw.events")
    expect_text_only(console, console.page.get_by_role("alert"))


def test_stop_ends_the_query_on_the_server(console, rest):
    run(console, ENDLESS_QUERY)
    wait_for("the query", lambda: running(rest))
    button(console.page, "Stop").click()
    expect(console.page.get_by_role("alert")).to_contain_text("cancelled")
    wait_for("the query to end", lambda: not running(rest))


@pytest.mark.parametrize("way", ["button", pytest.param("command", marks=pytest.mark.long)])
def test_a_query_is_cancelled_from_the_console_of_a_master(cluster, console, visit, binary, way):
    console.tolerate(409, "/v1/sql")
    run(console, ENDLESS_QUERY)
    query = wait_for("the query", lambda: running(cluster.rest))[0]
    operator = visit(cluster.leader())
    operator.open("data")
    dialog = Dialog(button(operator.row("Running queries", f"query {query['id']}"), "Cancel"))
    if way == "button":
        dialog.confirm()
    else:
        run_command(binary, dialog.command())
    expect(console.page.get_by_role("alert")).to_contain_text("cancelled")
    expect(operator.card("Running queries")).to_contain_text("No query is running")


def test_rows_are_read_by_key_and_time_range_as_the_command_does(console, binary):
    page = console.page
    console.open("data?tab=rows")
    page.locator("[name=table]").fill("raw.events")
    rows = console.card("Rows").locator("tbody tr")
    expect(rows).to_have_count(9)
    for name, value in {"key.user_id": "bob", "from": "2026-01-02", "to": "2026-01-03"}.items():
        page.locator(f"[name='{name}']").fill(value)
    button(page, "Read").click()
    expect(rows).to_have_text([re.compile("^bob2026-01-02")])
    printed = run_command(binary, console.card("Rows").locator(".command code").text_content())
    assert [(row["user_id"], row["cents"]) for row in map(json.loads, printed.splitlines())] == [("bob", 2)]
    page.go_back()
    expect(rows).to_have_count(9)


@pytest.mark.long
def test_rows_are_paged(console, rest, table):
    rest.ingest(table, ({"user_id": 7, "n": n, "v": "x"} for n in range(130)))
    console.open(f"data?tab=rows&table={table}&key.user_id=7")
    expect(console.card("Rows").locator("tbody tr")).to_have_count(100)
    link(console.page, "Next").click()
    expect(console.card("Rows").locator("tbody tr")).to_have_count(30)


def test_the_editor_writes_only_when_that_is_allowed(console):
    console.tolerate(400, "/v1/sql")
    run(console, "update raw.events set cents = 0 where cents < -1000")
    expect(console.page.get_by_text("SQL only reads here")).to_be_visible()
    console.page.get_by_label("Allow writes").check()
    button(console.page, "Run").click()
    expect(console.card("Result")).to_contain_text("UPDATE 0")
