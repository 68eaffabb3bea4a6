"""The console while processes are paused or dead. These tests run last, and each one restarts what it has killed."""

import re
import signal
from datetime import datetime

import pytest
from harness.data import BIG
from harness.processes import wait_for_leader
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import HOT, MASTER_VIEWS, VIEWS, Dialog, button, link

LAST_SEEN = re.compile(r"last seen [\d.]+ (s|min) ago")
# Followers have copied a column of the history once it is this old.
COPIED_SECONDS = 25


@pytest.fixture(autouse=True)
def recovery(cluster):
    """It is set up before `visit`, so the tabs are closed when it restarts processes."""
    yield
    cluster.recover()


def owner(cluster, tablet):
    address = next(server["address"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["id"] == tablet["server"])
    return next(server for server in cluster.servers if server.address == address)


@pytest.mark.long
def test_a_paused_tablet_server_shows_its_age_and_the_others_stay_current(cluster, console):
    paused, other = cluster.servers
    console.open("servers")
    paused.signal(signal.SIGSTOP)
    try:
        row = console.row("Tablet servers", paused.address)
        expect(row).to_contain_text(LAST_SEEN)
        expect(row).to_have_class("stale")
        expect(console.row("Tablet servers", other.address)).to_contain_text("live")
        expect(console.page.locator(".stale-banner")).to_have_count(0)
        console.open("")
        expect(console.card("Health")).to_contain_text(paused.address)
    finally:
        paused.kill()


@pytest.mark.long
def test_every_page_shows_while_a_tablet_splits_and_its_server_dies(cluster, console, table):
    rest = cluster.rest
    for part in ("/v1/changes", "/runs", "/rows"):
        console.tolerate(503, part)
    tablet = rest.tablets(table)[0]
    killed = owner(cluster, tablet)
    rest.post("/v1/admin/procedures", {"procedure": "split", "tablet": tablet["id"], "at": [50]})
    killed.kill()
    for view in sorted(VIEWS, key=lambda view: view.reads_tables):
        console.open(view.route, "main h1" if view.reads_tables else view.content)
    console.open("servers")
    expect(console.row("Tablet servers", killed.address).filter(has_text="dead").first).to_contain_text(LAST_SEEN)
    console.open(f"tables/{table}")
    expect(console.card("Tablets").locator(".badge:not(.ok)")).to_have_count(0)
    link(console.page, "Rows").click()
    expect(console.card("Rows").locator("tbody tr")).to_have_count(4)
    assert [server.is_running() for server in cluster.servers].count(True) == 1


@pytest.mark.long
def test_without_tablet_servers_a_procedure_waits_and_is_cancelled(cluster, visit, table):
    console = visit(cluster.leader())
    for server in cluster.servers:
        server.kill()
    console.open(f"tables/{table}")
    procedure = Dialog(button(console.page.locator(".page-header"), "Compact")).confirm()
    link(console.page.locator(".toast"), f"procedure {procedure}").click()
    Dialog(button(console.card("Procedures"), "Cancel")).confirm()
    expect(console.card("Procedures").locator("tbody tr")).to_contain_text("cancelled")
    assert cluster.rest.ended(procedure)["error"] == "cancelled"
    console.open("")
    expect(console.card("Health")).to_contain_text("No tablet server is running")


def test_a_page_keeps_its_data_with_their_age_while_its_server_is_down(cluster, console):
    for status in (0, 502, 503):
        console.tolerate(status, "/v1/")
    console.open("servers")
    cluster.gateway.kill()
    banner = console.page.locator(".stale-banner")
    expect(banner).to_contain_text(re.compile(r"Stale data, \d+ s old"))
    expect(console.card("Masters").locator("tbody tr")).to_have_count(3)
    expect(banner).not_to_have_text(banner.text_content())
    cluster.gateway.start()
    expect(banner).to_have_count(0)


@pytest.mark.long
def test_a_master_works_without_gateways_and_cluster_pages_call_no_tablet_server(cluster, visit, table):
    def calls():
        return sum(server.rest.metric("stele_rpc_requests_total") for server in cluster.servers)

    master = cluster.follower()
    console = visit(master)
    cluster.gateway.kill()
    console.open("")
    expect(console.card("Health")).to_contain_text("No gateway reports")
    before = calls()
    for view in MASTER_VIEWS:
        if not view.reads_tables:
            console.show(view)
    assert calls() == before
    for view in MASTER_VIEWS:
        if view.reads_tables:
            console.show(view)
    assert calls() > before

    console.open("servers")
    expect(console.card("Gateways")).to_contain_text(LAST_SEEN)
    console.open(f"tables/{table}")
    assert master.rest.ended(Dialog(button(console.page.locator(".page-header"), "Snapshot")).confirm())["step"] == "done"


@pytest.mark.long
def test_the_heat_map_survives_a_leader_change(cluster, visit):
    def age_of_the_load():
        history = cluster.rest.get("/v1/admin/history?window=15m")
        busiest = max(history["points"], key=lambda point: point["writes"], default=None)
        times = [datetime.fromisoformat(at[:19]) for at in (busiest["at"] if busiest else history["to"], history["to"])]
        return (times[1] - times[0]).total_seconds()

    wait_for("the followers' copies", lambda: age_of_the_load() > COPIED_SECONDS)
    leader, follower = cluster.leader(), cluster.follower()
    console = visit(follower)
    console.tolerate(503, "/v1/admin/")
    console.open("servers")
    leader.kill()
    expect(console.row("Masters", leader.address)).to_contain_text("silent")
    expect(console.row("Masters", "leader")).to_contain_text(cluster.leader().address)
    wait_for_leader(follower)
    # The load was sent at the start of the suite, which can take over 15 minutes.
    console.open(f"heatmap?table={HOT}&window=1h")
    expect(console.page.locator(".heat .hottest")).to_have_text(f"user_id={BIG}")
    expect(console.card("Hottest keys").locator("tbody td").first).to_have_text(f"user_id={BIG}")


def test_a_master_is_removed(cluster, console):
    removed = cluster.follower()
    console.open("servers")
    dialog = Dialog(button(console.row("Masters", removed.address), "Remove"))
    assert "admin remove-master" in dialog.command()
    dialog.confirm()
    cluster.masters.remove(removed)
    removed.kill()
    expect(console.card("Masters").locator("tbody tr")).to_have_count(2)
    assert removed.address not in [master["address"] for master in cluster.rest.get("/v1/admin/masters")["masters"]]
