"""The MongoDB source, against servers with their own setup: a short oplog, restores, logins, failover and shards."""

import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.rest import wait_for
from kit.mongodb_server import spawned, started
from kit.mongodb_sources import assert_equal, capture, paused
from kit.sources import DEADLINE_SECONDS, secret

pytestmark = pytest.mark.long


def test_a_standalone_server_and_wrong_options_are_explained(stele):
    with spawned("mongod") as server:
        db = server.create_database()
        capture(stele, db).wait_for_state("failing", "--replSet")
        for option in ["updates", "chunk_rows", "authMechanism"]:
            capture(stele, db, f"{db.url}?{option}=0").wait_for_state("paused", f"option {option}")


def overwrite_oplog(client, after_each_write):
    now = client.admin.command("hello")["operationTime"]

    def is_gone():
        client.noise.t.insert_one({"text": "x" * 300_000})
        client.admin.command("fsync")
        after_each_write()
        return client.local["oplog.rs"].find_one()["ts"] > now

    wait_for("the oplog to be overwritten", is_gone, DEADLINE_SECONDS)


def test_an_idle_source_outlives_the_oplog_and_a_paused_one_copies_again(stele):
    with started("--oplogSize=1") as server:
        db = server.create_database()
        t, source = db.collection("t"), capture(stele, db)
        source.catch_up()
        t.insert_one({"_id": 1})
        overwrite_oplog(server.client, source.catch_up)
        with paused(source):
            t.insert_one({"_id": 2})
        assert_equal(source, t)
        assert source.status()["snapshots"] == 1
        with paused(source):
            t.delete_one({"_id": 1})
            overwrite_oplog(server.client, lambda: None)
        assert_equal(source, t)
        assert source.status()["snapshots"] == 2


@pytest.mark.parametrize("has_streamed", [True, False])
def test_a_server_that_is_restored_from_a_backup_is_copied_again(stele, has_streamed):
    with started() as server:
        db, data, backup = server.create_database(), server.folder / "data", server.folder / "backup"
        t = db.collection("t")
        server.kill()
        shutil.copytree(data, backup)
        server.start()
        t.insert_one({"_id": 0})
        source = capture(stele, db)
        source.catch_up()
        if has_streamed:
            t.insert_one({"_id": 1})
        with paused(source):
            server.kill()
            # Start times have whole seconds.
            time.sleep(1)
            shutil.rmtree(data)
            backup.rename(data)
            server.start()
            t.insert_one({"_id": 2})
        assert_equal(source, t)


def test_tls_logins_and_roles(stele, tmp_path):
    stele.cli("certs", "create", "--dir", tmp_path)
    (tmp_path / "server.pem").write_text((tmp_path / "server.crt").read_text() + (tmp_path / "server.key").read_text())
    (tmp_path / "members").touch(0o600)
    (tmp_path / "members").write_text("sharedkey")
    ca, cert, key = (secret(stele, name, (tmp_path / name).read_text()) for name in ["ca.crt", "cluster.crt", "cluster.key"])
    tls = ["--tlsMode=allowTLS", f"--tlsCertificateKeyFile={tmp_path}/server.pem", f"--tlsCAFile={tmp_path}/ca.crt"]
    with started(*tls, f"--keyFile={tmp_path}/members") as server:
        with server.client as anonymous:
            anonymous.admin.command("createUser", "root", pwd="root", roles=["root"])
        server.client, db, password = server.connect(username="root", password="root"), server.create_database(), "hunter2:/@?%"
        server.client.admin.command("createUser", "stele", pwd=password, roles=[])
        t, url = db.collection("t"), db.url.replace("://", "://stele@") + "?authSource=admin"
        login = {"url": url, "password": secret(stele, "mongo", password), "tls": {"ca": ca, "cert": cert, "key": key}}
        wrong = secret(stele, "wrong", f"not {password}")
        for change, message in [({"tls": {}}, "UnknownIssuer"), ({"password": wrong}, "authSource"), ({}, "role `read`")]:
            source = capture(stele, db, login | change)
            source.wait_for_state("failing", message)
        server.client.admin.command("grantRolesToUser", "stele", roles=[{"role": "read", "db": db.name}])
        for _ in range(2):
            t.update_one({"_id": 1}, {"$inc": {"v": 1}}, upsert=True)
            assert_equal(source, t)
        assert "hunter2" not in stele.process.output()


