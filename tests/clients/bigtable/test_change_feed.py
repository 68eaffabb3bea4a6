"""The REST change feed of raw and derived tables."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from admin_support import Instance
from change_support import FeedReplica, run_procedure
from harness.rest import RestError, wait_for
from support.servers import Stele


def create(server: Stele, name: str, rows: int = 0) -> str:
    table = f"feed.{name}"
    server.rest.post("/v1/tables", {"name": table, "key": [{"id": "int64"}], "columns": {"n": "int64"}})
    server.rest.ingest(table, [{"id": number, "n": 0} for number in range(rows)])
    return table


def test_a_snapshot_is_of_one_version_and_later_passes_have_net_changes(stele: Stele) -> None:
    table, rest = create(stele, "net", 2500), stele.rest
    feed = FeedReplica(rest, table, limit=1100)
    first = feed.read_page()
    assert (len(first["changes"]), first["snapshot"], first["consistent"]) == (1100, True, False)
    rest.ingest(table, [{"id": 1, "n": 0}, {"id": 2000, "n": 1}, {"id": 2000, "n": 2}, {"id": 9000, "n": 1}])
    rest.call("DELETE", f"/v1/tables/{table}/rows?from=2499&to=9999")
    assert feed.finish_pass() == [("upsert", {"id": number, "n": 0}) for number in range(1100, 2500)]
    assert feed.finish_pass() == [("upsert", {"id": 2000, "n": 2}), ("delete", {"id": 2499})]
    assert feed.finish_pass() == []
    rest.call("DELETE", f"/v1/tables/{table}/rows?from=0&to=9999")
    assert len(feed.finish_pass()) == 2499 and not feed.rows


def test_a_request_waits_for_a_change_and_its_page_can_be_repeated(stele: Stele) -> None:
    table, rest = create(stele, "waits", 1), stele.rest
    path = f"/v1/tables/{table}/feed"
    start = rest.get(f"{path}?cursor=now")
    assert start["changes"] == []
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(rest.get, f"{path}?cursor={start['cursor']}&wait=15")
        rest.ingest(table, [{"id": 0, "n": 1}])
        page = waiting.result()
    rest.ingest(table, [{"id": 0, "n": 0}])
    assert [change["row"] for change in page["changes"]] == [{"id": 0, "n": 1}]
    assert rest.get(f"{path}?cursor={page['retry_cursor']}") == page


def test_a_derived_table_gives_the_difference_between_published_versions(stele: Stele) -> None:
    table, rest = create(stele, "input", 3), stele.rest
    rest.ingest(table, [{"id": 1, "n": 1}, {"id": 2, "n": 2}])
    model = f"name: feed.counts\nstrategy: replace\nkey: {{unique: [n]}}\nsql: select n, count(*) as total from {table} group by n"
    stele.apply({"derived/feed_counts.yaml": model})
    wait_for("the first version", lambda: len(rest.sql("select * from feed.counts")) == 3)
    feed = FeedReplica(rest, "feed.counts")
    first = feed.read_page()
    assert list(feed.rows.values()) == [{"n": n, "total": 1} for n in range(3)]
    rest.ingest(table, [{"id": 2, "n": 1}])
    assert wait_for("the next version", feed.finish_pass) == [("upsert", {"n": 1, "total": 2}), ("delete", {"n": 2})]
    assert feed.read_page()["version"] > first["version"]


def test_masks_and_row_policies_apply_to_both_images(secured: Stele) -> None:
    source = "{name: feed.cards, key: [id: string], columns: {region: string, card: {type: string, tags: [payment]}}}"
    policy = """
roles: {follower: {grants: [{on: feed.cards, rights: [read]}], masks: {payment: {partial: {last: 2}}}}}
row_policies: {feed.cards: {follower: "region = 'eu'"}}
"""
    secured.apply({"sources/feed_cards.yaml": source, "access/feed.yaml": policy})
    admin, fay = secured.rest, secured.rest_as(secured.token("fay", "follower"))

    def write(card: str, **regions: str) -> None:
        admin.ingest("feed.cards", [{"id": key, "region": region, "card": card} for key, region in regions.items()])

    write("11111142", stays="eu", leaves="eu", enters="us", hidden="us", deleted="us")
    feed = FeedReplica(fay, "feed.cards", limit=1, consumer="copy")
    assert [row for _, row in feed.finish_pass()] == fay.get("/v1/tables/feed.cards/rows")["rows"]
    write("22222242", stays="eu", leaves="us", enters="eu", hidden="us")
    admin.call("DELETE", "/v1/tables/feed.cards/rows?id=deleted")
    assert feed.finish_pass() == [("upsert", fay.get("/v1/tables/feed.cards/row?id=enters")), ("delete", {"id": "leaves"})]
    unrestricted = admin.get(f"{feed.path}?consumer=other")["cursor"]
    assert fay.get(f"{feed.path}/consumers")["consumers"] == ["copy@fay"]
    with pytest.raises(RestError, match="404"):
        fay.call("DELETE", f"{feed.path}/consumers/{admin.get(f'{feed.path}/consumers')['consumers'][1]}")
    with pytest.raises(RestError, match="410"):
        fay.get(f"{feed.path}?cursor={unrestricted}")
    with pytest.raises(RestError, match="403"):
        fay.get("/v1/tables/crm.users/feed")
    secured.apply({"access/feed.yaml": policy.replace("'eu'", "'us'")})
    with pytest.raises(RestError, match="policy has changed"):
        feed.read_page()


def test_bad_parameters_and_outdated_cursors_are_refused(stele: Stele) -> None:
    instance = Instance(stele)
    instance.create("t", "f", "g")
    path = f"/v1/tables/{instance.dataset}.t/feed"
    cursor = stele.rest.get(f"{path}?consumer=a")["cursor"]
    for query in ("limit=0", "limit=x", "wait=99", "consumer=a/b", "since=1", "cursor=", f"cursor={cursor[:-4]}"):
        with pytest.raises(RestError, match="returned 400"):
            stele.rest.get(f"{path}?{query}")
    stele.rest.call("DELETE", f"{path}/consumers/a")
    assert stele.rest.get(f"{path}/consumers") == {"consumers": []}
    instance.modify("t", {"id": "g", "drop": True})
    with pytest.raises(RestError, match="family was dropped"):
        stele.rest.get(f"{path}?cursor={cursor}")
    instance.admin.delete_table(name=instance.path("t"))
    instance.create("t", "f", "g")
    with pytest.raises(RestError, match="replaced"):
        stele.rest.get(f"{path}?cursor={cursor}")


@pytest.mark.long
def test_only_a_named_consumer_outlasts_the_snapshot_retention(stele: Stele) -> None:
    tables, rest = [create(stele, "held", 1), create(stele, "unheld", 1)], stele.rest
    held, unheld = (FeedReplica(rest, tables[0], consumer="slow"), FeedReplica(rest, tables[1]))
    assert held.finish_pass() == unheld.finish_pass()

    def has_expired() -> bool:
        for table in tables:
            rest.ingest(table, [{"id": 0, "n": 1}])
            run_procedure(rest, "compact", table=table)
        try:
            rest.post(unheld.path, unheld.request)
        except RestError as error:
            return "no longer retained" in str(error)
        time.sleep(10)
        return False

    wait_for("the anonymous cursor to expire", has_expired, 420)
    assert has_expired()
    assert held.finish_pass() == [("upsert", {"id": 0, "n": 1})]
