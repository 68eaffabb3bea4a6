"""Sources with one topic, whose table is called `t`."""

from typing import Any

from support.servers import Stele

from .kafka_server import Topic
from .sources import Connector, apply, deploy

BY_KEY = {"key": [{"id": "int64"}], "columns": {"id": {"from": "_key"}, "v": "int64"}}
BY_OFFSET = {"key": [{"_partition": "int64"}, {"_offset": "int64"}], "columns": {"v": "int64"}}
BY_VALUE = {"key": [{"id": "int64"}], "columns": {"v": "int64"}}


def capture(stele: Stele, topic: Topic, table: Any = BY_KEY, connection: object = None, **settings: object) -> Connector:
    return deploy(stele, topic.name, connection or topic.server.url, [table | {"from": topic.name, "name": f"{topic.name}.t"}], **settings)


def discover(stele: Stele, topic: Topic, *arguments: str, query: str = "") -> tuple[Connector, str]:
    """Applies the discovered file, and returns its text. The table is called as the topic."""
    text = stele.cli("source", "discover", topic.server.url + query, f"--name={topic.name}", f"--tables={topic.name}", "--out=-", *arguments)
    apply(stele, {f"sources/{topic.name}.yaml": text})
    return Connector(stele, topic.name), text


def numbered(*numbers: int) -> list[tuple[str, object]]:
    return [(str(number), {"v": number}) for number in numbers]


def values(source: Connector) -> list[Any]:
    return [row["v"] for row in source.rows("t", "v")]


def pause(source: Connector) -> None:
    source.catch_up()
    source.request("pause")
    source.wait_for_state("paused")


def resume(source: Connector) -> None:
    source.request("resume")
    source.wait_for_state("streaming")
