"""Random DML and migrations with kills of both sides. Each table ends equal to its source, or is stopped with a remedy that works.

STELE_TEST_SEED chooses the first seed, STELE_TEST_SEEDS their number, and STELE_TEST_ROUNDS the length of each run.
"""

import os
import random
import re
import time

import pytest
from harness.rest import wait_for
from kit import mysql_server
from kit.migrations import JOURNAL, Application, Operator
from kit.sources import DEADLINE_SECONDS
from kit.workload import SEED

pytestmark = pytest.mark.long
SEEDS = range(SEED, SEED + int(os.environ.get("STELE_TEST_SEEDS", "2")))
ROUNDS = int(os.environ.get("STELE_TEST_ROUNDS", "6"))
MAX_REMEDIES = 20
# The time in which the source notices DDL that has no trace in the log.
NOTICE_SECONDS = 20
# MySQL commits each step of a migration, so a table can be missing or locked for a moment. Such a stop must end without a remedy.
MOMENTARY = re.compile("does not exist, or the user cannot see it|the user cannot read|has no key|has locked the table")


@pytest.fixture(scope="module", params=mysql_server.RELEASES)
def mysql(request):
    with mysql_server.started(request.param) as server:
        yield server


def disturb(operator, faults):
    """Changes rows and definitions around one fault. Some of that happens while Stele is away."""
    application, stele, server = operator.application, operator.stele, operator.application.db.server

    def work(migrations):
        for _ in range(migrations):
            for _ in range(faults.randint(2, 12)):
                application.write()
                time.sleep(faults.choice([0, 0, 0.01, 0.1]))
            application.migrate()

    work(faults.randint(1, 2))
    fault = faults.choice(["stele", "database", "both", "pause", "none"])
    application.log.append(f"-- fault: {fault}")
    if fault in ("stele", "both"):
        stele.process.kill()
    if fault == "pause":
        operator.source.request("pause")
    if fault in ("database", "both"):
        server.kill()
        server.start()
    work(faults.randint(1, 2))
    if fault in ("stele", "both"):
        stele.process.start()
    if fault == "pause":
        operator.source.request("resume")
    work(faults.randint(0, 1))
    application.write()


def wait_until_settled(operator):
    """Returns the errors of the stopped tables, once each other table has all changes so far."""
    began = time.monotonic()

    def stopped():
        waited, status = time.monotonic() - began, operator.source.status()
        assert status["state"] != "paused", status
        tables = {state["table"].partition(".")[2]: state for state in status.get("table_states", [])}
        errors = {name: state["error"] for name, state in tables.items() if state["state"] == "stopped"}
        is_current = all(
            name in errors or (state["state"] == "following" and state["lag_ms"] is not None and state["lag_ms"] < 1000 * waited)
            for name, state in tables.items()
        )
        return [errors] if tables and is_current and status["state"] != "starting" else None

    try:
        return wait_for("the tables to settle", stopped, DEADLINE_SECONDS)[0]
    except AssertionError as error:
        raise AssertionError(f"{error}: {operator.source.status()}") from None


def settle(operator):
    """Each table that is not reported must equal its source, also while others wait for their remedy."""
    deadline = time.monotonic() + NOTICE_SECONDS
    for _ in range(MAX_REMEDIES):
        while True:
            errors = wait_until_settled(operator)
            assert JOURNAL not in errors
            differences = [text for name in operator.entries if name not in errors and (text := operator.difference(name))]
            outdated = [error for error in errors.values() if not operator.application.is_postgres and MOMENTARY.search(error)]
            if not differences and not outdated:
                break
            assert time.monotonic() < deadline, (differences, outdated, operator.source.status())
            time.sleep(0.5)
        if not errors:
            return
        operator.remedy(*min(errors.items()))
        deadline = time.monotonic() + NOTICE_SECONDS
    raise AssertionError(f"the remedies do not help: {operator.remedies[-MAX_REMEDIES:]}")


def run(stele, db, url, seed):
    application, faults = Application(db, seed), random.Random(-seed)
    operator = Operator(stele, application, url)
    try:
        for _ in range(ROUNDS):
            disturb(operator, faults)
            settle(operator)
        assert operator.source.dead_letters() == []
        stele.cli("source", "verify", db.name, "--dry-run")
    finally:
        migrations = [part[:120] for sql in application.log for part in sql.split("; ") if not part.startswith(("ins", "rep", "upd", "del"))]
        print(f"STELE_TEST_SEED={seed} STELE_TEST_SEEDS=1", *migrations, *operator.remedies, sep="\n")


@pytest.mark.parametrize("seed", SEEDS)
def test_postgres(stele, db, seed):
    run(stele, db, db.url, seed)


@pytest.mark.parametrize("seed", SEEDS)
def test_mysql(stele, mysql, seed):
    mysql.start()
    db = mysql.create_database()
    run(stele, db, f"{db.url}?chunk_rows=25", seed)
