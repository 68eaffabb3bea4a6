"""The graph of derived tables, the page of one table, and their actions."""

import re

import pytest
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import Dialog, button, expect_text_only, link, project, run_command, state

PIXELS = "(canvas) => canvas.toDataURL()"
# The windows of app.daily reach to the present, so those with rows are not the newest.
FIRST_WINDOWS = "derived/app.daily?before=2026-01-04T00:00:00Z"


def names(console):
    return console.page.locator(".dag-list tbody td:first-child a")


def holds_downstream(rest):
    backfill = rest.get("/v1/derived/app.slow")["backfill"]
    return backfill and backfill["holds_downstream"]


def backfills(rest):
    return sum(run["reason"] == "backfill" for run in rest.get("/v1/derived/app.daily/runs")["runs"])


def test_the_graph_is_searched_selected_and_filtered(console):
    page = console.page
    console.open("derived?view=list&order=name")
    page.get_by_label("Search tables").fill("totals")
    expect(names(console)).to_have_text(["app.totals"])
    page.get_by_label("Search tables").fill("")
    page.get_by_label("Selection").fill("+tag:finance")
    button(page, "Select").click()
    expect(names(console)).to_have_text(["app.daily", "raw.events"])
    expect_text_only(console, page.locator(".dag-list"))

    console.tolerate(400, "app.dayly")
    page.get_by_label("Selection").fill("app.dayly")
    button(page, "Select").click()
    expect(page.get_by_role("alert")).to_contain_text("app.daily")

    console.open("derived?view=list")
    page.locator(".dag-chip", has_text="failed").click()
    expect(names(console)).to_have_text(["app.failing"])


@pytest.mark.long
def test_the_graph_is_painted_by_theme_and_lag_and_a_click_selects_a_table(console):
    page = console.page
    console.open("derived?select=app.totals", ".dag-canvas canvas")
    canvas = page.locator(".dag-canvas canvas")
    light = canvas.evaluate(PIXELS)
    page.emulate_media(color_scheme="dark")
    wait_for("a repaint", lambda: canvas.evaluate(PIXELS) != light)
    link(page, "Lag").click()
    expect(page.locator(".dag-chip")).to_contain_text("no lag")
    canvas.click()
    expect(page.get_by_label("Selected table").locator("h2")).to_have_text("app.totals")


def test_the_keyboard_walks_the_graph(console):
    page = console.page
    console.open("derived?table=app.totals")
    page.get_by_role("application").press("ArrowLeft")
    expect(page.get_by_label("Selected table").locator("h2")).to_have_text("app.daily")
    expect_text_only(console, page.get_by_label("Selected table"))
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("app.daily")


def test_a_table_shows_its_definition_tests_windows_runs_and_lineage(console):
    page = console.page
    console.open(FIRST_WINDOWS)
    expect_text_only(console, page.locator(".page-header"))
    expect(console.card("Definition")).to_contain_text("sum(cents) as cents from raw.events")
    expect(console.card("Tests")).to_contain_text("passed")
    expect(console.card("Windows").get_by_role("button", name="2026-01-01 to 2026-01-02: published")).to_be_visible()
    console.row("Runs", "published").first.get_by_role("link").click()
    expect(page.locator("section[aria-label^='Run ']")).to_contain_text("Stage")
    link(console.card("Columns"), "cents").click()
    expect(console.card("Lineage of cents")).to_contain_text("raw.events.cents → app.daily.cents")
    expect(console.card("Lineage of cents")).to_contain_text("app.daily.cents → app.totals.cents")


def test_a_failure_is_shown_as_text_and_retried(console, rest):
    def attempts():
        return len(rest.get("/v1/derived/app.failing/runs")["runs"])

    console.open("derived/app.failing")
    expect_text_only(console, console.page.get_by_role("alert").first)
    expect_text_only(console, console.card("Runs"))
    before = attempts()
    Dialog(button(console.page, "Retry")).confirm()
    wait_for("another failure", lambda: attempts() > before and state(rest, "app.failing") == "failed")


def test_pause_and_resume_through_a_master(cluster, visit, rest, binary):
    console = visit(cluster.follower())
    console.open("derived/app.totals")
    for perform in (Dialog.confirm, lambda dialog: (run_command(binary, dialog.command()), dialog.close())):
        for name, expected in [("Pause", True), ("Resume", False)]:
            perform(Dialog(button(console.page, name), reason="a test"))
            wait_for(name, lambda expected=expected: rest.get("/v1/derived/app.totals")["paused"] == expected)


def test_a_window_is_backfilled(console, rest, binary):
    console.open(FIRST_WINDOWS)
    console.card("Windows").get_by_role("button", name="2026-01-02 to 2026-01-03").click()
    before = backfills(rest)
    dialog = Dialog(button(console.page, "Backfill this window"))
    command = dialog.command()
    dialog.confirm()
    wait_for("the backfill", lambda: backfills(rest) > before)
    expect(console.card("Runs").locator("tbody tr").first).to_contain_text(re.compile("backfill.*2026-01-02 to 2026-01-03"))
    before = backfills(rest)
    run_command(binary, command)
    wait_for("the command's backfill", lambda: backfills(rest) > before)


@pytest.mark.long
def test_a_run_is_cancelled_and_the_readers_of_its_backfill_are_released(console, rest):
    page = console.page
    rest.ingest("raw.numbers", ({"n": n, "v": n} for n in range(1000)))
    try:
        console.open("derived/app.slow")
        expect(page.locator(".notice", has_text="Running")).to_be_visible()
        Dialog(button(page, "Cancel runs")).confirm()
        wait_for("the cancellation", lambda: state(rest, "app.slow") == "paused")
        expect(page.locator(".notice", has_text="Running")).to_have_count(0)
    finally:
        rest.post("/v1/derived/app.slow/pause")
        rest.post("/v1/derived/app.slow/cancel", {})
    Dialog(button(page, "Backfill"), hold=True).confirm()
    wait_for("the hold", lambda: holds_downstream(rest))
    Dialog(button(page, "Release readers")).confirm()
    wait_for("the release", lambda: not holds_downstream(rest))


def test_an_environment_has_its_own_graph(console, rest):
    files = {name: text.replace("sum(cents) as cents from app", "max(cents) as cents from app") for name, text in project().items()}
    rest.post("/v1/derived/apply", {"files": files, "environment": "dev"})
    try:
        console.open("derived?view=list&order=name")
        console.page.get_by_label("Environment").select_option("dev")
        expect(names(console).filter(has_text="totals")).to_have_text(["app__dev.totals"])
    finally:
        console.page.goto("about:blank")
        rest.call("DELETE", "/v1/environments/dev")
