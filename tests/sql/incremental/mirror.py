"""The same tables and definitions in Stele and in DuckDB. Each definition is deployed once for each refresh mode."""

import json
import re
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
from harness import derived, processes
from harness.derived import BY_KEY, BY_PREFIX, DELTA, WHOLE, Spec
from harness.rest import Rest

Row = dict[str, Any]
Bag = Counter[tuple[object, ...]]

# In SQL, these precede the name of a raw table, and that of an earlier definition.
RAW, OWN = "<raw>.", "<own>."
# The paths that a run after the first build may take, by `refresh`.
FORCED = {"incremental": [DELTA], "full": [WHOLE]}
# The same for `refresh: auto`, by the value of STELE_TEST_REFRESH_PATH. Not every change can be traced to keys.
AUTO = {"delta": [DELTA], "keys": [BY_KEY, BY_PREFIX, WHOLE], "whole": [WHOLE], "random": [DELTA, BY_KEY, BY_PREFIX, WHOLE]}
BATCH_ROWS = 5000
# DuckDB's default ASOF operator matches some rows with a null time or key.
DUCKDB_SETTINGS = "pragma disable_optimizer; set debug_asof_iejoin = true"
# Engines round averages differently.
DIGITS = 9


@dataclass(frozen=True)
class Definition:
    name: str
    sql: str
    # Further keys of the definition's file.
    options: Spec = field(default_factory=dict)
    # The query that has the table's rows, if `sql` does not.
    meaning: str | None = None


@dataclass
class Table:
    """A raw table. `id` identifies a row, and the row key may have further parts."""

    spec: Spec
    rows: dict[int, Row] = field(default_factory=dict)

    @property
    def key_types(self) -> dict[str, str]:
        return {name: kind.split()[0] for part in self.spec["key"] if isinstance(part, dict) for name, kind in part.items()}

    @property
    def types(self) -> dict[str, str]:
        return self.key_types | dict(self.spec["columns"])

    def key(self, row: Row) -> Row:
        return {name: row.get(name) for name in self.key_types}


def canonical(value: object) -> object:
    """A value in a form that does not depend on the engine. Stele's values come from JSON."""
    if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
        return value.isoformat() if isinstance(value, date) else value
    number = Decimal(value)
    if not number.is_finite():
        return str(number)
    return int(number) if number == int(number) else float(f"{number:.{DIGITS}g}")


def bag(rows: Iterable[Iterable[object]]) -> Bag:
    return Counter(tuple(map(canonical, row)) for row in rows)


def difference(expected: Bag, found: Bag) -> str:
    return f"lacks {list((expected - found).elements())[:6]}, and has too many of {list((found - expected).elements())[:6]}"


@contextmanager
def server(binary: Path, auto: str | None = None) -> Iterator[Rest]:
    """`auto` replaces the choice by cost, and is a key of `AUTO`. No table may have repaired itself in the end."""
    variables = {"STELE_TEST_REFRESH_PATH": auto} if auto else {}
    with (
        tempfile.TemporaryDirectory() as folder,
        processes.up(binary, Path(folder), "--workers=2", *processes.FREE_PG_PORT, variables=variables) as process,
    ):
        yield process.rest
        assert process.rest.metric("stele_derived_repairs_total") == 0, process.output()[-3000:]


