"""The hidden state of a derived table holds groups that `HAVING` filters out. No read or listing may show them."""

import json
import os
import sys
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import derived
from incremental.mirror import server

SECRET = "Zq7xK2mW"
SOURCE = {"name": "raw.visits", "key": [{"id": "int64"}], "columns": {"who": "string"}}
BUSY = {"name": "app.busy", "refresh": "incremental", "sql": "select who, count(*) as n from raw.visits group by 1 having count(*) > 1"}


@pytest.mark.skipif("STELE" not in os.environ, reason="needs the path of a stele binary in STELE")
def test_no_read_or_listing_shows_a_hidden_group():
    with server(Path(os.environ["STELE"]).resolve()) as rest:
        derived.apply(rest, [], [SOURCE])
        rest.ingest("raw.visits", [{"id": n, "who": f"{SECRET}{n}"} for n in range(12_000)])
        derived.apply(rest, [BUSY], [SOURCE])
        derived.settle(rest)
        rest.ended(rest.post("/v1/admin/procedures", {"procedure": "flush", "table": "app.busy"})["id"])
        for _ in range(2):
            largest = max(rest.tablets("app.busy"), key=lambda tablet: tablet["bytes"])
            rest.ended(rest.post("/v1/admin/procedures", {"procedure": "split", "tablet": largest["id"]})["id"])
            rest.wait_for_tablets()
        rest.ingest("raw.visits", [{"id": -n, "who": "ann"} for n in (1, 2)])
        assert derived.path_of(derived.settle(rest)["app.busy"]["last_run"]) == derived.DELTA

        pages = [rest.get("/v1/admin/tablets?table=app.busy&limit=1")]
        while pages[-1].get("next") and len(pages) < 9:
            pages.append(rest.get(f"/v1/admin/tablets?table=app.busy&limit=1&after={pages[-1]['next']}"))
        tablets = [tablet for page in pages for tablet in page["tablets"]]
        assert [tablet["start"][:4] for tablet in tablets] == ["", "0073", "0073"]
        assert len({tablet["id"] for tablet in tablets}) == 3

        assert rest.sql("select * from app.busy") == [["ann", 2]]
        paths = ["tables/app.busy/rows", "tables/app.busy/feed", "cluster", "admin/heatmap", "admin/hot-keys", "admin/procedures", "changes"]
        answers = json.dumps(pages) + "".join(rest.text("GET", f"/v1/{path}") for path in paths)
        assert '"ann"' in answers
        assert SECRET not in answers
        assert SECRET.encode().hex() not in answers
