"""Deploys generated queries as derived tables, changes their inputs, and compares them with PostgreSQL after each change."""

import random
from collections.abc import Iterable, Iterator
from dataclasses import replace

from harness import derived
from harness.rest import Rest, RestError
from wire import Connection, Rejection, Rows

from . import schema
from .outcomes import judge
from .queries import Queries, Query

DATASET = "changing"


def files(name: str, query: Query, refresh: str) -> dict[str, str]:
    key = {"key": {"unique": query.key}} if query.key else {}
    return derived.files([{"name": name, "sql": query.sql(DATASET), "refresh": refresh, **key}])


def change(rng: random.Random, table: str, databases: list[Connection]) -> None:
    """Deletes one key, and inserts or overwrites two."""
    keys = rng.sample(schema.IDS, 3)
    rows = [schema.row(rng, table, key) for key in keys[1:]]
    for connection, deleted in zip(databases, [keys, keys[:1]]):
        connection.must(f"delete from {DATASET}.{table} where id in ({', '.join(map(str, deleted))})")
        schema.insert(connection, DATASET, table, rows)


def compare(seed: int, numbers: Iterable[int], postgres: Connection, stele: Connection, rest: Rest) -> Iterator[tuple[str, str, str]]:
    """Yields the query, the outcome and the details of each comparison.

    Two of three tables have `refresh: incremental` if their SQL allows it, and must then run as deltas. Half of these have no key.
    """
    schema.create(seed, DATASET, schema.LAYOUTS["plain"], postgres, stele, rest)
    deployed: dict[str, tuple[Query, str]] = {}
    for number in numbers:
        name, query = f"derived.q{number}", Queries(seed, number).definition()
        query = replace(query, key=None) if number % 3 == 2 else query
        if isinstance(expected := postgres.run(query.sql(DATASET)), Rows):
            for refresh in ["incremental", "auto"] if number % 3 else ["auto"]:
                try:
                    rest.post("/v1/derived/validate", {"files": files(name, query, refresh)})
                    deployed[name] = query, refresh
                    break
                except RestError as error:
                    detail = str(error).partition('"detail":')[2] or str(error)
                    outcome = judge(expected, Rejection("", detail)) if refresh == "auto" else ("no delta plan", detail)
                    yield f"{name}: {query.sql(DATASET)}", *outcome
    rest.post("/v1/derived/apply", {"files": {path: text for name, one in deployed.items() for path, text in files(name, *one).items()}})
    rng = random.Random(seed)
    for step, table in enumerate([None, *schema.TABLES]):
        if table:
            change(rng, table, [postgres, stele])
        status = derived.settle(rest)
        for name, (query, refresh) in deployed.items():
            label, run = f"{name} after {step} changes: {query.sql(DATASET)}", status[name]["last_run"]
            yield label, *judge(postgres.run(query.sql(DATASET)), stele.run(f"select {', '.join(query.names)} from {name}"))
            if refresh == "incremental" and run["reason"] != "first build" and derived.path_of(run) != derived.DELTA:
                yield label, "no delta", run["path"]
