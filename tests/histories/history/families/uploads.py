"""Uploads that stay open while other steps change their table."""

import time
from dataclasses import dataclass
from functools import partial

from harness.server import Server

from ..family import Family, require
from ..model import NOTES, ORDERS, VISITS
from ..protocols import ERRORS, UPLOADS, Upload
from ..world import World
from .tables import listed_tables
from .writes import store, values

family = Family("uploads")

TABLES = (ORDERS, VISITS, NOTES)
# The gateway may end an upload that pauses for longer.
MAX_PAUSE_SECONDS = 15


@dataclass(frozen=True)
class OpenUpload:
    send: Upload
    columns: list[str]
    incarnation: int
    declaration: object
    gateway: Server
    pid: int
    opened_at: float


class Uploads(dict[str, OpenUpload]):
    """By table."""


def _declaration(world: World, table: str) -> object:
    return world.applies, listed_tables(world)[table]["spec"]


@family.step(5, table=TABLES, protocol=list(UPLOADS))
def begin(world: World, table: str, protocol: str) -> None:
    require(table not in world.state(Uploads))
    stored, process = world.model.tables[table], world.gateway.process
    declared, send = _declaration(world, table), UPLOADS[protocol](world, stored)
    world.state(Uploads)[table] = OpenUpload(send, list(stored.columns), stored.incarnation, declared, process, process.pid, time.monotonic())


@family.step(2, table=TABLES, rows=partial(values, most=8))
def finish(world: World, table: str, rows: list[list[int]]) -> None:
    require(table in world.state(Uploads))
    upload, model = world.state(Uploads).pop(table), world.model
    sent = [{column: row[column] for column in upload.columns if column in row} for row in world.new_rows(table, rows)]
    has_erased = not all(model.accepts(table, row) for row in sent)
    try:
        upload.send(sent)
    except ERRORS as error:
        is_conflict = "has changed during the transaction" in str(error) and upload.declaration != _declaration(world, table)
        is_interrupted = upload.pid != upload.gateway.pid or upload.incarnation != model.tables[table].incarnation
        if not (has_erased or is_conflict or is_interrupted or time.monotonic() - upload.opened_at > MAX_PAUSE_SECONDS):
            raise
        # Some of the rows may be stored. A client sends them again.
        store(world, table, sent)
    else:
        assert not has_erased, f"an open upload to {table} accepted rows of an erased subject: {sent}"
        model.store(table, sent)
