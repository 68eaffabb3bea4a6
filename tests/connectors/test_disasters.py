"""The loss of the bucket and of all volumes, and the restore of the cluster from its backups."""

import json
import random
import shutil
import time
from contextlib import ExitStack, contextmanager
from datetime import datetime

import pytest
from harness.processes import Process, wait_until_ready
from harness.rest import wait_for
from kit import sources
from kit.daemon import certificates
from kit.parquet_stores import ACCESS_KEY, BUCKET, SECRET_KEY, Minio
from support import backups, servers
from support.backups import DAYS, HISTORY, USERS, rows
from support.programs import run

pytestmark = pytest.mark.long

REPOSITORY = f"s3://{BUCKET}/backups"
WRITE_SECONDS, SPLITS, RESTORES = 45, 4, 4
USER_IDS = 400


@pytest.fixture
def minio(binary, tmp_path_factory, monkeypatch):
    """The processes of the test inherit its address and its keys."""
    folder = certificates(binary, tmp_path_factory.mktemp("minio"))
    (folder / "data/store").mkdir(parents=True)
    with Minio(folder) as server:
        variables = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": "us-east-1"}
        for name, value in (variables | {"AWS_ENDPOINT": f"https://{server.address}", "SSL_CERT_FILE": str(server.ca)}).items():
            monkeypatch.setenv(name, value)
        yield server


@contextmanager
def cluster(binary, folder, store, *first_command):
    """A master, two tablet servers and a gateway. `first_command` creates the master's state. The volumes are deleted at the end."""

    def storage(name):
        return [f"--data-dir={folder}/volumes/{name}", f"--store={store}"]

    folder.mkdir()
    run(binary, "master", *first_command, *storage("master"))
    with ExitStack() as stack:

        def start(name, *arguments):
            return stack.enter_context(Process([binary, *arguments], folder / f"{name}.log"))

        masters = f"--masters={start('master', 'master', '--automatic=false', *storage('master')).address}"
        for name, log in (("server0", "object"), ("server1", "disk")):
            start(name, "tabletserver", masters, f"--log={log}", "--stage-worker=false", *storage(name))
        gateway = start("gateway", "gateway", masters, "--workers=0")
        wait_until_ready(gateway)
        gateway.rest.wait_for_tablets()
        yield servers.Stele(binary, folder, gateway)
    shutil.rmtree(folder / "volumes")


