"""Erasures. They go on in the background during later steps, and each receipt is checked once it is final."""

import itertools
import re
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from ..deployment import DATA_FOLDERS
from ..family import Family, require
from ..model import user
from ..protocols import query_rest
from ..world import World
from .slices import EVENTS

family = Family("erasures")

# An erasure waits a minute for old WAL segments, and a queued one waits for its predecessor too.
PURGE_SECONDS = 240
WAL_GC_SECONDS = 120
ATTEMPTS_PER_QUERY = 20
WALS = ("bucket", "log")
CHECKPOINTS = ("bucket", "cluster", "raft")
DATASETS = ("shop", "crm", "cop", "app", "vault", "trace", "trail")
# A file that is still being written has a suffix.
SSTABLE = re.compile(r"/sst/(.+/)?[0-9-]+$")
SYSTEM_COLUMNS = {"system.statistics": "min_value, max_value", "system.changes": "detail", "system.runs": "error"}


class Promises(dict[int, dict[str, str]]):
    """For each erasure whose receipt is not checked yet: the markers that must be gone, each with the table that it came from."""


class DeadWals(set[Path]):
    """Segments in the bucket that have erased markers. A receipt lists their stopped server, and the master must delete them."""


def _is_covered(world: World, origin: str) -> bool:
    """Whether every table with users of this origin declares its subject."""
    return all(world.model.has_subject(name) for name, table in world.model.tables.items() if table.origin == origin)


@family.step(2, number=[0, 1, 2])
def erase(world: World, number: int) -> None:
    """Erases one user of each table, also of tables that declare their subject only later."""
    model = world.model
    require(any(table.has_subject for table in model.tables.values()))
    markers = {user(name, number): name for name, table in model.tables.items() if not table.is_copy} | {user(EVENTS, number): EVENTS}
    receipt = world.retried(lambda: world.rest().post("/v1/privacy/erasures", {"subjects": list(markers)}))
    world.deployment.synchronize()
    model.erased |= markers.keys()
    model.apply_ledger()
    world.state(Promises)[receipt["id"]] = {marker: origin for marker, origin in markers.items() if _is_covered(world, origin)}


@family.step(1)
def sample_statistics(world: World) -> None:
    """Fills the planner's cache with values."""
    query_rest(world, "admin", "select max_value from system.statistics where table_name like 'shop.%'")


def _receipts(world: World) -> list[Any]:
    return list(world.get("/v1/privacy/erasures")["erasures"])


def _decoded(world: World, path: Path, content: bytes) -> bytes:
    """Prefix compression, FSST and LZ4 can each split a marker."""
    if not SSTABLE.search(str(path)):
        return b""
    # A compaction may delete the original meanwhile.
    copy = world.folder / "sstable"
    copy.write_bytes(content)
    return subprocess.run([world.deployment.binary, "inspect", "values", copy], stdout=subprocess.PIPE, check=True).stdout


def _files(world: World) -> Iterator[tuple[Path, bytes]]:
    for folder in [*DATA_FOLDERS, "backups"]:
        for path in (world.folder / folder).rglob("*"):
            with suppress(FileNotFoundError, IsADirectoryError):
                content = path.read_bytes()
                yield path.relative_to(world.folder), content + _decoded(world, path, content)


def _contains(content: bytes, marker: str) -> bool:
    """The master writes row keys as JSON arrays of bytes."""
    return marker.encode() in content or ",".join(map(str, marker.encode())).encode() in content


def _lists_file(remains: list[Any], path: Path, origin: str) -> bool:
    def lists(kind: str, text: str = "") -> bool:
        return any(entry["kind"] == kind and text in f"{entry['name']} {entry['detail']}" for entry in remains)

    if path.parts[:2] == ("backups", "cluster"):
        # A later backup of the cluster copies what the receipt lists in the cluster.
        is_copy = lists("snapshot", origin) or ("manifests" in path.parts and lists("tablet_bounds"))
        return is_copy or lists("cluster_backup", "backups/cluster") or lists("backup_ledger", "backups/cluster")
    if path.parts[0] == "backups":
        return lists("backup", "/".join(path.parts[:2]))
    if path.parts[0] == "master" or path.parts[:3] == CHECKPOINTS:
        return lists("master")
    if path.parts[:2] == WALS:
        return any(entry["kind"] == "server" and entry["name"] == path.parts[2] for entry in remains)
    if "manifest" in str(path) and lists("tablet_bounds"):
        return True
    return lists("file", path.name) or (lists("snapshot", origin) and not {"wal", "replicas"} & {*path.parts})


def _expect_gone(world: World, markers: dict[str, str], remains: list[Any]) -> None:
    tables = [table["name"] for table in world.get("/v1/tables")["tables"] if table["name"].startswith(DATASETS)]
    texts = {name: str(world.read_if_present(name, "admin")) for name in tables}
    for name, columns in SYSTEM_COLUMNS.items():
        if name not in str(remains):
            texts[name] = str(query_rest(world, "admin", f"select {columns} from {name}"))
    found = [f"{marker} of {origin} in {name}" for marker, origin in markers.items() for name, text in texts.items() if marker in text]
    for path, content in _files(world):
        present = [(marker, origin) for marker, origin in markers.items() if _contains(content, marker)]
        found += [f"{marker} of {origin} in the file {path}" for marker, origin in present if not _lists_file(remains, path, origin)]
        if present and path.parts[:2] == WALS:
            world.state(DeadWals).add(world.folder / path)
    listed = [f"{entry['kind']} {entry['name']}" for entry in remains]
    assert not found, "\n  ".join([f"erased markers are in places that the receipts omit. They list {listed}", *found])


@family.invariant
def receipts_are_true(world: World) -> None:
    promises = world.state(Promises)
    # A table without a subject may take the users back.
    for number, markers in promises.items():
        promises[number] = {marker: origin for marker, origin in markers.items() if _is_covered(world, origin)}
    receipts = _receipts(world) if promises else []
    if all(receipt["state"] == "done" for receipt in receipts):
        for number in sorted(promises):
            remains = [entry for receipt in receipts if receipt["id"] >= number for entry in receipt["remains"]]
            _expect_gone(world, promises.pop(number), remains)


def _expect_done(world: World, attempt: int) -> None:
    # An idle query worker would exit before the erasure ends, and take its cache with it.
    if attempt % ATTEMPTS_PER_QUERY == 0 and world.state(Promises):
        sample_statistics(world)
    unfinished = [receipt for receipt in _receipts(world) if receipt["state"] != "done"]
    assert not unfinished, f"erasures do not finish: {unfinished}"


def _expect_no_dead_wals(world: World) -> None:
    left = sorted(str(path) for path in world.state(DeadWals) if path.exists())
    assert not left, f"the WALs of stopped servers keep erased markers: {left}"


@family.ending
def finish(world: World) -> None:
    attempts = itertools.count()
    world.eventually(lambda: _expect_done(world, next(attempts)), PURGE_SECONDS)
    receipts_are_true(world)
    world.eventually(lambda: _expect_no_dead_wals(world), WAL_GC_SECONDS)
