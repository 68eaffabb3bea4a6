"""The model: the rows, declarations and policies that the cluster must have. SQLite evaluates the definitions."""

import hashlib
import re
import sqlite3
from collections.abc import Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

Row = dict[str, Any]

ORDERS, VISITS, NOTES, PEOPLE = "shop.orders", "shop.visits", "shop.notes", "crm.people"
COPIES = ("copies.a", "copies.b")
REGIONS = ("eu", "uk", "us")
USERS = 6
IDS = range(2 * USERS)
TYPES = {"id": "int64", "user_id": "string", "region": "string", "amount": "int64", "email": "string", "phone": "string", "note": "string"}
FIRST_COLUMNS = ("id", "user_id", "region", "amount", "email")
# Their values are markers: they name the user and the column, and differ in each write.
MARKER_COLUMNS = ("email", "phone", "note")


def user(origin: str, number: int) -> str:
    """The marker that identifies a user. Each original table has its own users. A hash survives LZ4, so a search of files finds it."""
    return "u" + hashlib.sha256(f"{origin} {number % USERS}".encode()).hexdigest()[:15]


def production_name(name: str) -> str:
    return re.sub(r"__\w+\.", ".", name)


@dataclass
class Table:
    """A raw table. A copy has the users of its `origin`, and follows that table's declarations while `follows` is true."""

    name: str
    origin: str
    key: tuple[str, ...]
    columns: list[str] = field(default_factory=lambda: list(FIRST_COLUMNS))
    tags: set[str] = field(default_factory=set)
    has_subject: bool = False
    rows: dict[int, Row] = field(default_factory=dict)
    follows: bool = False
    # A copy keeps the row policy of an origin that loses it, or that is dropped.
    kept_regions: frozenset[str] = frozenset(REGIONS)
    # Differs between tables that have had the same name.
    incarnation: int = 0
    # The URL of the database from which a source captures the table.
    upstream: str | None = None
    # The file entries of that source's other tables, which the model does not follow.
    neighbours: list[dict[str, Any]] = field(default_factory=list)
    history: str | None = None
    has_replica: bool = False
    # The column of each secondary index.
    indexes: list[str] = field(default_factory=list)

    @property
    def is_copy(self) -> bool:
        return self.name != self.origin


@dataclass(frozen=True)
class Definition:
    """A derived table. Each has the column `region`, so that a row shows who may see it."""

    name: str
    input: str
    select: tuple[str, ...]
    clauses: str = ""
    # Further keys of the definition's file.
    options: Mapping[str, Any] = field(default_factory=dict)
    # The table's data test fails if a row of its SQL meets this condition.
    fails_if: str | None = None

    @property
    def sql(self) -> str:
        return f"select {', '.join(self.select)} from {self.input} {self.clauses}".strip()

    @property
    def columns(self) -> list[str]:
        return [expression.rpartition(" as ")[2] for expression in self.select]


