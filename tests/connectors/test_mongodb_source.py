"""The MongoDB source, against one replica set: types, snapshots, changes and transactions."""

import json
import math
import uuid
from contextlib import suppress
from datetime import UTC, datetime
from http.client import HTTPException

import bson
import pytest
from bson import json_util
from bson.raw_bson import RawBSONDocument
from harness.rest import RestError
from kit import mongodb_server
from kit.mongodb_sources import TABLE, assert_equal, capture, paused
from kit.sources import Connector, apply, deploy, pod, secret
from kit.workload import repeating, run_with_kills

pytestmark = pytest.mark.long

OID, UUID, TIME = bson.ObjectId(b"twelve bytes"), uuid.UUID(int=7), datetime(2026, 1, 2, 3, 4, 5, 6000, UTC)
JSON_KEY = {"key": [{"id": "string"}], "columns": {"id": {"from": "_id_json"}, "v": "int64"}}
EXTREMES = {
    "integers": [-(2**31), -(2**63), 2**63 - 1],
    "doubles": [1.0, -0.0, 5e-324, 1.7976931348623157e308, math.nan, math.inf, -math.inf],
    "decimals": [bson.Decimal128(text) for text in ["1.10", "NaN", "-Infinity", "9." + "9" * 33 + "E+6144", "1E-6176"]],
    "dates": [bson.DatetimeMS(millis) for millis in [-(2**63), -1, 0, 1001, 2**63 - 1]],
    "binaries": [b"", b"\0\xff", bson.Binary(b"x", 0x80), bson.Binary.from_uuid(UUID)],
    "others": [OID, None, True, '\0"\\\n😀', {}, [[]], {"a.b": 1, "": 2}, bson.MinKey(), bson.MaxKey(), bson.Timestamp(2**32 - 1, 1)],
    "code": [bson.Regex('a"+', "im"), bson.Code("f()"), bson.Code("f(x)", {"x": math.inf})],
}


@pytest.fixture(scope="module")
def mongod():
    with mongodb_server.started("--setParameter=enableTestCommands=1") as server:
        yield server


@pytest.fixture
def db(mongod):
    mongod.start()
    return mongod.create_database()


def test_discovery_infers_keys_and_typed_columns(stele, db, tmp_path):
    order = {"_id": OID, "at": TIME, "ship": {"city": "Oslo"}, "token": UUID, "total": bson.Decimal128("19.99"), "items": [1]}
    db.collection("orders").insert_one(order)
    db.collection("mixed").insert_many([{"_id": 1}, {"_id": "1"}])
    db.collection("compound").insert_one({"_id": {"a": 1}})
    db.collection("empty")
    db.mongo.create_collection("recent", viewOn="orders")
    stele.cli("source", "discover", db.url, cwd=tmp_path)
    assert "recent" not in (tmp_path / f"sources/{db.name}.yaml").read_text()
    stele.cli("derived", "apply", cwd=tmp_path)
    source = Connector(stele, db.name)
    source.catch_up()
    db.mongo.orders.update_one({}, {"$set": {"ship.zip": "0150"}})
    [row] = source.rows("orders", "_id, at, ship_city, token, cast(total * 100 as bigint) as cents, items, _rest")
    assert list(row.values()) == [str(OID), "2026-01-02T03:04:05.006Z", "Oslo", str(UUID), 1999, [1], {"ship": {"zip": "0150"}}]
    assert source.rows("mixed", "_id_json") == [{"_id_json": '"1"'}, {"_id_json": "1"}]
    assert source.rows("compound", "_id") == [{"_id": '{"a":1}'}]


def test_discovery_does_not_round_large_integers(stele, db):
    db.collection("t").insert_many([{"wide": 2**53 + 1, "narrow": 1}, {"wide": 1.5, "narrow": 1.5}])
    file = stele.cli("source", "discover", db.url, "--out=-")
    assert "wide: json" in file and "narrow: float64" in file


def test_a_private_path_in_the_id_needs_a_hashed_key(stele, db):
    def keyed_by(rule):
        table = TABLE | JSON_KEY | {"columns": {"id": rule}, "exclude": ["_id.mail"]}
        return deploy(stele, db.name, db.url, [table], hash_key=secret(stele, "key", "k"))

    db.collection("t").insert_many({"_id": {"k": 1, "mail": f"PRIVATE{n}"}} for n in range(2))
    keyed_by({"from": "_id_json"}).wait_for_state("failing", "'_id.mail' cannot be read or excluded")
    keyed_by({"from": "_id"}).wait_for_state("paused", "would not be unique")
    rows = keyed_by({"from": "_id", "hash": True}).rows("t")
    assert len(rows) == 2 and "PRIVATE" not in str(rows)


