"""What every page must do: load on gateways and masters, fit, follow the theme, and work by link and by keyboard."""

import re

import pytest
from harness.data import create_table
from playwright.sync_api import expect
from scenario import MARKUP, MASTER_VIEWS, VIEWS, button, expect_text_only, link

OVERFLOW = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
COLOURS = "[getComputedStyle(document.body).backgroundColor, getComputedStyle(document.querySelector('h1')).color]"
MAX_TAB_STOPS = 80


def is_dark(page):
    background, text = (sum(map(int, re.findall(r"\d+", colour)[:3])) for colour in page.evaluate(COLOURS))
    assert abs(background - text) > 450
    return background < text


def tab_to(page, target):
    for _ in range(MAX_TAB_STOPS):
        page.keyboard.press("Tab")
        if target.evaluate("element => element === document.activeElement"):
            return
    pytest.fail(f"Tab does not reach {target}")


@pytest.mark.parametrize("role", ["gateway", *(pytest.param(role, marks=pytest.mark.long) for role in ("leader", "follower"))])
def test_every_page_shows_at_1024_px_in_light_and_dark(cluster, visit, role):
    console = visit(cluster.gateway if role == "gateway" else getattr(cluster, role)(), width=1024)
    for view in VIEWS if role == "gateway" else MASTER_VIEWS:
        console.show(view)
        assert console.page.evaluate(OVERFLOW) <= 0, view.name
        assert console.page.locator("main img").count() == 0, view.name
        assert not re.search(r"\bundefined\b|\bNaN\b|\[object |`stele ", console.page.locator("main").inner_text()), view.name
        for scheme in ("dark", "light"):
            console.page.emulate_media(color_scheme=scheme)
            assert is_dark(console.page) == (scheme == "dark"), view.name


def test_the_root_leads_to_the_console_with_its_security_policy(cluster, visit):
    for process, role in [(cluster.gateway, "gateway"), (cluster.leader(), "master")]:
        console = visit(process)
        for path in ("/", "/console"):
            response = console.page.goto(console.base + path)
            assert console.page.url == f"{console.base}/console/"
            assert "default-src 'none'" in response.headers["content-security-policy"]
            expect(console.page.get_by_text(f"Served by a {role}")).to_be_visible()


def test_the_policy_blocks_markup_and_the_harness_notices(console):
    console.open("")
    console.page.evaluate("try { document.body.innerHTML = '<p>' } catch {}")
    console.shown("main h1")
    assert any("Trusted" in problem or "trusted" in problem for problem in console.problems)
    console.problems.clear()


@pytest.mark.long
def test_the_chosen_theme_overrides_the_system_and_is_kept(console):
    console.open("")
    console.page.get_by_label("Theme").select_option("dark")
    assert is_dark(console.page)
    console.open("servers")
    assert is_dark(console.page)


def test_the_overview_names_a_failed_table_and_draws_the_load(console):
    console.open("")
    expect(console.page.locator(".stat", has_text="Masters").locator("strong")).to_have_text("3")
    expect(console.card("Rows per second").locator("path.line").first).to_have_attribute("d", re.compile(r"^M\d"))
    console.card("Health").get_by_role("link", name="app.failing").click()
    expect(console.page.locator("h1")).to_have_text("app.failing")


def test_the_servers_page_lists_every_process(cluster, console):
    console.open("servers")
    expect(console.row("Masters", cluster.leader().address)).to_contain_text("leader")
    expect(console.row("Masters", cluster.follower().address)).to_contain_text("follower")
    for server in cluster.servers:
        expect(console.row("Tablet servers", server.address)).to_contain_text(re.compile(r"live.*\d (B|KiB|MiB)/s"))
    expect(console.row("Gateways", cluster.gateway.address)).to_contain_text("runs derived tables")


def test_a_table_shows_its_schema_and_markup_stays_text(console):
    console.open("tables?search=raw.events")
    expect_text_only(console, console.card("Tables"))
    link(console.page, "raw.events").click()
    expect(console.card("Families")).to_contain_text("beyond the newest 3 versions")
    for part in (console.page.locator(".page-header"), console.card("Columns"), console.card("Tablets")):
        expect_text_only(console, part)
    link(console.card("Tablets"), f"user_id={MARKUP}").click()
    expect(console.page.locator("[name='key.user_id']")).to_have_value(MARKUP)
    expect(console.card("Rows").locator("tbody tr")).to_have_count(3)
    expect_text_only(console, console.card("Rows"))


def test_a_page_updates_by_itself_and_keeps_the_focus(console, rest):
    console.open("tables")
    search = console.page.get_by_label("Search tables")
    search.fill("raw.appears")
    expect(console.card("Tables")).to_contain_text("No table matches")
    create_table(rest, "raw.appears")
    expect(link(console.page, "raw.appears")).to_be_visible()
    expect(search).to_be_focused()


@pytest.mark.long
def test_links_carry_the_state_and_the_back_button_restores_it(console):
    page = console.page
    console.open("tables?kind=derived&search=app.t")
    expect(page.locator("tbody tr")).to_have_count(1)
    link(page, "app.totals").click()
    link(page, "Definition").click()
    expect(page).to_have_url(re.compile("#/derived/app.totals$"))
    page.go_back()
    expect(console.card("Tablets")).to_be_visible()
    page.go_back()
    expect(page.get_by_label("Search tables")).to_have_value("app.t")
    expect(link(page, "Derived")).to_have_attribute("aria-current", "true")
    page.go_forward()
    expect(page).to_have_title("app.totals · Tables · Stele")


@pytest.mark.long
def test_unknown_pages_and_tables_say_so(console):
    console.tolerate(404, "raw.none")
    console.open("nowhere", ".empty")
    expect(link(console.page, "Go to the overview")).to_be_visible()
    console.open("tables/raw.none", ".empty")
    expect(console.page.locator(".empty")).to_contain_text("There is no such table")
    console.open("derived/raw.none", "[role=alert]")


@pytest.mark.long
def test_a_master_refers_to_gateways_for_data(cluster, visit):
    console = visit(cluster.leader())
    for tab in ("sql", "rows"):
        console.open(f"data?tab={tab}")
        expect(console.card("Data")).to_contain_text("This view needs a gateway")


@pytest.mark.long
def test_an_action_needs_only_the_keyboard(console, rest, table):
    page = console.page
    console.open("")
    tab_to(page, link(page.get_by_role("navigation", name="Sections"), "Tables"))
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_be_focused()
    tab_to(page, page.get_by_label("Search tables"))
    page.keyboard.type(table)
    expect(page.locator("tbody tr")).to_have_count(1)
    tab_to(page, link(page, table))
    page.keyboard.press("Enter")
    tab_to(page, button(page, "Protect"))
    page.keyboard.press("Enter")
    page.keyboard.press("Escape")
    expect(button(page, "Protect")).to_be_focused()
    assert not rest.get(f"/v1/tables/{table}")["protected"]
    page.keyboard.press("Space")
    page.keyboard.type("by keyboard\n")
    expect(button(page, "Unprotect")).to_be_focused()
    assert rest.get(f"/v1/tables/{table}")["protected"]

    # Enter alone never confirms a destructive action.
    page.keyboard.press("Enter")
    expect(button(page, "Close")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert rest.get(f"/v1/tables/{table}")["protected"]
