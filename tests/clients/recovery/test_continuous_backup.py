"""Continuous backup: restores from the archive, after the loss of the bucket and all disks."""

import itertools
import json
import random
import re
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
from harness import processes
from harness.rest import wait_for
from harness.whole_job import ON_THE_STREAM, Job
from recovery_support import create_users, refusal
from support import backups, servers
from support.backups import USERS, back_up, put, restore_command, rows, status
from support.histograms import Histogram, read_mixed, write_mixed
from support.metrics import Metrics
from support.programs import run
from support.servers import Stele

MAX_LOST_SECONDS, ACCOUNTS = 10, 20


@pytest.fixture
def old_folder(tmp_path: Path) -> Path:
    (tmp_path / "old").mkdir()
    return tmp_path / "old"


@pytest.fixture
def repository(tmp_path: Path) -> str:
    return (tmp_path / "backups").as_uri()


def seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


def sql(stele: Stele, statement: str) -> None:
    stele.cli("sql", "--write", statement)


def schedule(stele: Stele, repository: str) -> None:
    stele.cli("admin", "backup", "schedule", repository, "--every=1h", "--keep=1d", "--continuous")
    wait_for("the first backup", lambda: status(stele)["backups"])


def wait_until_archived(stele: Stele) -> None:
    now = time.time()
    wait_for("the next cut", lambda: seconds(status(stele)["restorable"][-1]["to"]) > now)


@contextmanager
def restored(binary: str, folder: Path, repository: str, *options: str) -> Iterator[tuple[Stele, float]]:
    """A restored cluster, and the time up to which it is complete."""
    folder.mkdir()
    [complete] = re.findall(r"complete up to (\S+): ", run(*restore_command(binary, folder, repository, *options)))
    with servers.up(binary, folder) as stele:
        wait_for("the gateway to be ready", lambda: stele.rest.text("GET", "/readyz") is not None, 180)
        yield stele, seconds(complete)
    shutil.rmtree(folder)


@contextmanager
def repeating(write: Callable[[], None], threads: int = 1) -> Iterator[None]:
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(0.02):
            write()

    with ThreadPoolExecutor(threads) as pool:
        writers = [pool.submit(repeat) for _ in range(threads)]
        try:
            yield
        finally:
            stop.set()
    for writer in writers:
        writer.result()


