"""The actions on servers, tablets and backups. Each runs through its button, and through the command that its dialog shows."""

import re

import pytest
from harness.data import BIG
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import MARKUP, Dialog, button, expect_text_only, link, run_command


@pytest.fixture(params=["button", pytest.param("command", marks=pytest.mark.long)])
def act(request, binary, rest):
    """Performs an action, and waits until its procedure is done."""

    def perform(opener, **fields):
        dialog = Dialog(opener, reason="it's a test", **fields)
        if request.param == "command":
            command = dialog.command()
            dialog.close()
            run_command(binary, command)
        elif procedure := dialog.confirm():
            ended = rest.ended(procedure)
            assert ended["step"] == "done", ended

    return perform


def tablet_button(console, rest, table, position, name):
    """Loads the table's page, and returns a button of one tablet."""
    rest.wait_for_tablets()
    console.open(f"tables/{table}")
    return button(console.page.locator(f"tr:has(#tablet-{rest.tablets(table)[position]['id']})"), name)


def wait_for_starts(rest, table, expected):
    wait_for(f"tablets from {expected}", lambda: [t["start_key"]["values"] for t in rest.tablets(table)[1:]] == expected)


def wait_for_runs(rest, table, expected):
    wait_for(f"{expected} sorted runs", lambda: [t["storage"] and t["storage"]["sorted_runs"] for t in rest.tablets(table)] == expected)


def wait_for_rows(rest, table):
    wait_for(f"the rows of {table}", lambda: rest.sql(f"select count(*) from {table}") == [[4]])


def listed(rest, kind, table):
    return [entry for entry in rest.get("/v1/admin/snapshots")[kind] if entry["table"] == table]


def test_split_merge_and_move(console, rest, table, act):
    act(tablet_button(console, rest, table, 1, "Split"), at=f"[{BIG}]")
    wait_for_starts(rest, table, [[100], [BIG]])
    act(tablet_button(console, rest, table, 0, "Merge"))
    wait_for_starts(rest, table, [[BIG]])
    move = tablet_button(console, rest, table, 0, "Move")
    target = next(server["id"] for server in rest.get("/v1/admin/servers")["servers"] if server["id"] != rest.tablets(table)[0]["server"])
    act(move, to=target)
    wait_for("the move", lambda: rest.tablets(table)[0]["server"] == target)
    wait_for_rows(rest, table)


@pytest.mark.long
def test_flush_and_compact(console, rest, table, act):
    header = console.page.locator(".page-header")
    act(tablet_button(console, rest, table, 0, "Flush"))
    wait_for_runs(rest, table, [1, 0])
    act(button(header, "Flush"))
    rest.ingest(table, ({"user_id": user, "n": 0, "v": "y"} for user in (1, 50, 100, 150)))
    act(button(header, "Flush"))
    wait_for_runs(rest, table, [2, 2])
    act(tablet_button(console, rest, table, 1, "Compact"))
    wait_for_runs(rest, table, [2, 1])
    act(button(header, "Compact"))
    wait_for_runs(rest, table, [1, 1])


@pytest.mark.short
def test_protect_and_unprotect(console, rest, table, act):
    for name, expected in [("Protect", True), ("Unprotect", False)]:
        console.open(f"tables/{table}")
        act(button(console.page, name))
        assert rest.get(f"/v1/tables/{table}")["protected"] == expected


def test_snapshot_clone_back_up_restore_and_drop(console, rest, table, act, tmp_path):
    header, location = console.page.locator(".page-header"), (tmp_path / "backup").as_uri()
    console.open(f"tables/{table}")
    act(button(header, "Snapshot"), name="first", expires="7d")
    assert [(snapshot["name"], bool(snapshot["expires_at"])) for snapshot in listed(rest, "snapshots", table)] == [("first", True)]
    console.open("procedures")
    snapshot = console.row("Snapshots", table)
    act(button(snapshot, "Clone"), name=f"{table}_clone")
    wait_for_rows(rest, f"{table}_clone")
    act(button(snapshot, "Back up"), location=location)
    act(button(header, "Restore"), location=location, name=f"{table}_restored")
    wait_for_rows(rest, f"{table}_restored")
    act(button(snapshot, "Drop"))
    wait_for("the drop", lambda: not listed(rest, "snapshots", table))


