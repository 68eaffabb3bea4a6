"""A source of the MongoDB collection `t`, whose documents have the integers `_id` and `v`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from support.servers import Stele

from .mongodb_server import Database
from .sources import Connector, deploy

TABLE: dict[str, Any] = {"from": "t", "key": [{"id": "int64"}], "columns": {"id": {"from": "_id"}, "v": "int64"}}


def capture(stele: Stele, db: Database, connection: object = None) -> Connector:
    return deploy(stele, db.name, connection or db.url, [TABLE])


def assert_equal(source: Connector, collection: Any, table: str = "t") -> None:
    rows, documents = source.rows(table, "id, v"), list(collection.find().sort("_id"))
    assert rows == [{"id": document["_id"], "v": document.get("v")} for document in documents], (rows, documents)


@contextmanager
def paused(source: Connector) -> Iterator[None]:
    source.catch_up()
    source.request("pause")
    source.wait_for_state("paused")
    yield
    source.request("resume")
    source.wait_for_state("streaming")
