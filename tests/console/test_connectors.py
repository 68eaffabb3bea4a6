"""Sources and exports in the graph, on their own pages and in the attention list, against a real PostgreSQL."""

import json
import re
import tempfile
from pathlib import Path

import pytest
from harness import processes
from harness.postgres import postgres_server
from harness.rest import wait_for
from harness.server import free_port
from playwright.sync_api import expect
from scenario import MARKUP, Dialog, button, expect_text_only, link, run_command
from support.postgres import postgres_program
from support.programs import run

SOURCE, EXPORT, BROKEN = "source/shop", "export/app.totals.live", "export/app.totals.broken"
STATES = {BROKEN: "failing", EXPORT: "streaming", SOURCE: "streaming"}


@pytest.fixture(scope="module")
def database():
    """The URL of a PostgreSQL with two orders. The total of one is not a number."""
    psql, port = postgres_program("psql"), free_port()
    settings = ["listen_addresses=127.0.0.1", f"port={port}", "wal_level=logical"]
    with tempfile.TemporaryDirectory() as folder, postgres_server(psql.parent, Path(folder), *settings):
        url = f"postgres://postgres@127.0.0.1:{port}/postgres"
        run(psql, "-Xc", "create table orders (id bigint primary key, total text); insert into orders values (1, '5'), (2, 'free')", url)
        yield url


def project(url):
    orders = {"from": "public.orders", "key": [{"id": "int64"}], "columns": {"total": "int64"}}
    # The error of the missing secret quotes its name.
    broken = {"name": "broken", "to": "other", "connection": {"url": url, "password": {"file": MARKUP}}}
    totals = {"name": "app.totals", "key": {"partition": ["id"], "unique": ["id"]}, "sql": "select id, total from shop.orders"}
    return {
        "sources/shop.yaml": json.dumps({"name": "shop", "connection": url, "tables": [orders]}),
        "derived/totals.yaml": json.dumps(totals | {"exports": [{"name": "live", "connection": url}, broken]}),
    }


@pytest.fixture(scope="module")
def shop(binary, database, tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    with processes.cluster(binary, folder, servers=1, gateway_options=[f"--connector-secrets-dir={folder}"]) as started:
        rest = started.rest
        rest.post("/v1/derived/apply", {"files": project(database)})
        wait_for("the connectors", lambda: {name: rest.get(f"/v1/connectors/{name}")["state"] for name in STATES} == STATES)
        yield started


def test_the_overview_leads_to_an_error_and_to_a_dead_letter(shop, visit):
    console = visit(shop.gateway, width=1024)
    page = console.page
    console.open("")
    console.card("Health").get_by_role("link", name="The export app.totals.broken is failing").click()
    expect(console.card("Sources and exports").locator("tbody a")).to_have_text([BROKEN, EXPORT])
    expect_text_only(console, console.row("Sources and exports", BROKEN))
    link(page, BROKEN).click()
    expect_text_only(console, page.get_by_role("alert"))

    console.open("")
    console.card("Health").get_by_role("link", name="The source shop has written dead letters").click()
    link(page, SOURCE).click()
    expect(console.row("Tables", "shop.orders")).to_contain_text("public.orders")
    expect(console.row("Dead letters", "shop.orders")).to_contain_text("total")
    expect(console.card("Verification")).to_contain_text("Not verified yet")
    shop.rest.post("/v1/connectors/source/shop/verify")
    expect(console.row("Verification", "shop.orders")).to_contain_text("equal", timeout=30_000)
    link(console.card("Dead letters"), "Query").click()
    button(page, "Run").click()
    expect(console.card("Result")).to_contain_text("free")


@pytest.mark.long
def test_a_master_draws_connectors_with_their_lag(shop, visit):
    console = visit(shop.follower())
    page, panel = console.page, console.page.get_by_label("Selected table")
    console.open("derived?table=shop.orders")
    page.get_by_role("application").press("ArrowLeft")
    expect(panel).to_contain_text(re.compile(rf"{SOURCE}.*streaming.*lag \d.*0 upstream, 4 downstream"))
    page.keyboard.press("Enter")
    expect(console.card("Dead letters")).to_contain_text("needs a gateway")
    link(page, "Show in graph").click()
    expect(panel).to_contain_text("2 downstream")

    console.open("derived?view=list&select=source/shop%2B")
    page.locator(".dag-chip", has_text="failing").click()
    expect(page.locator(".dag-list tbody a")).to_have_text([BROKEN])
    assert shop.rest.get("/v1/derived/app.totals/details")["readers"] == []


def test_an_export_is_paused_resumed_and_copied_again(shop, visit, binary):
    console = visit(shop.gateway)
    page = console.page
    console.open(f"derived?table={EXPORT}")
    Dialog(button(page, "Pause")).confirm()
    console.open("")
    console.card("Health").get_by_role("link", name="The export app.totals.live is paused").click()
    link(page, EXPORT).click()
    resume = Dialog(button(page, "Resume"), reason="the target is back")
    run_command(binary, resume.command())
    resume.close()
    expect(page.locator(".page-header")).to_contain_text("streaming")
    snapshots = wait_for("the first snapshot", lambda: shop.rest.get(f"/v1/connectors/{EXPORT}")["snapshots"])
    Dialog(button(page, "Resnapshot")).confirm()
    expect(page.locator(".stat", has_text="Snapshots").locator("strong")).to_have_text(str(snapshots + 1))


@pytest.mark.long
def test_the_graph_follows_a_removal_and_an_apply(shop, visit, database):
    console = visit(shop.gateway)
    console.open("derived?view=list&order=name&search=export/")
    names = console.page.locator(".dag-list tbody a")
    expect(names).to_have_text([BROKEN, EXPORT])
    shop.rest.call("DELETE", f"/v1/connectors/{BROKEN}?force=true")
    expect(names).to_have_text([EXPORT])
    shop.rest.post("/v1/derived/apply", {"files": project(database)})
    expect(names).to_have_text([BROKEN, EXPORT])
