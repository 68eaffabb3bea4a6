"""A steady, self-checking load: ingest, row reads, SQL, metrics, a source, derived tables and an export.

It uses only features of release 0.2.0. It overwrites a fixed set of rows, so only its samples add data.
"""

from collections.abc import Sequence
from typing import Any
from urllib.parse import urlencode

import psycopg
from harness.rest import Rest, wait_for
from kit.postgres_server import Database
from support.servers import Stele

from .clients import OUTAGE_SECONDS, Clients, Schedule

EVENTS, SAMPLES = "load.events", "load.samples"
SHARDS, SLOTS, ROWS_PER_SLOT, ITEMS, SERIES = 4, 100, 100, 20, 50
FIRST_SECOND = 1_767_225_600
DEFINITIONS = {
    "load.by_item": f"select item, count(*) as events, sum(batch) as batches, max(ratio) as ratio from {EVENTS} group by item",
    "load.priced": "select i.item, i.events, i.batches * p.cents as cents from load.by_item i join stock.prices p on p.item = i.item",
    "load.by_slot": f"select slot, count(distinct item) as items, min(batch) as batch from {EVENTS} group by slot",
}


def prepare(database: Database) -> dict[str, Any]:
    """Creates the source's table, and returns the project's files."""
    database.sql("create table prices (item bigint primary key, cents bigint)")
    database.sql(f"insert into prices select item, 1 from generate_series(0, {ITEMS - 1}) item")
    prices = {"from": "public.prices", "name": "stock.prices", "key": [{"item": "int64"}], "columns": {"cents": "int64"}}
    files: dict[str, Any] = {f"derived/{name}.yaml": {"name": name, "sql": sql} for name, sql in DEFINITIONS.items()}
    files["derived/load.priced.yaml"] |= {"key": {"unique": ["item"]}, "exports": [{"name": "out", "connection": database.url, "to": "priced"}]}
    files["sources/stock.yaml"] = {"name": "stock", "connection": database.url, "tables": [prices]}
    files[f"sources/{SAMPLES}.yaml"] = {"name": SAMPLES, "metrics": {"retention": {"raw": "100y", "hourly": "forever"}}}
    files[f"sources/{EVENTS}.yaml"] = {
        "name": EVENTS,
        "key": [{"shard": "int64"}, {"slot": "int64"}, {"n": "int64"}],
        "columns": {"batch": "int64", "item": "int64", "ratio": "float64", "text": "string"},
        "split_at": [[shard] for shard in range(1, SHARDS)],
    }
    return files