class Mirror:
    """The raw tables are in the dataset `name`. Each key of `modes` adds a dataset of derived tables, with that `refresh`."""

    def __init__(self, rest: Rest, name: str, modes: Mapping[str, str], auto: str | None = None) -> None:
        """`auto` is the server's STELE_TEST_REFRESH_PATH."""
        self.rest, self.name = rest, name
        self.allowed = FORCED | {"auto": AUTO[auto or "random"]}
        self.modes = {f"{name}_{variant}": mode for variant, mode in modes.items()}
        self.tables: dict[str, Table] = {}
        self.definitions: list[Definition] = []
        # The `refresh` and the status of each derived table.
        self.refresh: dict[str, str] = {}
        self.status: dict[str, Any] = {}
        # The checked runs after first builds, by dataset and path.
        self.paths: Counter[tuple[str, str]] = Counter()
        # The tables whose next run may be a rebuild, because it creates their state.
        self.stateless: set[str] = set()
        self._duckdb = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
        self._duckdb.execute(f"{DUCKDB_SETTINGS}; create schema {name}; create schema own")

    def create(self, name: str, columns: Mapping[str, str], key: Sequence[object] = ({"id": "int64"},), **options: object) -> None:
        spec = {"name": f"{self.name}.{name}", "key": key, "columns": columns, "undeclared": "none", **options}
        table = self.tables[name] = Table(spec)
        derived.apply(self.rest, [], [spec])
        declared = ", ".join(f'"{column}" {kind}' for column, kind in table.types.items())
        self._duckdb.execute(f"create table {self.name}.{name} ({declared})")

    def write(self, name: str, rows: Iterable[Row] = (), deleted: Iterable[int] = ()) -> None:
        """Replaces and deletes rows, by `id`."""
        table, rows = self.tables[name], list(rows)
        old = [table.rows.pop(key) for key in [*deleted, *(row["id"] for row in rows)] if key in table.rows]
        table.rows |= {row["id"]: row for row in rows}
        gone = [row for row in old if table.key(row) != table.key(table.rows.get(row["id"], {}))]
        if mutations := [*({"key": table.key(row), "delete": "row"} for row in gone), *({"set": row} for row in rows)]:
            for start in range(0, len(mutations), BATCH_ROWS):
                answer = self.rest.post(f"/v1/tables/{self.name}.{name}/rows?mode=replace", {"rows": mutations[start : start + BATCH_ROWS]})
                assert '"ok": false' not in json.dumps(answer), answer
        self.copy_to_duckdb(name)

    def copy_to_duckdb(self, name: str) -> None:
        table = self.tables[name]
        self._duckdb.execute(f"delete from {self.name}.{name}")
        rows = [
            ", ".join("null" if row.get(column) is None else f"'{row[column]}'" for column in table.types) for row in table.rows.values()
        ]
        if rows:
            self._duckdb.execute(f"insert into {self.name}.{name} values ({'), ('.join(rows)})")

    def flush(self, table: str) -> None:
        self.rest.ended(self.rest.post("/v1/admin/procedures", {"procedure": "flush", "table": table})["id"])

    def _sql(self, template: str, dataset: str) -> str:
        return template.replace(RAW, f"{self.name}.").replace(OWN, f"{dataset}.")

    def specs(self, definitions: Iterable[Definition]) -> list[Spec]:
        return [
            {"name": name, "sql": self._sql(one.sql, dataset), "refresh": self.refresh.get(name, mode), **one.options}
            for one in definitions
            for dataset, mode in self.modes.items()
            for name in [f"{dataset}.{one.name}"]
        ]

    def deploy(self, definitions: Iterable[Definition]) -> list[str]:
        """Builds the tables, and returns the differences."""
        for one in definitions:
            self.definitions.append(one)
            self._duckdb.execute(f"create view own.{one.name} as {self._sql(one.meaning or one.sql, 'own')}")
        self.refresh = {spec["name"]: spec["refresh"] for spec in self.specs(self.definitions)}
        return self._apply()

    def switch(self, modes: Mapping[str, str]) -> list[str]:
        """Changes the `refresh` of some tables, and returns the differences."""
        self.stateless |= {name for name, mode in modes.items() if mode != self.refresh[name]}
        self.refresh |= modes
        return self._apply()

    def _apply(self) -> list[str]:
        derived.apply(self.rest, self.specs(self.definitions), [table.spec for table in self.tables.values()])
        return self.compare()

    @contextmanager
    def one_run(self) -> Iterator[None]:
        """Each table gets all writes of the block in one run, so that `compare` sees every publish."""
        depths: dict[str, int] = {}
        for one in self.definitions:
            inputs = depths.keys() & re.findall(rf"{re.escape(OWN)}(\w+)", one.sql)
            depths[one.name] = max((depths[name] + 1 for name in inputs), default=0)
        with ExitStack() as stack:
            for depth in sorted(set(depths.values()), reverse=True):
                stack.enter_context(derived.paused(self.rest, [name for name in self.refresh if depths[name.partition(".")[2]] == depth]))
                if depth:
                    # A table that was due before its input would overtake it, and run again afterwards.
                    stack.callback(derived.settle, self.rest)
            yield

    def stored(self, table: str, columns: Sequence[str]) -> list[list[Any]]:
        """Reads without SQL, which is the cheapest way."""
        rows: list[Row] = []
        token: str | None = ""
        while token is not None:
            page = self.rest.get(f"/v1/tables/{table}/rows?limit=1000" + f"&page_token={token}" * bool(token))
            rows, token = rows + page["rows"], page.get("next_page_token")
        assert all(row.keys() <= set(columns) for row in rows), f"{table} has other columns than {columns}: {rows[0]}"
        return [[row.get(column) for column in columns] for row in rows]

    def compare(self) -> list[str]:
        """Waits for the runs. Returns how the tables differ from DuckDB and from a fresh evaluation, and each unexpected path."""
        before, self.status = self.status, derived.settle(self.rest)
        problems = []
        for one in self.definitions:
            names = [f"{dataset}.{one.name}" for dataset in self.modes]
            ran = [name for name in names if self.status[name].get("last_run") != before.get(name, {}).get("last_run")]
            found = [problem for name in ran if name in before for problem in self._check_run(name, before[name])]
            problems += [f"{problem}\n    {self._sql(one.sql, 'own')}" for problem in found + self._check_rows(one, names, bool(ran))]
        return problems

    def verify(self, names: Iterable[str]) -> list[str]:
        """Returns the tables whose rows differ from their checksums, or from a recomputation."""
        results = [self.rest.post(f"/v1/derived/{name}/verify?recompute=true") for name in names]
        return [f"`verify` reports {result}" for result in results if result["state"] != "sound"]

    def _check_run(self, name: str, before: Spec) -> Iterator[str]:
        run = self.status[name]["last_run"]
        path = derived.path_of(run)
        self.paths[name.partition(".")[0].removeprefix(f"{self.name}_"), path] += 1
        if path not in self.allowed[self.refresh[name]] and not (name in self.stateless and path == WHOLE):
            yield f"{name} has `refresh: {self.refresh[name]}`, but took the path '{run['path']}'"
        if self.status[name]["version"] > before["version"] + 1:
            yield f"{name} has published a version that was not compared"
        self.stateless.discard(name)

    def _check_rows(self, one: Definition, names: list[str], has_run: bool) -> list[str]:
        result = self._duckdb.sql(f"select * from own.{one.name}")
        expected = bag(result.fetchall())
        found = {name: bag(self.stored(name, result.columns)) for name in names}
        if has_run:
            request = {"sql": self._sql(one.meaning or one.sql, next(iter(self.modes))), "sql_version": 2}
            found[f"a fresh evaluation of {one.name}"] = bag(self.rest.post("/v1/sql", request)["rows"])
        paths = {name: self.status[name]["last_run"]["path"] for name in names}
        return [
            f"compared with DuckDB, {name} {difference(expected, rows)} (path '{paths.get(name)}')"
            for name, rows in found.items()
            if rows != expected
        ]