@pytest.mark.short
def test_snapshot_and_stream_give_the_extended_json_of_every_type(stele, db):
    db.collection("t").insert_one({"_id": 1, **EXTREMES})
    source = capture(stele, db)
    source.catch_up()
    db.mongo.t.insert_one({"_id": 2, **EXTREMES})
    assert [json.dumps(row["_rest"]) for row in source.rows("t", "id, _rest")] == [json_util.dumps(EXTREMES)] * 2


@pytest.mark.short
def test_updates_replacements_deletes_and_dead_letters(stele, db):
    t = db.collection("t")
    t.insert_many({"_id": n, "v": n, "text": "x" * 100_000} for n in range(5))
    source = capture(stele, db)
    source.catch_up()
    for key, update in enumerate([{"$inc": {"v": 7}}, {"$unset": {"v": 1}}, {"$set": {"v": None}}]):
        t.update_one({"_id": key}, update)
    t.replace_one({"_id": 3}, {"v": 9})
    t.delete_one({"_id": 4})
    t.create_index("v")
    assert_equal(source, t)
    assert [len(row["_rest"].get("text", "")) for row in source.rows("t")] == [100_000] * 3 + [0]
    t.insert_many([{"_id": 5, "v": "five"}, RawBSONDocument(bson.encode({"_id": 6, "text": "?"}).replace(b"?", b"\xff"))])
    assert source.catch_up()["snapshots"] == 1
    assert sorted("UTF-8" in letter["reason"] for letter in source.dead_letters()) == [False, True]


@pytest.mark.parametrize("options", [{}, {"collation": {"locale": "en"}}, {"clusteredIndex": {"key": {"_id": 1}, "unique": True}}])
def test_chunks_cover_ids_of_all_types_once(stele, db, options):
    ids = [None, True, math.nan, bson.MinKey(), bson.MaxKey(), 2**63 - 1, -(2**63)]
    for n in range(50):
        ids += [n, n + 0.5, str(n), f"a{n}", f"B{n}", {"k": n}, bytes([n]), bson.ObjectId(bytes([n]) * 12), bson.DatetimeMS(n)]
    db.collection("t", **options).insert_many({"_id": key, "v": n} for n, key in enumerate(ids))
    source = deploy(stele, db.name, f"{db.url}?chunk_rows=25", [TABLE | JSON_KEY])
    assert source.catch_up()["rows"] == len(ids)
    db.mongo.t.delete_many({"v": {"$mod": [2, 1]}})
    assert [row["v"] for row in source.rows("t", "v")] == list(range(0, len(ids), 2))


def test_a_killed_snapshot_continues_with_its_remaining_chunks(cluster, db):
    t, admin = db.collection("t"), db.server.client.admin
    t.insert_many({"_id": n, "v": n} for n in range(1000))
    delay = {"failCommands": ["find"], "appName": "stele", "blockConnection": True, "blockTimeMS": 1000}
    admin.command("configureFailPoint", "failCommand", mode="alwaysOn", data=delay)
    source = deploy(cluster, db.name, f"{db.url}?chunk_rows=20", [TABLE], runner="pod", snapshot_parallelism=2)
    with pod(cluster) as worker:
        source.wait_until("some chunks", lambda status: 50 < status["rows"] < 1000)
        worker.kill()
        admin.command("configureFailPoint", "failCommand", mode="off")
        t.update_many({"_id": {"$in": [1, 998]}}, {"$unset": {"v": 1}})
        t.delete_many({"_id": {"$in": [0, 999]}})
        t.insert_many([{"_id": -1}, {"_id": 1000}])
        worker.start()
        assert_equal(source, t)
        assert source.status()["snapshots"] == 1 and source.status()["rows"] < 1050


def test_a_transaction_of_events_over_16_mb_arrives_whole(stele, db):
    t, sizes, seen = db.collection("t"), [9 << 20, (16 << 20) - 100], set()
    t.insert_many([{"_id": 0, "v": 0, "text": "a" * sizes[0]}, {"_id": 1, "v": 0}])
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": TABLE["columns"] | {"text": "string"}}])
    source.catch_up()
    with repeating(lambda: seen.update(stele.rest.sql(f"select count(distinct v) from {db.name}.t")[0])):
        with db.server.client.start_session() as session, session.start_transaction():
            for key, size in enumerate(sizes):
                t.update_one({"_id": key}, {"$set": {"v": 1, "text": "b" * size}}, session=session)
        assert source.catch_up()["snapshots"] == 1
    assert seen == {1}
    assert source.rows("t", "length(text) as n, v") == [{"n": size, "v": 1} for size in sizes]


def test_a_dropped_or_renamed_collection_is_replaced_by_its_successor(stele, db):
    t = db.collection("t")
    source = capture(stele, db)
    source.catch_up()
    db.collection("next").insert_one({"_id": -1})
    db.mongo["next"].rename("t", dropTarget=True)
    assert_equal(source, t)
    for number, remove in enumerate([t.drop, lambda: t.rename("old"), lambda: db.server.client.drop_database(db.name)]):
        remove()
        source.wait_for_state("failing", "does not exist")
        assert stele.rest.sql(f"select id from {db.name}.t") == [[number - 1]]
        db.collection("t").insert_one({"_id": number})
        assert_equal(source, t)


