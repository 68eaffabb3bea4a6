"""Cursors and tokens survive restarts, and fail after every kind of restore."""

import shutil
import signal
from pathlib import Path

import pytest
from harness.processes import wait_until_ready
from recovery_support import (
    USERS,
    copy_folder,
    create_users,
    expect_gone,
    expect_valid,
    positions,
    put,
    rows,
)
from support import servers


def test_positions_survive_restarts_of_stele_up_but_not_a_return_to_a_copy(binary: str, tmp_path: Path) -> None:
    def start(folder: str | None = None) -> None:
        if folder:
            shutil.rmtree(tmp_path / "data")
            copy_folder(tmp_path / folder, tmp_path / "data")
        stele.process.start()
        wait_until_ready(stele.process)
        put(stele, range(20, 60), "later")

    with servers.up(binary, tmp_path) as stele:
        create_users(stele)
        put(stele, range(10), "free")
        early = positions(stele)
        assert stele.process.stop() == 0
        copy_folder(tmp_path / "data", tmp_path / "stopped")
        start()
        stele.process.signal(signal.SIGSTOP)
        copy_folder(tmp_path / "data", tmp_path / "running")
        stele.process.signal(signal.SIGCONT)
        put(stele, range(10, 20), "team")
        late = positions(stele)
        stele.process.kill()
        start()
        expect_valid(stele, early + late)

        stele.process.kill()
        start("stopped")
        expect_valid(stele, early)
        expect_gone(stele, late)
        stele.process.kill()
        start("running")
        expect_gone(stele, late)
        expect_valid(stele, positions(stele))


@pytest.mark.long
def test_positions_of_a_lost_cluster_fail_on_a_table_that_is_restored_under_the_same_id(binary: str, tmp_path: Path) -> None:
    backup = (tmp_path / "backup").as_uri()
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    with servers.up(binary, tmp_path / "old") as old:
        create_users(old)
        put(old, range(10), "free")
        old.cli("admin", "backup", USERS, backup)
        put(old, range(10, 20), "team")
        lost = positions(old)
    with servers.up(binary, tmp_path / "new") as new:
        new.cli("admin", "restore", backup, USERS)
        put(new, range(100, 200), "pro")
        assert rows(new, "select count(*) from raw.users") == [[110]]
        expect_gone(new, lost)
