"""Derived tables over events that outgrow the memory of a 2 GiB container."""

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import replace

from maintenance.deployment import Build, Cost, Deployment
from tpch import report
from tpch.dataset import literal

from . import weeks
from .run import Run
from .weeks import TABLE, Events

# The modulus of checksums, and a number for a value of each type that is not one.
PRIME = 2**31 - 1
AS_NUMBER = {"VARCHAR": "ascii({0}) * 256 + length({0})"}
IN_TIME = 'partition by user_id order by "at"'
# An undeclared attribute in Stele, and a column in DuckDB.
COUNTRY = "attrs->>'country'"
QUERIES = {
    "running_total": f"select user_id, event_id, (sum(cents) over ({IN_TIME}))::bigint as total from {TABLE}",
    "next_event": f"""select earlier.{COUNTRY} as country, count(*) as pairs, sum(later.cents)::bigint as cents
        from {TABLE} earlier join {TABLE} later on later.event_id = earlier.event_id + 1 group by 1""",
}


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


def build_tables(run: Run, deployment: Deployment, events: Events, names: Iterable[str]) -> Iterator[tuple[str, Cost]]:
    """Builds one table after the other. A failed or wrong table ends the measurement."""
    with deployment.duckdb:
        deployment.sources.append(TABLE)
        for name in names:
            try:
                cost = deployment.deploy({f"app.{name}": QUERIES[name]})
                report.progress(f"{cost.cpu_seconds:.2f} CPU-s, {sorted({str(one['execution']) for one in cost.runs})}")
                check(deployment, events, name)
            except (AssertionError, SystemExit) as error:
                run.fail(f"{name} of {events.rows} events: {error}")
                return
            yield name, cost


def in_one_process(run: Run, events: Events) -> dict[str, Cost]:
    """The first builds, with their state, indexes and compactions. Each table has its own server, which frees its disk space."""
    tables: dict[str, Cost] = {}
    with run.scratch() as folder:
        for name in QUERIES:
            with weeks.loaded(replace(run, reuse=run.reuse or folder), events, name) as stele:
                tables.update(build_tables(run, Deployment(Build(run.binary), stele.process, folder), events, [name]))
    return tables
