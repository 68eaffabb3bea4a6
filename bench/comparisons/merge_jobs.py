"""Derived tables over events that outgrow the memory of a 2 GiB container."""

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from maintenance.deployment import Build, Cost, Deployment
from tpch import report
from tpch.dataset import literal

from . import weeks
from .run import Run
from .weeks import TABLE, Events

# The modulus of checksums, and a number for a value of each type that is not one.
PRIME = 2**31 - 1
AS_NUMBER = {"VARCHAR": "ascii({0}) * 256 + length({0})", "DATE": "cast(extract(doy from {0}) as bigint)"}
IN_TIME = 'partition by user_id order by "at"'
# An undeclared attribute in Stele, and a column in DuckDB.
COUNTRY = "attrs->>'country'"
QUERIES = {
    "running_total": f"select user_id, event_id, (sum(cents) over ({IN_TIME}))::bigint as total from {TABLE}",
    "latest_per_user": f"""select user_id, event_id, kind from
        (select user_id, event_id, kind, row_number() over ({IN_TIME} desc) as n from {TABLE}) as ranked where n = 1""",
    "sessions": f"""with gaps as (select user_id, "at", event_id, cents,
            case when "at" <= lag("at") over ({IN_TIME}) + interval '6 hours' then 0 else 1 end as is_first from {TABLE}),
        numbered as (select user_id, event_id, cents, (sum(is_first) over ({IN_TIME}))::bigint as visit from gaps)
        select user_id, visit, min(event_id) as first_event, count(*) as events, sum(cents)::bigint as cents from numbered group by 1, 2""",
    "distinct_count": f"""select cast("at" as date) as event_day, count(distinct user_id) as users, count(distinct event_id) as events
        from {TABLE} group by 1""",
    "self_join": f"""select seen.user_id, count(*) as pairs, sum(bought.cents)::bigint as cents from {TABLE} seen join {TABLE} bought
        on bought.user_id = seen.user_id and bought."at" > seen."at" and bought."at" <= seen."at" + interval '1 day'
        where seen.kind = 'view' and bought.kind = 'purchase' group by 1""",
    "next_event": f"""select earlier.{COUNTRY} as country, count(*) as pairs, sum(later.cents)::bigint as cents
        from {TABLE} earlier join {TABLE} later on later.event_id = earlier.event_id + 1 group by 1""",
}


@dataclass
class Built:
    """The first build of one table, with its state, its indexes and the compactions that follow."""

    cost: Cost

    @property
    def executions(self) -> list[str]:
        return list(dict.fromkeys(str(run["execution"]) for run in self.cost.runs))

    @property
    def seconds(self) -> float:
        return self.cost.total("duration_ms") / 1000


def check(deployment: Deployment, events: Events, name: str) -> None:
    """Compares the count and a checksum of all rows with DuckDB's, which are kept beside the events."""
    peer, query = events.duckdb, QUERIES[name].replace(COUNTRY, "country")
    peer.query(f"set memory_limit = '4GB'; create or replace view {TABLE} as from {literal(events.file)}")
    values = [AS_NUMBER.get(str(kind), "{0}").format(column) for column, kind, *_ in peer.query(f"describe {query}")()]
    terms = " + ".join(f"cast(coalesce({value} + 1, 0) as bigint) * {pow(48_271, at + 3, PRIME)}" for at, value in enumerate(values))

    def checksum(rows: str) -> str:
        return f"select count(*), cast(sum(h * h % {PRIME}) as bigint) from (select ({terms}) % {PRIME} as h from {rows}) as hashed"

    sql = checksum(f"({query})")
    kept = events.file.with_suffix(f".{hashlib.sha256(sql.encode()).hexdigest()[:16]}.json")
    if not kept.exists():
        kept.write_text(json.dumps(peer.query(sql)()[0]))
    [found] = deployment.rest.post("/v1/sql", {"query": checksum(f"app.{name}"), "sql_version": 2})["rows"]
    if list(map(int, found)) != json.loads(kept.read_text()):
        raise AssertionError(f"its count and checksum are {found}, and DuckDB's {kept.read_text()}")


def build_tables(run: Run, deployment: Deployment, events: Events, names: Iterable[str]) -> Iterator[tuple[str, Built]]:
    """Builds one table after the other. A failed or wrong table ends the measurement."""
    with deployment.duckdb:
        deployment.sources.append(TABLE)
        for name in names:
            try:
                cost = deployment.deploy({f"app.{name}": QUERIES[name]})
                built = Built(cost)
                report.progress(f"{cost.cpu_seconds:.2f} CPU-s, {built.executions}")
                check(deployment, events, name)
            except (AssertionError, SystemExit) as error:
                run.fail(f"{name} of {events.rows} events: {error}")
                return
            yield name, built


def in_one_process(run: Run, events: Events) -> dict[str, Built]:
    """Each table has its own server, which frees its disk space."""
    tables: dict[str, Built] = {}
    with run.scratch() as folder:
        for name in run.tables or QUERIES:
            with weeks.loaded(replace(run, reuse=run.reuse or folder), events, name) as stele:
                tables.update(build_tables(run, Deployment(Build(run.binary), stele.process, folder), events, [name]))
    return tables


def runs(run: Run) -> None:
    small, large = weeks.sizes(run)
    sizes = {rows: in_one_process(run, Events(run, rows)) for rows in (small, large)}
    lines = [
        [name, rows, built.cost.total("rows_out"), f"{built.seconds:.1f}", f"{built.cost.cpu_seconds:.1f}", "; ".join(built.executions)]
        for rows, tables in sizes.items()
        for name, built in tables.items()
    ]
    report.table("First builds", ["Table", "Events", "Rows", "Seconds", "CPU seconds", "Execution"], lines)
    for name, built in sizes[large].items():
        if name in sizes[small]:
            growth = built.cost.cpu_seconds / sizes[small][name].cost.cpu_seconds
            run.at_most(f"{name}: CPU at {large} events ÷ at {small}", growth, 13)
