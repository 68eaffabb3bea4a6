"""The console of `stele up`: empty, and with many tables."""

import pytest
from harness import data, processes
from harness.browser import views
from playwright.sync_api import expect
from scenario import button, link

SIZE = 1000


@pytest.fixture
def up(binary, tmp_path):
    with processes.up(binary, tmp_path) as process:
        yield process


@pytest.mark.long
def test_empty_pages_say_what_to_do_next(up, visit):
    console = visit(up)
    for route, advice in {
        "": "Nothing needs attention",
        "tables": "stele table create",
        "heatmap?table=system.runs&metric=writes": "Read or write some rows",
        "procedures": "stele admin snapshot create",
        "derived": "stele derived apply",
        "connectors": "stele source discover",
        "data": "SHOW TABLES",
        "data?tab=rows": "Choose a table",
        "data?tab=queries": "No query is running",
        "changes": "No changes yet",
    }.items():
        console.open(route)
        expect(console.page.locator("main")).to_contain_text(advice)


@pytest.mark.long
def test_large_graphs_and_lists_show_with_the_requests_of_small_ones(up, visit):
    console, rest = visit(up), up.rest

    def requests(table):
        counts = {}
        for view in views(table, "chain.t0"):
            console.show(view)
            counts[view.name] = len(console.api_urls())
        return counts

    for table, tablets in [("raw.small", 1), ("raw.large", 100 + SIZE)]:
        data.create_table(rest, table, split_at=[[n] for n in range(1, tablets)])
        rest.ingest(table, [{"user_id": 0, "n": 0, "v": "x"}])
        if table == "raw.small":
            data.apply_graph(rest, data.chain(2))
            small = requests(table)
    graph = data.chain(SIZE) | data.fan_in(SIZE) | data.layers(min(SIZE, 200), depth=4, fan_in=5)
    data.apply_graph(rest, graph)
    assert requests("raw.large") == small

    page = console.page
    console.open("tables?kind=derived")
    expect(page.locator("tbody tr")).to_have_count(50)
    link(page, "Next").click()
    expect(page.locator(".pager")).to_contain_text(f"51 to {min(100, len(graph))} of {len(graph):,}")
    console.open("tables/raw.large")
    link(page, "Next").click()
    expect(console.card("Tablets").locator("tbody tr").first).to_contain_text("user_id=100")

    for table in ("fan.sink", f"chain.t{SIZE - 1}"):
        console.open(f"derived?table={table}")
        expect(page.get_by_label("Selected table")).to_contain_text(f"{SIZE + (table == 'fan.sink'):,} upstream")
        button(page, "Zoom in").click()
        button(page, "Close the panel").click()
        expect(page.get_by_label("Selected table")).to_have_count(0)
