"""The stream of `stele demo`, and its rates and lag in the console."""

import re

from harness.processes import Process
from harness.rest import wait_for
from playwright.sync_api import expect

READY = r"console\s+http://([^/\s]+)/console/"


def test_the_demo_streams_through_its_views_and_outlives_its_stream(binary, tmp_path, visit):
    command = [binary, "demo", "--count=200", "--pg-listen=off", f"--dir={tmp_path}/data"]
    with Process(command, tmp_path / "demo.log", READY, seconds=180) as demo:
        rest, console = demo.rest, visit(demo)
        first = wait_for("a leaderboard", lambda: sorted(rest.sql("select * from live.leaderboard")))
        wait_for("its next version", lambda: sorted(rest.sql("select * from live.leaderboard")) != first)
        console.open(demo.announced(r"rates and lag: \S+#/(\S+)"))
        cells = console.page.locator(".dag-list tr", has_text="live.last_5_minutes").locator("td")
        expect(cells.nth(2)).to_have_text(re.compile(r"none|\d"))
        expect(cells.nth(3)).to_have_text(re.compile(r"[1-9].*/s"), timeout=60_000)
        console.page.goto("about:blank")

        rest.post("/v1/sql", {"query": "drop table live.scores cascade", "write": True})
        demo.announced("(the stream has stopped)")
        assert rest.sql("select 1 from game.players limit 1")
        assert demo.stop() == 0