def test_the_archive_has_new_tables_unflushed_rows_and_samples(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    samples = {1_000: 1.0, 2_000: Histogram({1: 2})}
    with servers.up(binary, old_folder) as old:
        schedule(old, repository)
        create_users(old)
        put(old, range(10), "flushed")
        old.cli("admin", "flush", USERS)
        sql(old, f"truncate {USERS}")
        put(old, range(5, 8), "new")
        sql(old, f"create materialized view raw.n as select count(*) as n from {USERS}")
        write_mixed(Metrics.create(old, "raw.samples"), {"__name__": "m"}, samples | {3_000: 9.0})
        old.rest.post("/v1/tables/raw.samples/rows", {"rows": [{"key": {"name": "m", "labels": {}, "time": "1970-01-01T00:00:03Z"}, "delete": "row"}]})
        wait_until_archived(old)
        assert old.rest.metric("stele_backup_continuous") == 1
        old.cli("admin", "restore", repository, "raw.back", "--table", USERS)
        assert rows(old, "select id from raw.back order by id") == [[5], [6], [7]]
    shutil.rmtree(old_folder)
    run(binary, "admin", "backup", "verify", "--from", repository)
    with restored(binary, tmp_path / "new", repository) as (new, _):
        assert read_mixed(Metrics.of(new, "raw.samples"), "m") == samples
        put(new, [1], "later")
        wait_for("the view", lambda: rows(new, "select n from raw.n") == [[4]])

    for pack in tmp_path.glob("backups/archive/packs/*"):
        pack.write_bytes(pack.read_bytes()[:-1])
    assert "archive is damaged" in refusal(binary, "admin", "backup", "verify", "--from", repository)
    assert "cannot read the archive" in refusal(*restore_command(binary, tmp_path / "new", repository))


@pytest.mark.long
def test_the_loss_of_everything_under_a_stream_costs_seconds(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    acknowledged: dict[int, float] = {}
    batches = itertools.count(100, 20)

    def write() -> None:
        first = next(batches)
        put(old, [random.randrange(100), *range(first, first + 20)], f"plan{first % 7}")
        acknowledged.update(dict.fromkeys(range(first, first + 20), time.time()))

    with processes.cluster(binary, old_folder) as roles:
        old = servers.Cluster(binary, old_folder, roles)
        schedule(old, repository)
        backups.deploy(old)
        with repeating(write):
            for disturb in (
                lambda: old.cli("admin", "compact", USERS),
                lambda: old.cli("admin", "split", str(old.rest.tablets(USERS)[0]["id"])),
                lambda: roles.leader().kill(),
                roles.servers[0].kill,
                lambda: old.cli("admin", "flush", USERS),
            ):
                disturb()
                roles.recover()
                wait_until_archived(old)
            time.sleep(random.uniform(5, 9))
        lost_at = time.time()
    shutil.rmtree(old_folder)

    since = backups.now()
    with restored(binary, tmp_path / "new", repository) as (new, complete):
        print(f"lost {lost_at - complete:.1f} s")
        assert lost_at - complete <= MAX_LOST_SECONDS
        assert {key for key, at in acknowledged.items() if at < complete} <= {key for [key] in rows(new, f"select id from {USERS}")}
        backups.expect_incremental_runs(new, since)


@pytest.mark.long
def test_the_whole_job_continues_as_deltas_after_the_loss_of_everything(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    acknowledged: list[tuple[float, int]] = []

    def write() -> None:
        job.write([time.time()] * 2)
        acknowledged.append((time.time(), job.written))

    with servers.up(binary, old_folder) as old:
        job = Job(old.process, 25_000)
        schedule(old, repository)
        with repeating(write):
            time.sleep(random.uniform(15, 19))
        lost_at = time.time()
        old.process.kill()
        job.sql.close()
    shutil.rmtree(old_folder)

    with restored(binary, tmp_path / "new", repository) as (new, complete):
        print(f"lost {lost_at - complete:.1f} s")
        assert lost_at - complete <= MAX_LOST_SECONDS
        due = max(count for at, count in acknowledged if at < complete)
        assert rows(new, f"select count(*) from hits where id < {due}") == [[due]]
        job.server = new.process
        with job.connect() as job.sql:
            write()
            job.refresh()
            runs = wait_for("the run log", lambda: set(found := job.runs(lost_at)) >= set(ON_THE_STREAM) and found)
        assert all(runs[name].count == runs[name].deltas for name in ON_THE_STREAM), runs
        assert job.wrong_views() == []


@pytest.mark.long
def test_restores_to_random_times_have_whole_transfers(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    commits: dict[int, tuple[float, float]] = {}

    def transfer() -> None:
        (payer, payee), began = random.sample(range(ACCOUNTS), 2), time.time()
        with suppress(psycopg.errors.SerializationFailure, psycopg.errors.DeadlockDetected), psycopg.connect(old.pg.url) as session:
            session.execute("update bank.accounts set balance = balance - 1, paid = paid + 1 where id = %s", [payer])
            session.execute("update bank.accounts set balance = balance + 1 where id = %s", [payee])
            [(number,)] = session.execute("insert into bank.log (payer) values (%s) returning id", [payer])
            session.commit()
            commits[number] = (began, time.time())

    with processes.cluster(binary, old_folder, master_count=1, gateway_options=processes.FREE_PG_PORT) as roles:
        old = servers.Cluster(binary, old_folder, roles)
        spec = {"name": "bank.accounts", "key": [{"id": "int64"}], "columns": {"balance": "int64", "paid": "int64"}, "history": "1h"}
        old.rest.post("/v1/tables", spec | {"split_at": [[5], [10], [15]]})
        old.rest.ingest("bank.accounts", [{"id": i, "balance": 0, "paid": 0} for i in range(ACCOUNTS)])
        sql(old, "create table bank.log (id serial primary key, payer bigint)")
        sql(old, "create materialized view bank.total as select sum(balance) as balance, sum(paid) as paid from bank.accounts")
        schedule(old, repository)
        wait_until_archived(old)
        first, cuts = time.time(), list(tmp_path.glob("backups/archive/cuts/*/*/*"))
        with repeating(transfer, 3):
            # The first third then has only restore points.
            for _ in range(2):
                time.sleep(20)
                old.cli("admin", "compact", "bank.accounts")
                back_up(old)
            time.sleep(20)
        last = time.time()
        wait_until_archived(old)
        assert not any(cut.exists() for cut in cuts)
    shutil.rmtree(old_folder)

    for at in (random.uniform(first, last) for _ in range(20)):
        with restored(binary, tmp_path / "new", repository, "--at", datetime.fromtimestamp(at, UTC).isoformat()) as (new, complete):
            logged = {number for [number] in rows(new, "select id from bank.log")}
            print(f"{at - first:.1f} s: {len(logged)} transfers, complete up to {at - complete:.1f} s earlier")
            assert {n for n, (_, ended) in commits.items() if ended < complete} <= logged <= {n for n, (began, _) in commits.items() if began < at}
            totals = [[0, len(logged)]]
            assert rows(new, "select sum(balance), sum(paid) from bank.accounts") == totals
            wait_for("the view", lambda: rows(new, "select balance, paid from bank.total") == totals)  # noqa: B023
            sql(new, "insert into bank.log (payer) values (-1)")
            assert rows(new, "select id from bank.log where payer = -1")[0][0] > max(logged, default=0)


@pytest.mark.long
def test_erasures_hold_in_an_earlier_cut_and_its_objects_expire(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    with servers.up(binary, old_folder) as old:
        schedule(old, repository)
        old.rest.post("/v1/tables", {"name": "crm.people", "key": [{"id": "string"}], "columns": {"city": "string"}, "subject": {"column": "id"}})
        old.rest.ingest("crm.people", [{"id": name, "city": "rome"} for name in ("ann", "bob")])
        wait_until_archived(old)
        before, packs = backups.now(), list(tmp_path.glob("backups/archive/packs/*"))
        old.cli("privacy", "erase", "ann", "--no-wait")
        with restored(binary, tmp_path / "new", repository, "--at", before) as (new, _):
            assert rows(new, "select id from crm.people") == [["bob"]]
        wait_for("the purge", lambda: any(table["purged"] for table in old.rest.get("/v1/privacy/erasures")["erasures"][0]["tables"]), 180)
        for _ in range(2):
            back_up(old)
            wait_for("the deletion", lambda: all(procedure["ended_at"] for procedure in old.rest.procedures()))
            wait_until_archived(old)
            wait_until_archived(old)
        assert not any(pack.exists() for pack in packs)
        old.cli("admin", "backup", "verify")


@pytest.mark.long
def test_an_unavailable_table_costs_no_other_its_archive(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    with processes.cluster(binary, old_folder, master_count=1, log="disk") as roles:
        old = servers.Cluster(binary, old_folder, roles)
        create_users(old)
        old.rest.post("/v1/tables", {"name": "raw.spread", "key": [{"id": "int64"}], "split_at": [[n] for n in range(8)]})
        put(old, [1], "before")
        schedule(old, repository)
        wait_until_archived(old)
        # Servers are numbered from 1 in the order of their starts.
        roles.servers[old.rest.tablets(USERS)[0]["server"] % 2].kill()
        put(old, [1], "during")
        wait_for("the error", lambda: "left out" in json.dumps(status(old)["repositories"]), 60)
    for options, plan in (([], "before"), (["--partial"], "during")):
        with restored(binary, tmp_path / "new", repository, *options) as (new, _):
            assert rows(new, f"select plan from {USERS}") == [[plan]]


@pytest.mark.long
def test_an_encrypted_archive_takes_a_backlog_and_outlives_its_segment(binary: str, tmp_path: Path, old_folder: Path, repository: str) -> None:
    (tmp_path / "key").write_text("k" * 32)
    key, ids = f"--backup-key-file={tmp_path}/key", itertools.count(100)
    with servers.up(binary, old_folder, key, f"--backup-location={repository}", "--backup-continuous=true") as old:
        create_users(old)
        wait_for("the first backup", lambda: status(old)["backups"])
        # A file in the place of the folder fails all puts. The backlog then exceeds one tail.
        wait_until_archived(old)
        packs = tmp_path / "backups/archive/packs"
        packs.rename(tmp_path / "packs")
        packs.touch()
        for number in range(40):
            put(old, [number], "x" * (1 << 20))
        wait_for("the error", lambda: status(old)["repositories"][0]["archive_error"])
        packs.unlink()
        (tmp_path / "packs").rename(packs)
        while len(list(tmp_path.glob("backups/archive/cuts/*/*"))) == 1:
            put(old, [next(ids)], "small")
            wait_until_archived(old)
        expected = rows(old, f"select id, length(plan) from {USERS} order by id")
    with restored(binary, tmp_path / "new", repository, key) as (new, _):
        assert rows(new, f"select id, length(plan) from {USERS} order by id") == expected
