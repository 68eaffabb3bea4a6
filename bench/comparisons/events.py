"""An event table with the advised key: ordinary queries straight after a load."""

from pathlib import Path

from tpch import report
from tpch.dataset import literal

from . import server, timing
from .peers import DataFusion, DuckDb
from .run import Run
from .server import Stele
from .timing import DATAFUSION, DUCKDB, STELE, Engine

ROWS_AT_SCALE_1 = 4_000_000
EVENTS_PER_USER, DAYS = 40, 90
TABLE = "raw.events"
SPEC = {
    "name": TABLE,
    "key": [{"user_id": "int64"}, {"at": "timestamp desc"}, {"event_id": "int64"}],
    "columns": {"kind": "string", "country": "string", "url": "string", "cents": "int64", "seconds": "float64"},
    "time_column": "at",
}
# Stele's `*` also has the map of undeclared attributes, which the peers lack.
COLUMNS = 'user_id, "at", event_id, kind, country, url, cents, seconds'
QUERIES = {
    "count": "select count(*) from raw.events",
    "sum": "select sum(cents) from raw.events",
    "extremes": 'select min("at"), max("at"), max(seconds) from raw.events',
    "by kind": "select kind, count(*), sum(cents), avg(seconds) from raw.events group by kind",
    "by day": 'select cast("at" as date), count(*) from raw.events group by 1',
    "one week": """select country, sum(cents) from raw.events where "at" >= '2026-03-01' and "at" < '2026-03-08' group by country""",
    "filter": "select count(*), sum(seconds) from raw.events where kind = 'purchase' and country = 'c7'",
    "text search": "select count(*) from raw.events where url like '%/77%'",
    "top rows": f"select {COLUMNS} from raw.events order by seconds desc, event_id limit 10",
    "one event": f"select {COLUMNS} from raw.events where event_id = 4242",
    "top pages": "select url, count(*) as n from raw.events group by url order by n desc, url limit 10",
    "top users": "select user_id, sum(cents) as total from raw.events where cents > 0 group by 1 order by total desc, user_id limit 10",
    "daily users": 'select cast("at" as date), count(distinct user_id) from raw.events group by 1',
    "funnel": """select count(*) from (select user_id from raw.events group by user_id
        having min(case when kind = 'view' then "at" end) < max(case when kind = 'purchase' then "at" end)) as buyers""",
    "latest per user": """select kind, count(*) from (
        select kind, row_number() over (partition by user_id order by "at" desc, event_id) as n from raw.events
        ) as ranked where n = 1 group by kind""",
    "semi join": """select country, count(*) from raw.events
        where user_id in (select user_id from raw.events where cents > 9990) group by country""",
}


class Events:
    """The rows in DuckDB. They arrive in time order, and the same id always gives the same row."""

    def __init__(self, run: Run) -> None:
        self.rows = max(int(ROWS_AT_SCALE_1 * run.scale), 10_000)
        self.file: Path = run.data.resolve() / f"events-{self.rows}.parquet"
        self.duckdb = DuckDb("raw")
        self.duckdb.query(f"create table events as {self.select(0, self.rows)}")
        if not self.file.exists():
            self.duckdb.query(f"copy events to {literal(self.file)}")

    def select(self, first: int, end: int) -> str:
        def draw(salt: str, values: int) -> str:
            return f"(hash(i || '{salt}') % {values})::bigint"

        return f"""select {draw("user", self.rows // EVENTS_PER_USER)} as user_id,
            timestamp '2026-01-01' + to_microseconds(i * {DAYS * 86_400_000_000 // self.rows}) as "at", i as event_id,
            ['view', 'view', 'view', 'view', 'view', 'click', 'click', 'search', 'cart', 'purchase'][1 + {draw("kind", 10)}] as kind,
            'c' || {draw("country", 40)} as country,
            'https://shop.example/products/' || {draw("page", 200)} * {draw("part", 200)} as url,
            case when kind in ('cart', 'purchase') then {draw("cents", 10_000)} end as cents,
            {draw("seconds", 600_000)} / 1000 as seconds
            from range({first}, {end}) as ids(i)"""

    def load(self, stele: Stele) -> None:
        if not stele.has_table(TABLE):
            stele.rest.post("/v1/tables", SPEC)
            load = stele.timed_load(lambda: stele.command("ingest", TABLE, self.file))
            report.progress(f"loaded {self.rows} events in {load.seconds:.1f} s, with {load.cpu_seconds:.1f} s of CPU")


def ordinary(run: Run) -> None:
    events = Events(run)
    title = f"{events.rows} events, straight after the load"
    peers: dict[str, Engine] = {DATAFUSION: DataFusion("raw", {"events": events.file}), DUCKDB: events.duckdb}
    with server.up(run, title) as stele:
        events.load(stele)
        timing.compare(run, title, {STELE: stele, **peers}, QUERIES, {DATAFUSION: 0.8, DUCKDB: 2.5})