def test_the_stream_follows_a_new_primary(stele):
    with started() as first, spawned("mongod", "--replSet=rs0") as second:
        db, admin = first.create_database(), first.client.admin
        config = admin.command("replSetGetConfig")["config"]
        members = [*config["members"], {"_id": 1, "host": second.address}]
        admin.command("replSetReconfig", config | {"version": config["version"] + 1, "members": members})
        wait_for("a second voter", lambda: admin.command("replSetGetStatus")["votingMembersCount"] == 2, DEADLINE_SECONDS)
        t, source = db.collection("t"), capture(stele, db, f"mongodb://{first.address},{second.address}/{db.name}")
        source.catch_up()
        t.insert_one({"_id": 1})
        admin.command("replSetStepDown", 600, secondaryCatchUpPeriodSecs=60)
        second.wait_until_primary()
        t = second.client[db.name].t
        for _ in range(2):
            t.update_one({}, {"$inc": {"v": 1}})
            assert_equal(source, t)
        assert source.status()["snapshots"] == 1


@pytest.fixture(scope="module")
def sharded():
    """The router of a cluster, and one of its two shards."""
    noops = "--setParameter=periodicNoopIntervalSecs=1"
    with (
        started("--configsvr", noops) as config,
        spawned("mongos", f"--configdb=rs0/{config.address}") as router,
        started("--shardsvr", noops, "--setParameter=enableTestCommands=1", name="rs1") as shard,
    ):
        router.client.admin.command("transitionFromDedicatedConfigServer")
        router.client.admin.command("addShard", f"rs1/{shard.address}")
        yield router, shard


def sharded_collection(router):
    db = router.create_database()
    t = db.collection("t")
    router.client.admin.command("shardCollection", t.full_name, key={"k": "hashed"})
    t.insert_many({"_id": n, "k": n, "v": n} for n in range(200))
    return db, t


def test_a_sharded_collection(stele, sharded):
    db, t = sharded_collection(sharded[0])
    source = capture(stele, db, f"{db.url}?chunk_rows=50")
    assert "several shards" in source.catch_up()["warnings"][0]
    t.update_many({}, {"$inc": {"v": 1}})
    # These move documents between the shards. For a few, the insert event comes before the delete event.
    for n in range(100):
        t.update_one({"k": n}, {"$set": {"k": n + 1000}})
    with paused(source):
        t.delete_many({"v": {"$gt": 150}})
    assert_equal(source, t)


def test_a_transaction_stays_whole_if_one_shard_commits_late(stele, sharded):
    router, shard = sharded
    db, t = sharded_collection(router)
    capture(stele, db, f"{db.url}?transaction_wait_seconds=15").catch_up()
    delay = {"failCommands": ["commitTransaction"], "failInternalCommands": True, "failLocalClients": True, "blockConnection": True}
    shard.client.admin.command("configureFailPoint", "failCommand", mode={"times": 1}, data=delay | {"blockTimeMS": 4000})

    def changed_rows():
        return stele.rest.sql(f"select count(*) as n from {db.name}.t where v < 0")[0][0]

    with router.client.start_session() as session, ThreadPoolExecutor(1) as pool:
        commit = pool.submit(session.with_transaction, lambda _: t.update_many({}, {"$set": {"v": -1}}, session=session))
        assert wait_for("the transaction", changed_rows, DEADLINE_SECONDS) == 200
        commit.result()
