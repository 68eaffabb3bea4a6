"""Stele's whole job: a stream of page views with a retention, a DAG of plain SQL on it, and reads by key."""

import random
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import psycopg

from .processes import Process

DAY_SECONDS = 86_400
HISTORY_DAYS = 30
ROWS_PER_VISITOR = 50
BATCH_ROWS = 5000
# Inputs come before their readers.
VIEWS = {
    "visitor_days": "select visitor, ts::date as day, count(*) as hits, sum(millis) as millis from hits group by 1, 2",
    "section_hours": "select section, date_trunc('hour', ts) as hour, count(*) as hits from hits join pages using (page) group by 1, 2",
    "latest": "select distinct on (visitor) visitor, page from hits order by visitor, ts desc, id",
    "visits": """select visitor, count(*) filter (where previous is null or ts > previous + interval '30 minutes') as visits
        from (select visitor, ts, lag(ts) over (partition by visitor order by ts, id) as previous from hits) h group by 1""",
    "recent": """select visitor, count(*) as week, count(*) filter (where ts > now() - interval '1 day') as day,
        count(*) filter (where ts > now() - interval '1 hour') as hour from hits where ts > now() - interval '7 days' group by 1""",
    "daily": "select day, count(*) as visitors from visitor_days group by 1",
    "profiles": "select visitor, page, visits, week from latest join visits using (visitor) left join recent using (visitor)",
}
ON_THE_STREAM = ["visitor_days", "section_hours", "latest", "visits", "recent"]
LEAVES = ["section_hours", "daily", "profiles"]


def tables(options: str = f"time_column = ts, retention = '{3 * HISTORY_DAYS} days'") -> str:
    """The statements that create the inputs. `options` are those of the stream's table."""
    return f"""
        create table hits (visitor bigint, ts timestamptz, id bigint, page bigint, millis bigint, primary key (visitor, ts desc, id))
            with ({options});
        create table pages (page bigint primary key, section text);
        insert into pages select n, 's' || n % 7 from generate_series(0, 99) n"""


@dataclass(frozen=True)
class Runs:
    count: int
    deltas: int
    rows_read: int


class Dag:
    def __init__(self, server: Process) -> None:
        """Creates the inputs, with an empty stream."""
        self.server = server
        self.sql = self.connect()
        self.sql.execute(tables())

    def connect(self) -> Any:
        return psycopg.connect(host="127.0.0.1", port=self.server.pg_port, user="stele", password=self.server.rest.token, autocommit=True)

    def create_views(self) -> None:
        for name, query in VIEWS.items():
            self.sql.execute(f"create materialized view {name} as {query}")

    def refresh(self) -> None:
        for name in LEAVES:
            self.sql.execute(f"refresh materialized view {name}")

    def runs(self, since: float) -> dict[str, Runs]:
        query = """select split_part(table_name, '.', 2), count(*), count(*) filter (where path like 'delta%%'), sum(rows_in)
            from system.runs where started_at >= %s group by 1"""
        return {name: Runs(*map(int, counts)) for name, *counts in self.sql.execute(query, [datetime.fromtimestamp(since, UTC)])}

    def wrong_views(self) -> list[str]:
        """The views that differ from their SQL, at the versions and times for which their rows stand."""
        return [name for name in VIEWS if self.server.rest.post(f"/v1/derived/public.{name}/verify?recompute=true")["state"] != "sound"]


class Job(Dag):
    def __init__(self, server: Process, history: int) -> None:
        """Loads `history` rows, and creates the views."""
        super().__init__(server)
        self.visitors, self.written = history // ROWS_PER_VISITOR, 0
        self.random = random.Random(history)
        now = time.time()
        for first in range(0, history, BATCH_ROWS):
            self.write([now - HISTORY_DAYS * DAY_SECONDS * (1 - n / history) for n in range(first, min(history, first + BATCH_ROWS))])
        self.create_views()

    def write(self, times: list[float]) -> None:
        """One row at each time. A tenth of them are of one hot visitor."""
        rows = [
            {
                "visitor": self.random.randrange(self.visitors) if n % 10 else 0,
                "ts": datetime.fromtimestamp(at, UTC).isoformat(),
                "id": n,
                "page": self.random.randrange(100),
                "millis": self.random.randrange(9000),
            }
            for n, at in enumerate(times, self.written)
        ]
        self.written += len(rows)
        self.server.rest.ingest("public.hits", rows)
