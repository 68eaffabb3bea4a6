"""Times, and tables with a history."""

import time
from datetime import UTC, datetime
from typing import Any

from support.servers import Stele


def now() -> str:
    """A time that lies after every earlier request, and before every later one."""
    time.sleep(0.01)
    text = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    time.sleep(0.01)
    return text


def parsed(time: str) -> datetime:
    return datetime.fromisoformat(time)


def create(stele: Stele, name: str, **keys: object) -> None:
    stele.rest.post("/v1/tables", {"name": name, "key": [{"id": "int64"}], "columns": {"plan": "string"}, "history": "1h", **keys})


def write(stele: Stele, name: str, ids: range, plan: str) -> None:
    stele.rest.ingest(name, [{"id": i, "plan": plan} for i in ids])


def as_of(name: str, at: str | None) -> str:
    return f"{name} for system_time as of '{at}'" if at else name


def plans(stele: Stele, name: str, at: str | None = None) -> Any:
    """The number of rows of each plan."""
    return dict(stele.rest.sql(f"select plan, count(*) from {as_of(name, at)} group by 1"))


def dropped(stele: Stele, name: str) -> list[Any]:
    return [table for table in stele.rest.get("/v1/admin/dropped-tables")["tables"] if table["name"] == name]
