"""The pages for recovery: one server, backups, dropped tables, history, past queries, and the advice of the overview."""

import os
import re
from datetime import datetime

import pytest
from harness import processes
from harness.data import create_table
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import Dialog, button, run_command

TABLE = "raw.kept"


@pytest.fixture
def up(binary, tmp_path):
    with processes.up(binary, tmp_path) as process:
        create_table(process.rest, TABLE, history="1h")
        process.rest.ingest(TABLE, [{"user_id": 1, "n": 0, "v": "first"}])
        yield process


def stat(console, label):
    return console.page.locator(".stat").filter(has=console.page.get_by_text(label, exact=True)).locator("strong")


def test_each_process_has_a_page_with_its_resources(cluster, console):
    for card, process in [("Tablet servers", cluster.servers[0]), ("Masters", cluster.follower()), ("Gateways", cluster.gateway)]:
        console.open("servers")
        console.row(card, process.address).get_by_role("link").click()
        expect(console.card("Details")).to_contain_text(process.address)
        expect(stat(console, "CPU")).to_have_text(re.compile(r"^[\d.]+%$"))
        expect(stat(console, "Memory")).to_have_text(re.compile(r"^[\d.]+ [MG]iB$"))
        expect(stat(console, "Uptime")).to_have_text(re.compile(r"^[\d.]+ (s|min)$"))
        expect(stat(console, "Disk")).to_have_count(0 if process is cluster.gateway else 1)
    console.open("servers/999")
    expect(console.page.locator(".empty")).to_contain_text("There is no such server")


def test_slow_and_recent_queries_show_without_their_values(console, rest):
    rest.sql("select 'private' as quick")
    rows = 100_000
    while not rest.get("/v1/admin/query-history")["slow"]:
        rest.sql(f"select max(md5(n::text)) as lengthy from generate_series(1, {rows}) as t(n)")
        wait_for("its report", lambda: "lengthy" in rest.get("/v1/admin/query-history")["recent"][0]["sql"])
        rows *= 2
    console.open("data?tab=queries")
    expect(console.card("Recent queries")).to_contain_text("select ? as quick")
    expect(console.card("Slow queries").locator("tbody tr").first).to_be_visible()
    expect(console.card("Slow queries")).not_to_contain_text("quick")


def test_advice_has_no_backticks_and_runs_its_action(cluster, console, rest):
    server = rest.get("/v1/admin/servers")["servers"][0]["id"]
    rest.call("PUT", f"/v1/admin/servers/{server}/drain")
    console.open("")
    health = console.card("Health")
    expect(health.locator("code", has_text=f"stele admin undrain {server}")).to_be_visible()
    expect(button(health, "Retry").first).to_be_visible()
    assert "`" not in health.inner_text()
    Dialog(button(health, "Undrain")).confirm()
    expect(button(health, "Undrain")).to_have_count(0)
    assert not any(listed["draining"] for listed in rest.get("/v1/admin/servers")["servers"])


def test_a_scrub_shows_damage_on_the_table_and_the_overview(up, visit, tmp_path):
    console, tablet = visit(up), up.rest.tablets(TABLE)[0]["id"]
    up.rest.ended(up.rest.post("/v1/admin/procedures", {"procedure": "flush", "table": TABLE})["id"])
    (sstable,) = (tmp_path / f"data/bucket/tablets/{tablet}/sst").iterdir()
    os.rename(sstable, tmp_path / "copy")
    console.open(f"tables/{TABLE}")
    assert "is missing" in up.rest.ended(Dialog(button(console.page, "Scrub")).confirm())["error"]
    expect(console.card("Tablets")).to_contain_text("damaged")
    console.open("")
    expect(console.card("Health")).to_contain_text(sstable.name)
    os.rename(tmp_path / "copy", sstable)
    Dialog(button(console.card("Health"), "Scrub")).confirm()
    expect(console.card("Health")).not_to_contain_text("damaged")


def test_a_table_is_restored_to_a_time_and_undropped(binary, up, visit):
    console, rest = visit(up), up.rest
    moment = datetime.now().astimezone().isoformat()
    rest.ingest(TABLE, [{"user_id": 1, "n": 0, "v": "second"}])
    console.open(f"tables/{TABLE}")
    expect(console.card("History")).to_contain_text("Readable from")
    assert rest.ended(Dialog(button(console.card("History"), "Restore to a time"), at=moment, name="raw.then").confirm())["step"] == "done"
    assert rest.sql("select v from raw.then") == [["first"]]

    console.open("backups")
    for table in (TABLE, "raw.then"):
        rest.call("DELETE", f"/v1/tables/{table}")
    dialog = Dialog(button(console.row("Dropped tables", "raw.then"), "Purge"))
    run_command(binary, dialog.command())
    dialog.close()
    Dialog(button(console.row("Dropped tables", TABLE), "Undrop"), **{"as": "raw.back"}).confirm()
    expect(console.card("Dropped tables")).to_contain_text("No dropped tables")
    assert rest.sql("select v from raw.back") == [["second"]]


def test_backups_show_their_age_and_their_commands_work(binary, up, visit, tmp_path):
    console, rest, location = visit(up), up.rest, f"file://{tmp_path}/repository"

    def run_shown(opener, **fields):
        dialog = Dialog(opener, **fields)
        run_command(binary, dialog.command())
        dialog.close()

    console.open("backups")
    expect(console.card("Cluster backups")).to_contain_text("No backups")
    assert rest.ended(Dialog(button(console.page, "Back up now"), location=location).confirm())["step"] == "done"
    (backup,) = rest.get("/v1/admin/backups")["backups"]
    row = console.row("Cluster backups", str(backup["id"]))
    expect(row).to_contain_text(backup["restorable"][-1]["to"][:19].replace("T", " "))
    expect(stat(console, "Last good backup")).to_have_text(re.compile(r"just now|s ago"))
    assert rest.ended(Dialog(button(row, "Verify")).confirm())["step"] == "done"
    expect(row).to_contain_text("verified")
    run_shown(button(row, "Verify"))
    assert rest.ended(Dialog(button(console.page, "Restore a table"), table=TABLE, name="raw.restored").confirm())["step"] == "done"
    run_shown(button(console.page, "Restore a table"), table=TABLE, name="raw.by_command")
    assert rest.sql("select v from raw.restored union all select v from raw.by_command") == [["first"]] * 2
    run_shown(button(console.page, "Back up now"), location=location)
    run_shown(button(row, "Delete"))
    expect(row).to_have_count(0)

    Dialog(button(console.page, "Add schedule"), location=location, every="12h").confirm()
    expect(console.card("Schedule")).to_contain_text("12 h")
    run_shown(button(console.card("Schedule"), "Change"), every="6h")
    expect(console.card("Schedule")).to_contain_text("6 h")
    run_shown(button(console.card("Schedule"), "Remove"))
    expect(console.card("Schedule")).to_contain_text("No backups are scheduled")