def write_and_split(stele, chance):
    """Returns times between the writes, each with the users of then."""
    users, marks, began, splits = dict.fromkeys(range(100), "team"), [], time.monotonic(), 0
    while (elapsed := time.monotonic() - began) < WRITE_SECONDS:
        ids, plan = chance.sample(range(USER_IDS), 10), f"plan{chance.randrange(20)}"
        backups.put(stele, ids[1:], plan)
        stele.rest.call("DELETE", f"/v1/tables/{USERS}/rows?id={ids[0]}")
        users |= dict.fromkeys(ids[1:], plan)
        users.pop(ids[0], None)
        marks.append((backups.now(), dict(users)))
        if elapsed > (splits + 1) * WRITE_SECONDS / (SPLITS + 1):
            splits += 1
            last = stele.rest.tablets(USERS if splits % 2 else HISTORY)[-1]["id"]
            stele.cli("admin", "split", str(last), "--at", json.dumps([splits * USER_IDS // (SPLITS + 1)]))
        time.sleep(0.2)
    return marks


def is_within(time_text, ranges):
    moment = datetime.fromisoformat(time_text)
    return any(datetime.fromisoformat(times["from"]) <= moment <= datetime.fromisoformat(times["to"]) for times in ranges)


def versions_closed_before(stele, time_text):
    return rows(stele, f"select * from {HISTORY} where valid_to < '{time_text}' order by id, valid_from")


def test_random_times_are_restored_after_the_loss_of_the_bucket_and_all_volumes(binary, tmp_path, minio):
    seed = random.randrange(1 << 32)
    print(f"seed {seed}")
    chance = random.Random(seed)
    with cluster(binary, tmp_path / "old", "s3://store/old", "init") as old:
        backups.deploy(old)
        backups.back_up(old, REPOSITORY)
        old.cli("admin", "backup", "schedule", REPOSITORY, "--every=15s", "--keep=1h")
        marks = write_and_split(old, chance)
        backups.expect_derived_equal_sql(old)
        backups.back_up(old, REPOSITORY)
        history, days = backups.irreplaceable(old)
        closed = {at: versions_closed_before(old, at) for at, _ in marks}
    minio.client.delete_dir_contents("store")

    ranges = json.loads(run(binary, "admin", "backup", "list", "--json", "--from", REPOSITORY))["restorable"]
    restorable = [mark for mark in marks if is_within(mark[0], ranges)]
    assert len(restorable) >= 0.9 * len(marks), ranges
    for number, (at, users) in enumerate([(None, marks[-1][1]), *chance.sample(restorable, RESTORES)]):
        since, target = backups.now(), [f"--at={at}"] if at else []
        with cluster(binary, tmp_path / f"new{number}", f"s3://store/new{number}", "restore", f"--from={REPOSITORY}", *target) as new:
            assert dict(rows(new, f"select id, plan from {USERS}")) == users, at
            backups.expect_derived_equal_sql(new)
            assert rows(new, f"select * from {DAYS} order by day") == days
            if at:
                # The runs between the last restore point and `at` are repeated, with new times.
                kept = versions_closed_before(new, at)
                assert len(kept) >= 100 and all(version in closed[at] for version in kept)
            else:
                assert backups.irreplaceable(new) == [history, days]
            backups.expect_incremental_runs(new, since)


def test_a_source_is_paused_after_a_restore_and_then_gets_what_it_missed(binary, tmp_path, db):
    repository = (tmp_path / "backups").as_uri()
    db.sql("create table t (id bigint primary key); insert into t values (1)")
    with servers.up(binary, tmp_path) as old:
        source = sources.deploy(old, db.name, db.url, [{"from": "t", "key": [{"id": "int64"}]}])
        source.catch_up()
        backups.back_up(old, repository)
        # The replication slot moves past the backup.
        db.sql("insert into t values (2)")
        source.catch_up()
    slots = "select slot_name from pg_replication_slots where database = current_database()"
    [old_slot] = [row["slot_name"] for row in db.sql(slots)]
    with backups.restored(binary, tmp_path / "new", repository) as new:
        source = sources.Connector(new, db.name)
        new.cli("admin", "resume")
        assert source.status()["state"] == "paused" and rows(new, f"select id from {db.name}.t") == [[1]]
        source.wait_until("the old slot's name", lambda status: old_slot in (status["detail"] or ""))
        new.cli("source", "resume", db.name)
        source.wait_for_state("streaming")
        assert source.rows("t") == [{"id": 1}, {"id": 2}]
        # The old cluster may return, so its slot stays until an operator runs the warning's statements.
        [warning] = source.status()["warnings"]
        assert old_slot in warning and len(db.sql(slots)) == 2
        db.sql(warning.partition(", run ")[2])
        source.wait_until("no warning", lambda status: not status["warnings"])
        new.cli("source", "remove", db.name)
        wait_for("the cleanup", lambda: not db.sql(slots) and not db.sql("select from pg_publication"))


def test_a_receipt_names_a_versioned_bucket(binary, minio, tmp_path):
    versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    run("curl", "-fsS", "--cacert", minio.ca, *signed, "-X", "PUT", "--data", versioning, f"https://{minio.address}/store?versioning=")
    with cluster(binary, tmp_path / "versioned", "s3://store/versioned", "init") as stele:
        stele.rest.post("/v1/tables", {"name": "raw.people", "key": [{"id": "string"}], "subject": {"column": "id"}})
        assert "the bucket has versioning" in stele.cli("privacy", "erase", "ann")