@dataclass
class Model:
    tables: dict[str, Table] = field(default_factory=dict)
    # By full name, so the tables of environments are here too.
    definitions: dict[str, Definition] = field(default_factory=dict)
    # The regions that the principal `reader` may see, for each table with a row policy of its own.
    policies: dict[str, frozenset[str]] = field(default_factory=dict)
    sees_tagged: bool = False
    # Tables that a promotion or rollback has put in place. Until the next apply, they may keep an earlier, stricter protection.
    swapped: set[str] = field(default_factory=set)
    erased: set[str] = field(default_factory=set)
    paused: set[str] = field(default_factory=set)
    # Further project files, by path.
    files: dict[str, Any] = field(default_factory=dict)
    # The exports of each table that reads an input, by that input.
    exports: dict[str, list[Any]] = field(default_factory=dict)

    def raw_table(self, name: str) -> Table:
        """The table itself, or the raw table from which it is derived."""
        return self.tables.get(name) or self.raw_table(self.definitions[name].input)

    def tags(self, name: str) -> set[str]:
        table = self.raw_table(name)
        return table.tags | (self.tables[table.origin].tags if table.follows else set())

    def has_subject(self, name: str) -> bool:
        return self.raw_table(name).has_subject

    def masked(self, name: str) -> set[str]:
        return set() if self.sees_tagged else self.tags(name)

    def regions(self, name: str) -> frozenset[str]:
        """The regions whose rows `reader` may see."""
        if (own := self.policies.get(production_name(name))) is not None:
            return own
        if name in self.definitions:
            return self.regions(self.definitions[name].input)
        table = self.tables[name]
        return self.regions(table.origin) & table.kept_regions if table.is_copy else frozenset(REGIONS)

    def is_restricted(self, name: str) -> bool:
        return bool(self.masked(name)) or self.regions(name) != frozenset(REGIONS)

    def knows_view(self, name: str, principal: str) -> bool:
        """Whether `view` is exact. Otherwise the table may keep more protection from its past, and `view` is an upper bound."""
        is_orphan = name in self.tables and self.tables[name].is_copy and not self.tables[name].follows
        return principal == "admin" or not (is_orphan or name in self.swapped or name != production_name(name))

    def accepts(self, name: str, row: Row) -> bool:
        return not (self.has_subject(name) and row["user_id"] in self.erased)

    def store(self, name: str, rows: Iterable[Row]) -> None:
        """An upsert keeps the columns that it omits."""
        for row in rows:
            if self.accepts(name, row):
                self.tables[name].rows.setdefault(row["id"], {}).update(row)

    def apply_ledger(self) -> None:
        """Passes each subject on to the copies of all tables of that name, and removes the rows of erased users."""
        for table in self.tables.values():
            table.has_subject |= table.is_copy and self.tables[table.origin].has_subject
            table.rows = {key: row for key, row in table.rows.items() if self.accepts(table.name, row)}

    def rows(self, name: str, where: str = "true") -> list[Row]:
        """The rows of a raw table, or those of a definition's SQL over the raw tables. Nulls are left out."""
        if name in self.tables:
            return list(self.tables[name].rows.values())
        definition = self.definitions[name]
        columns = self.tables[definition.input].columns if definition.input in self.tables else self.definitions[definition.input].columns
        values = tuple(tuple(row.get(column) for column in columns) for row in self.rows(definition.input))
        found = _evaluate(f"select * from ({definition.sql}) where {where}", definition.input, tuple(columns), values)
        return [without_nulls(dict(zip(definition.columns, row, strict=True))) for row in found]

    def view(self, name: str, principal: str) -> list[Row]:
        """The rows as a principal sees them."""
        if principal == "admin":
            return self.rows(name)
        regions, masked = self.regions(name), self.masked(name)
        return [{column: row[column] for column in row.keys() - masked} for row in self.rows(name) if row["region"] in regions]

    def fails(self, name: str) -> bool:
        condition = self.definitions[name].fails_if
        return bool(condition and self.rows(name, condition))

    def is_held(self, name: str) -> bool:
        """Whether a table may be out of date, because it or a table above it is paused or fails."""
        return name in self.definitions and (name in self.paused or self.fails(name) or self.is_held(self.definitions[name].input))

    def names(self) -> list[str]:
        return [*self.tables, *self.definitions]


@lru_cache(maxsize=1024)
def _evaluate(query: str, table: str, columns: tuple[str, ...], rows: tuple[tuple[Any, ...], ...]) -> tuple[tuple[Any, ...], ...]:
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute(f"attach ':memory:' as {table.partition('.')[0]}")
        database.execute(f"create table {table} ({', '.join(columns)})")
        database.executemany(f"insert into {table} values ({', '.join('?' * len(columns))})", rows)
        return tuple(database.execute(query))


def without_nulls(row: Mapping[str, Any]) -> Row:
    return {column: value for column, value in row.items() if value is not None}
