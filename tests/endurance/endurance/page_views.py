"""The whole job as a self-checking load: a stream of page views, the views of its benchmark, and reads by key."""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

import psycopg
from harness import whole_job
from harness.rest import wait_for
from support.servers import Stele

from .clients import OUTAGE_SECONDS, Schedule

BATCHES_PER_SECOND, HISTORY_ROWS, VISITORS = 4, 25_000, 2000
OPTIONS = "time_column = ts, subject = '{column: visitor}', split_at = '[[700], [1400]]'"
VIEWS = whole_job.VIEWS | {
    "active": "select page, count(*) as hits from hits where ts > now() - interval '10 seconds' group by 1",
    # Both branches count every hit, so their totals are equal at any one moment.
    "totals": """select (select coalesce(sum(hits), 0) from visitor_days)::bigint as by_visitor,
        (select coalesce(sum(hits), 0) from section_hours)::bigint as by_section""",
}
LEAVES = [*whole_job.LEAVES, "active", "totals"]
# A batch this close to its expiry may be present or absent.
EXPIRY_MARGIN_SECONDS = 2


def _execute(gateway: Stele, statement: str) -> None:
    with psycopg.connect(gateway.pg.url, autocommit=True) as connection:
        connection.execute(statement)


def _hit(number: int, at: float) -> dict[str, Any]:
    """The same arguments give the same row, so a retry adds nothing. A tenth of the rows are of one hot visitor."""
    draw = random.Random(number).randrange
    visitor = draw(VISITORS) if number % 10 else 0
    return {"visitor": visitor, "ts": datetime.fromtimestamp(at, UTC).isoformat(), "id": number, "page": draw(100), "millis": draw(9000)}


class PageViews:
    def __init__(self, gateway: Stele, rate: int, retention: int | None = None) -> None:
        """Creates the tables, a history with negative ids, and the views. `retention` is in seconds, and release 0.3.0 lacks it."""
        self._gateway, self._batch_rows = gateway, rate // BATCHES_PER_SECOND
        self._retention, self._acknowledged = retention or float("inf"), 0
        self._times: dict[int, float] = {}
        # Releases before 0.4.0 can combine inputs of different moments.
        self.clients: Schedule = {
            "hits": (self._write, 1 / BATCHES_PER_SECOND),
            "profile": (self._read_profile, 1),
            "totals": (self._check_totals, 0.5),
            "audit": (self._audit, 3),
        }
        _execute(gateway, whole_job.tables(f"{OPTIONS}, retention = '{retention} seconds'" if retention else OPTIONS))
        now, step = time.time(), (retention or whole_job.HISTORY_DAYS * whole_job.DAY_SECONDS) / HISTORY_ROWS
        gateway.rest.ingest("public.hits", (_hit(-n, now - n * step) for n in range(1, HISTORY_ROWS + 1)))
        for name, query in VIEWS.items():
            _execute(gateway, f"create materialized view {name} as {query}")

    def retain(self, seconds: int) -> None:
        self._retention = seconds
        _execute(self._gateway, f"alter table hits set (retention = '{seconds} seconds')")

    def refresh(self) -> None:
        """Each refresh takes a round of runs, so they wait together."""
        with ThreadPoolExecutor(len(LEAVES)) as pool:
            list(pool.map(lambda name: _execute(self._gateway, f"refresh materialized view {name}"), LEAVES))

    def _write(self, gateway: Stele, batch: int) -> None:
        at = self._times.setdefault(batch, time.time())
        gateway.rest.ingest("public.hits", (_hit(batch * self._batch_rows + n, at) for n in range(self._batch_rows)))
        self._acknowledged = batch + 1

    @staticmethod
    def _read_profile(gateway: Stele, turn: int) -> None:
        rows = gateway.rest.sql(f"select * from profiles where visitor = {turn % VISITORS}")
        assert len(rows) <= 1, f"a visitor has several profiles: {rows}"

    def _check_totals(self, gateway: Stele, _: int) -> None:
        answer = gateway.rest.post("/v1/sql", {"query": "select by_visitor, by_section from totals"})
        [(by_visitor, by_section)] = answer["rows"]
        assert by_visitor == by_section, f"an impossible total at {time.strftime('%X', time.gmtime())}: {answer}"

    def _audit(self, gateway: Stele, _: int) -> None:
        """Every acknowledged batch is complete until it expires, and absent after that."""
        batches, expired = range(self._acknowledged), time.time() - self._retention - EXPIRY_MARGIN_SECONDS
        found = dict(gateway.rest.sql(f"select id / {self._batch_rows}, count(*) from hits where id >= 0 group by 1"))
        retained = time.time() - self._retention + EXPIRY_MARGIN_SECONDS
        wrong = {batch: found.get(batch) for batch in batches if self._times[batch] > retained and found.get(batch) != self._batch_rows}
        assert not wrong, f"acknowledged batches of {self._batch_rows} rows have these counts: {wrong}"
        assert not [batch for batch in found if self._times[batch] < expired], "expired rows are visible"

    def erase_a_visitor(self) -> None:
        """The visitor's row lies in the future, so that expiry cannot do the erasure's work."""
        rest, tables = self._gateway.rest, ["hits", "visitor_days", "latest", "visits", "recent", "profiles"]

        def holders() -> list[str]:
            return [table for table in tables if rest.sql(f"select 1 from {table} where visitor = {VISITORS}")]

        rest.ingest("public.hits", [_hit(-1, time.time() + 3600) | {"visitor": VISITORS}])
        wait_for("the visitor in all views", lambda: holders() == tables, OUTAGE_SECONDS)
        receipt = rest.post("/v1/privacy/erasures", {"subjects": [str(VISITORS)]})
        path = f"/v1/privacy/erasures/{receipt['id']}"
        try:
            wait_for("the erasure", lambda: rest.get(path)["state"] == "done", 5 * OUTAGE_SECONDS)
        except AssertionError as error:
            raise AssertionError(f"{error}: {rest.get(path)}") from error
        assert not holders(), f"the erased visitor is still in {holders()}"

    def verify(self) -> None:
        """Checks the rows, and compares each view with its SQL. The load must have stopped."""
        rest = self._gateway.rest
        self._audit(self._gateway, 0)
        self.refresh()
        keeps_history = self._retention > 2 * whole_job.HISTORY_DAYS * whole_job.DAY_SECONDS
        if keeps_history:
            assert rest.sql("select count(*) from hits where id < 0") == [[HISTORY_ROWS]], "rows of the history are missing"
        for name, query in VIEWS.items():
            # A result that changes with time can only be compared at the moment for which its rows stand.
            report = rest.post(f"/v1/derived/public.{name}/verify?recompute=true")
            assert report["state"] == "sound", f"{name} differs from its SQL: {report}"
            if keeps_history and name not in ("recent", "active", "profiles"):
                assert sorted(rest.sql(f"select * from {name}")) == sorted(rest.sql(query)), f"{name} differs from its SQL"