def test_a_missing_post_image_copies_only_its_table_again(stele, db):
    other = db.server.create_database()
    t, u = db.collection("t"), other.collection("a.u")
    t.insert_one({"_id": 1})
    u.insert_many({"_id": n} for n in range(10))
    source = deploy(stele, db.name, db.url.removesuffix(db.name), [TABLE | {"from": each.full_name} for each in (t, u)])
    with paused(source):
        for enabled in (False, True):
            db.mongo.command("collMod", "t", changeStreamPreAndPostImages={"enabled": enabled})
            t.update_one({}, {"$set": {"v": 1}})
            u.update_one({}, {"$inc": {"v": 1}})
    assert_equal(source, t)
    assert_equal(source, u, "u")
    assert source.status()["rows"] == 11 + 1 + 2


def test_a_collection_without_post_images_needs_lookups(stele, db):
    t = db.mongo.t
    t.insert_many([{"_id": 1}, {"_id": 2}, {"_id": "3"}])
    capture(stele, db).wait_for_state("failing", 'collMod: "t"')
    source = capture(stele, db, f"{db.url}?updates=lookup")
    [ids, transactions] = source.catch_up()["warnings"]
    assert "_id_json" in ids and "part of a transaction" in transactions
    with paused(source):
        t.update_many({}, {"$set": {"v": 1}})
        t.delete_one({"_id": "3"})
    assert_equal(source, t)
    assert source.status()["snapshots"] == 1


class Bank:
    """Transfers between two collections. Some replace a document, some give it a new id, and some are aborted."""

    def __init__(self, db):
        self.client, self.kill, self.start = db.server.client, db.server.kill, db.server.start
        self.a, self.b = db.collection("a"), db.collection("b")
        for collection, sign in [(self.a, -1), (self.b, 1)]:
            collection.insert_many({"_id": sign * n, "n": n, "v": 100} for n in range(1, 51))

    def step(self, rng):
        with self.client.start_session() as session, session.start_transaction():
            for _ in range(rng.randint(1, 3)):
                self.transfer(rng, session)
            if rng.random() < 0.1:
                session.abort_transaction()

    def transfer(self, rng, session):
        amount, account = rng.randrange(100), self.b.find_one({"n": rng.randint(1, 50)}, session=session)
        self.a.update_one({"n": rng.randint(1, 50)}, {"$inc": {"v": -amount}}, session=session)
        if rng.random() < 0.3:
            self.b.delete_one(account, session=session)
            account["_id"] += 50
        self.b.replace_one({"_id": account["_id"]}, account | {"v": account["v"] + amount}, upsert=True, session=session)

    def rows(self):
        return sorted([account["_id"], account["v"]] for collection in (self.a, self.b) for account in collection.find())


def test_a_sum_over_transfers_is_constant_in_every_version_through_kills(cluster, db):
    bank, name, seen = Bank(db), db.name, set()
    source = deploy(cluster, name, f"{db.url}?chunk_rows=20", [TABLE | {"from": table} for table in "ab"], runner="pod")
    accounts = f"select id, v from {name}.a union all select id, v from {name}.b"
    total = f"select 1 as id, sum(v) as total from ({accounts})"
    apply(cluster, {"derived/total.yaml": {"name": f"{name}.total", "strategy": "replace", "key": {"unique": ["id"]}, "sql": total}})

    def observe():
        with suppress(RestError, HTTPException):
            if published := cluster.rest.sql(f"select id, total from {name}.total"):
                seen.update(row[1] for row in published + cluster.rest.sql(total))

    with repeating(observe):
        run_with_kills(cluster, source, bank, lambda: cluster.rest.sql(f"{accounts} order by 1"))
    assert seen == {10_000}
    assert source.status()["snapshots"] == 1


def test_an_application_url_a_dropped_neighbour_and_a_verification(stele, db):
    t, other = db.collection("t"), db.collection("other")
    t.insert_many({"_id": n, "v": n, "more": {"n": n}} for n in range(200))
    url = f"{db.url}?tls=false&readPreference=secondary&maxPoolSize=5&retryWrites=true&connectTimeoutMS=5000"
    source = deploy(stele, db.name, url, [TABLE, TABLE | {"from": "other"}])
    source.catch_up()
    other.drop()
    source.wait_for_state("failing", "does not exist")
    t.update_many({}, {"$set": {"v": 1}})
    code, results = source.verify("--dry-run", "--table", f"{db.name}.t")
    assert (code, results["t"]["verdict"]) == (0, "equal")
    assert stele.rest.sql(f"select sum(v) from {db.name}.t") == [[200]]