def _rows(batch: int) -> list[dict[str, Any]]:
    shared = {"slot": batch % SLOTS, "batch": batch, "text": f"batch {batch} " * 8}
    return [{"shard": n % SHARDS, "n": n, "item": (batch // 7 + n * n) % ITEMS, "ratio": batch / 4, **shared} for n in range(ROWS_PER_SLOT)]


class Workload(Clients):
    """`more` adds the clients of another load."""

    def __init__(self, gateways: Sequence[Stele], database: Database, more: Schedule | None = None) -> None:
        self._database = database
        clients: Schedule = {
            "ingest": (self._ingest, 0.25),
            "sql": (self._query, 2),
            "metrics": (self._scrape, 1),
            "source": (self._change_price, 1),
        }
        super().__init__(gateways, clients | (more or {}))

    @staticmethod
    def _ingest(gateway: Stele, batch: int) -> None:
        """Also reads the batch that the next turn overwrites, which would hide its loss."""
        gateway.rest.ingest(EVENTS, _rows(batch))
        oldest = max(0, batch + 1 - SLOTS)
        pages = [gateway.rest.get(f"/v1/tables/{EVENTS}/rows?shard={shard}&slot={oldest % SLOTS}") for shard in range(SHARDS)]
        found = sorted((row for page in pages for row in page["rows"]), key=lambda row: row["n"])
        assert found == _rows(oldest), f"the acknowledged batch {oldest} is now {found}"

    def _query(self, gateway: Stele, _: int) -> None:
        written = self.turns["ingest"]
        with psycopg.connect(gateway.pg.url, autocommit=True) as connection:
            [(rows, ratio)] = connection.execute(f"select count(*), max(ratio) from {EVENTS} where text like 'batch%'").fetchall()
            connection.execute(f"select e.batch, p.cents from {EVENTS} e join load.priced p using (item) order by 1 desc limit 5")
        assert min(written, SLOTS) * ROWS_PER_SLOT <= rows <= SLOTS * ROWS_PER_SLOT, f"{rows} rows after {written} batches"
        assert 4 * (ratio or 0) >= written - 1, f"the scan has missed batch {written - 1}"

    @staticmethod
    def _scrape(gateway: Stele, turn: int) -> None:
        second = FIRST_SECOND + turn
        lines = "".join(f"cpu,host=h{host} used={turn} {second}\n" for host in range(SERIES))
        gateway.rest.text("POST", f"/write?table={SAMPLES}&precision=s", lines)
        found = gateway.rest.get("/api/v1/query?" + urlencode({"table": SAMPLES, "query": "sum(cpu_used)", "time": second}))
        assert [float(one["value"][1]) for one in found["data"]["result"]] == [SERIES * turn], f"scrape {turn} reads as {found}"

    def _change_price(self, _: Stele, turn: int) -> None:
        self._database.sql(f"update prices set cents = {turn} where item = {turn % ITEMS}")

    def wait_for_export(self) -> None:
        """Waits until a derived table has a new batch, and then until the export changes its target."""
        batch = self.turns["ingest"]
        for gateway in self._gateways:
            self._wait_for_batch(gateway.rest, batch)
        wait_for("the export's table", lambda: self._database.sql("select to_regclass('priced') as found")[0]["found"])
        before = self._upstream("select item, cents from priced")
        wait_for("the export to advance", lambda: self._upstream("select item, cents from priced") != before, OUTAGE_SECONDS)

    @staticmethod
    def _wait_for_batch(rest: Rest, batch: int) -> None:
        wait_for(f"a run with batch {batch}", lambda: rest.sql(f"select 1 from load.by_item where 4 * ratio >= {batch}"), OUTAGE_SECONDS)

    def _upstream(self, query: str) -> list[list[Any]]:
        return sorted(list(row.values()) for row in self._database.sql(query))

    def verify(self) -> None:
        """Compares all tables with what was acknowledged. The load must have stopped."""
        batches = range(self.turns["ingest"])[-SLOTS:]
        for gateway in self._gateways:
            rest = gateway.rest
            found = rest.sql(f"select batch, count(*) from {EVENTS} group by 1 order by 1")
            assert found == [[batch, ROWS_PER_SLOT] for batch in batches], f"{EVENTS} has {found}, not the batches in {batches}"
            samples = [[SERIES * self.turns["metrics"]]]
            _converges(rest, f"select count(*) from {SAMPLES}", samples)
            _converges(rest, f"select sum(count) from {SAMPLES}_hourly", samples)
            _converges(rest, "select item, cents from stock.prices", self._upstream("select item, cents from prices"))
            for name, sql in DEFINITIONS.items():
                result = rest.post("/v1/sql", {"query": sql})
                _converges(rest, f"select {', '.join(column['name'] for column in result['columns'])} from {name}", result["rows"])
        priced = sorted(self._gateways[0].rest.sql("select item, events, cents::bigint from load.priced"))
        assert priced, "load.priced is empty"
        wait_for("the export to equal its table", lambda: self._upstream("select item, events, cents from priced") == priced, OUTAGE_SECONDS)


def _converges(rest: Rest, query: str, expected: list[list[Any]]) -> None:
    wait_for(f"`{query}` to return {expected}", lambda: sorted(rest.sql(query)) == sorted(expected), OUTAGE_SECONDS)
