"""Consumers of change streams and change feeds, and the tablet procedures that they must survive."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from admin_support import DEADLINE_SECONDS, Instance
from harness.rest import Rest, wait_for

# Row key, family, qualifier and timestamp.
Cells = dict[tuple[bytes, str, bytes, int], bytes]
INT64: dict[str, Any] = {"int64_type": {"encoding": {"big_endian_bytes": {}}}}
FAMILIES = {"f": {}, "g": {}, "sum": {"value_type": {"aggregate_type": {"input_type": INT64, "sum": {}}}}}
ONE_DAY = {"retention_period": timedelta(days=1)}


def now() -> datetime:
    return datetime.now(UTC)


def run_procedure(rest: Rest, procedure: str, **options: object) -> None:
    begun = wait_for(f"a {procedure} to begin", lambda: rest.post("/v1/admin/procedures", {"procedure": procedure, **options}))
    assert not rest.ended(begun["id"]).get("error")
    rest.wait_for_tablets()


def split(rest: Rest, table: str, key: object) -> None:
    """Splits the last tablet."""
    before = rest.tablets(table)
    run_procedure(rest, "split", tablet=before[-1]["id"], at=[key])
    wait_for("the new tablets", lambda: len(rest.tablets(table)) > len(before))


def merge(rest: Rest, table: str) -> None:
    """Merges the first two tablets."""
    before = rest.tablets(table)
    run_procedure(rest, "merge", lower=before[0]["id"], upper=before[1]["id"])
    wait_for("the merged tablet", lambda: len(rest.tablets(table)) < len(before))


def read_stream(instance: Instance, table: str, **request: object) -> Any:
    request = {"table_name": instance.path(table), "heartbeat_duration": timedelta(milliseconds=100), **request}
    return instance.data.read_change_stream(request, timeout=DEADLINE_SECONDS)


def resume(*tokens: Any) -> dict[str, Any]:
    return {"continuation_tokens": {"tokens": tokens}}


def data_changes(responses: Iterable[Any]) -> Iterator[Any]:
    return (response.data_change for response in responses if "data_change" in response)


def apply_change(cells: Cells, change: Any) -> None:
    for chunk in change.chunks:
        mutation, key = chunk.mutation, change.row_key
        if "set_cell" in mutation:
            cell = mutation.set_cell
            cells[key, cell.family_name, cell.column_qualifier, cell.timestamp_micros] = cell.value
        elif "add_to_cell" in mutation:
            add = mutation.add_to_cell
            place = (key, add.family_name, add.column_qualifier.raw_value, add.timestamp.raw_timestamp_micros)
            cells[place] = (int.from_bytes(cells.get(place, b""), "big") + add.input.int_value).to_bytes(8, "big")
        else:
            for place in [place for place in cells if place[0] == key and _deletes(mutation, *place[1:])]:
                del cells[place]


def _deletes(mutation: Any, family: str, qualifier: bytes, timestamp: int) -> bool:
    if "delete_from_column" in mutation:
        column, times = (mutation.delete_from_column, mutation.delete_from_column.time_range)
        is_inside = times.start_timestamp_micros <= timestamp < (times.end_timestamp_micros or 2**63)
        return bool(is_inside and (column.family_name, column.column_qualifier) == (family, qualifier))
    return bool(mutation.delete_from_family.family_name == family)


def stored_cells(instance: Instance, table: str) -> Cells:
    cells: Cells = {}
    key, family, qualifier = b"", "", b""
    for response in instance.data.read_rows(table_name=instance.path(table)):
        for chunk in response.chunks:
            key, family, qualifier = (chunk.row_key or key, chunk.family_name or family, chunk.qualifier or qualifier)
            cells[key, family, qualifier, chunk.timestamp_micros] = chunk.value
    return cells


class StreamReplica:
    """A copy of a table that follows its change stream."""

    def __init__(self, instance: Instance, table: str) -> None:
        self.instance, self.table = instance, table
        self.cells: Cells = {}
        self.changes = 0
        initial = instance.data.generate_initial_change_stream_partitions(table_name=instance.path(table))
        self.requests: list[dict[str, Any]] = [{"partition": response.partition, "start_time": now()} for response in initial]

    def catch_up(self) -> None:
        pending, self.requests, end = self.requests, [], now()
        while pending:
            request, watermark = pending.pop(), datetime.fromtimestamp(0, UTC)
            *responses, last = read_stream(self.instance, self.table, end_time=end, **request)
            for change in data_changes(responses):
                assert watermark <= change.commit_timestamp <= end
                apply_change(self.cells, change)
                watermark, self.changes = (change.estimated_low_watermark, self.changes + 1)
                request = {"partition": request["partition"], **resume({"partition": request["partition"], "token": change.token})}
            pending += [{"partition": token.partition, **resume(token)} for token in last.close_stream.continuation_tokens]
            if not last.close_stream.continuation_tokens:
                self.requests.append(request)


class FeedReplica:
    """A copy of a table that follows its change feed."""

    def __init__(self, rest: Rest, table: str, **options: object) -> None:
        self.rest, self.path, self.request = rest, f"/v1/tables/{table}/feed", options
        self.rows: dict[str, Any] = {}

    def read_page(self) -> Any:
        page = self.rest.post(self.path, self.request)
        self.request["cursor"] = page["cursor"]
        for change in page["changes"]:
            if change["op"] == "upsert":
                self.rows[change["id"]] = change["row"]
            else:
                del self.rows[change["id"]]
        return page

    def finish_pass(self) -> list[tuple[str, Any]]:
        changes = []
        while True:
            page = self.read_page()
            changes += [(change["op"], change["row"]) for change in page["changes"]]
            if page["consistent"]:
                return changes