@pytest.mark.long
def test_snapshot_clone_and_back_up_a_table_by_name(console, rest, table, act, tmp_path):
    header = console.page.locator(".page-header")
    console.open("procedures")
    act(button(header, "Take snapshot"), table=table)
    assert len(listed(rest, "snapshots", table)) == 1
    act(button(header, "Clone"), table=table, name=f"{table}_clone")
    wait_for_rows(rest, f"{table}_clone")
    act(button(header, "Back up"), table=table, location=tmp_path.as_uri())
    assert any(tmp_path.iterdir())


def test_add_change_and_remove_a_schedule(console, rest, table, act):
    def schedules():
        return [(schedule["every_seconds"], schedule["keep"]) for schedule in listed(rest, "schedules", table)]

    console.open("procedures")
    act(button(console.page, "Add schedule"), table=table, every="2h", keep=3)
    assert schedules() == [(7200, 3)]
    console.open("procedures")
    act(button(console.row("Schedules", table), "Change"), keep=5)
    assert schedules() == [(7200, 5)]
    act(button(console.row("Schedules", table), "Remove"))
    assert schedules() == []


def test_drain_and_undrain_through_a_master(cluster, visit, rest, act):
    console, address = visit(cluster.follower()), cluster.servers[1].address

    def server():
        return next(server for server in rest.get("/v1/admin/servers")["servers"] if server["address"] == address)

    console.open("servers")
    act(button(console.row("Tablet servers", address), "Drain"))
    wait_for("the drain", lambda: server()["draining"] and server()["tablets"] == 0)
    console.open("servers")
    expect(console.row("Tablet servers", address)).to_contain_text("drained")
    act(button(console.row("Tablet servers", address), "Undrain"))
    assert not server()["draining"]
    rest.wait_for_tablets()


def test_an_accepted_action_links_to_its_procedure_and_is_logged_with_its_author(cluster, visit, table):
    console = visit(cluster.leader())
    console.open(f"tables/{table}")
    procedure = Dialog(button(console.page.locator(".page-header"), "Flush"), reason=MARKUP, user=f"Zoë {MARKUP}").confirm()
    link(console.page.locator(".toast"), f"procedure {procedure}").click()
    expect(console.card("Procedures").locator("tbody tr")).to_have_text([re.compile(f"flush table {table}.*done")])

    wait_for("the record", lambda: cluster.rest.get(f"/v1/changes?table={table}&kind=flush")["changes"])
    console.open(f"changes?table={table}")
    cells = console.row("Change log", "flush").locator("td")
    expect(cells.nth(1)).to_have_text(f"Zoë {MARKUP}")
    expect_text_only(console, cells.nth(4))
    console.page.get_by_label("User").fill("nobody")
    expect(console.card("Change log")).to_contain_text("No change matches")


def test_a_refused_action_shows_the_refusal_and_starts_nothing(console, rest, table):
    for status in (400, 404):
        console.tolerate(status, "/v1/admin/procedures")
    before = rest.tablets(table)[0]["id"]
    for at, word in [("[1", "not a JSON array"), ('["text"]', "user_id")]:
        dialog = Dialog(tablet_button(console, rest, table, 0, "Split"), at=at)
        assert word in dialog.submit()
    console.open("procedures")
    dialog = Dialog(button(console.page.locator(".page-header"), "Clone"), table=MARKUP, name="raw.never")
    assert dialog.submit()
    expect_text_only(console, dialog.element.get_by_role("alert"))
    expect(console.page.locator(".toast")).to_have_count(0)
    assert rest.tablets(table)[0]["id"] == before


def test_a_64_bit_key_is_split_at_shown_and_followed_exactly(console, rest, table):
    rest.ingest(table, ({"user_id": user, "n": 0, "v": f"row of {user}"} for user in (BIG - 1, BIG, BIG + 1)))
    dialog = Dialog(tablet_button(console, rest, table, 1, "Split"), at=f"[{BIG}]")
    assert f"--at '[{BIG}]'" in dialog.command()
    dialog.confirm()
    link(console.card("Tablets"), f"user_id={BIG}").click()
    expect(console.card("Rows").locator("tbody td")).to_have_text([str(BIG), "0", f"row of {BIG}"])
