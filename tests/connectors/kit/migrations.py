"""Random DML and random migrations for PostgreSQL and MySQL, and an operator who does what the status of a stopped table says.

The statements depend only on the seed. They do not wait for Stele, so each run also tries other interleavings.
"""

import hashlib
import random
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from support.servers import Stele

from . import mysql_server, postgres_server
from .sources import Connector, deploy, query

KEYS = 120
# A SQL type, with the literal of a value. Each value also converts to the later types.
TYPES: dict[str, Callable[[int], str]] = {
    "smallint": str,
    "bigint": str,
    "decimal(12,2)": lambda n: f"{n}.25",
    "varchar(40)": lambda n: f"'é{n}'",
    "text": lambda n: f"repeat('{hashlib.sha256(str(n).encode()).hexdigest()[:32]}', {n % 3 * 150})",
}
# No migration touches it, so nothing may stop or copy it.
JOURNAL = "journal"

Database = mysql_server.Database | postgres_server.Database


@dataclass
class Table:
    name: str
    is_partitioned: bool
    columns: dict[str, str] = field(default_factory=lambda: {"a": "smallint", "b": "text"})
    # The columns that the table once had. A migration may add them again.
    former: list[str] = field(default_factory=list)


class Application:
    """Owns the tables of a database, and changes their rows and definitions."""

    def __init__(self, db: Database, seed: int) -> None:
        self.db, self.rng, self.is_postgres = db, random.Random(seed), isinstance(db, postgres_server.Database)
        self.tables = [Table("t0", False), Table("t1", False), Table("t2", True)]
        self.log: list[str] = []
        self._number = 0
        self.run(f"create table {JOURNAL} (id bigint primary key)")
        for table in self.tables:
            self._create(table, table.name)
            self.run(self._upsert(table, range(0, KEYS, 2)))

    def run(self, *statements: str) -> None:
        """Runs statements as one transaction. MySQL commits each DDL statement by itself."""
        sql = "; ".join(statements)
        self.log.append(sql)
        self.db.sql(sql if self.is_postgres else f"begin; {sql}; commit")

    def _fresh(self, prefix: str) -> str:
        self._number += 1
        return f"{prefix}{self._number}"

    def _create(self, table: Table, name: str) -> None:
        columns = ", ".join(f"{column} {ty}" for column, ty in table.columns.items())
        create = f"create table {name} (id int primary key, {columns})"
        if not table.is_partitioned:
            self.run(create)
        elif self.is_postgres:
            low = f"create table {name}_low partition of {name} for values from (minvalue) to (60)"
            self.run(f"{create} partition by range (id)", low, f"create table {name}_high partition of {name} for values from (60) to (maxvalue)")
        else:
            self.run(f"{create} partition by range (id) (partition low values less than (60), partition high values less than maxvalue)")

    def _value(self, ty: str) -> str:
        return "null" if self.rng.random() < 0.15 else TYPES[ty](self.rng.randrange(1000))

    def _upsert(self, table: Table, keys: range) -> str:
        rows = ", ".join(f"({', '.join([str(key), *map(self._value, table.columns.values())])})" for key in keys)
        insert = f"into {table.name} (id, {', '.join(table.columns)}) values {rows}"
        assignments = ", ".join(f"{column} = excluded.{column}" for column in table.columns)
        return f"insert {insert} on conflict (id) do update set {assignments}" if self.is_postgres else f"replace {insert}"

    def _change(self, table: Table) -> str:
        key, other = self.rng.sample(range(KEYS), 2)
        column, ty = self.rng.choice(list(table.columns.items()))
        return self.rng.choice(
            [
                self._upsert(table, range(key, key + 3)),
                f"update {table.name} set {column} = {self._value(ty)} where id between {key} and {key + 9}",
                f"delete from {table.name} where id = {other}; update {table.name} set id = {other} where id = {key}",
                f"delete from {table.name} where id = {key}",
            ]
        )

    def write(self) -> None:
        changes = [self._change(self.rng.choice(self.tables)) for _ in range(self.rng.randint(1, 4))]
        self.run(*changes, f"insert into {JOURNAL} values ({self._fresh('')})")

    def migrate(self) -> None:
        """A migration, with a change before and after it in the same transaction."""
        table = self.rng.choice(self.tables)
        migrations = [self._add, self._add, self._drop, self._rename, self._retype, self._harmless, self._harmless, self._rows]
        before = self._change(table)
        self.run(before, *self.rng.choice(migrations)(table), self._change(table))

    def _add(self, table: Table) -> list[str]:
        is_reused = table.former and self.rng.random() < 0.4
        column, ty = table.former.pop() if is_reused else self._fresh("c"), self.rng.choice(list(TYPES))
        table.columns[column] = ty
        default = f" default {TYPES[ty](7)}" if ty != "text" and self.rng.random() < 0.5 else ""
        return [f"alter table {table.name} add {column} {ty}{default}"]

    def _drop(self, table: Table) -> list[str]:
        if len(table.columns) == 1:
            return self._add(table)
        column = self.rng.choice(list(table.columns))
        del table.columns[column]
        table.former.append(column)
        return [f"alter table {table.name} drop column {column}"]

    def _rename(self, table: Table) -> list[str]:
        old, new = self.rng.choice(list(table.columns)), self._fresh("c")
        table.columns = {new if column == old else column: ty for column, ty in table.columns.items()}
        table.former.append(old)
        return [f"alter table {table.name} rename column {old} to {new}"]

    def _retype(self, table: Table) -> list[str]:
        column, order = self.rng.choice(list(table.columns)), list(TYPES)
        ty = table.columns[column] = self.rng.choice(order[order.index(table.columns[column]) :])
        if not self.is_postgres:
            return [f"alter table {table.name} modify {column} {ty}"]
        using = self.rng.choice([f"{column}::{ty}", f"coalesce({column}::{ty}, '5')"])
        return [f"alter table {table.name} alter {column} drop default, alter {column} type {ty} using {using}"]

    def _harmless(self, table: Table) -> list[str]:
        name, (column, ty) = table.name, self.rng.choice(list(table.columns.items()))
        # MySQL refuses SET DEFAULT for a text column.
        default = "id set default 0" if ty == "text" and not self.is_postgres else f"{column} set default null"
        statements = [f"alter table {name} alter {default}", f"create index {self._fresh('i')} on {name} (id)"]
        if self.is_postgres:
            statements += [f"alter table {name} alter {column} set statistics 50", f"comment on column {name}.{column} is 'x'", f"analyze {name}"]
        else:
            statements += [f"alter table {name} modify {column} {ty} comment 'x'", f"alter table {name} force"]
        return [self.rng.choice(statements)]

    def _rows(self, table: Table) -> list[str]:
        """DDL that changes rows."""
        name, new = table.name, self._fresh("n")
        like = f"create table {new} (like {name} including all)" if self.is_postgres else f"create table {new} like {name}"
        fill = f"insert into {new} select * from {name} where id < 60 and id % 3 <> {self.rng.randrange(3)}"
        choices = [[f"truncate table {name}"]]
        if not table.is_partitioned:
            choices.append([like, fill, f"drop table {name}", f"alter table {new} rename to {name}"])
        elif self.is_postgres:
            attach = f"alter table {name} attach partition {name}_low for values from (minvalue) to (60)"
            choices += [[f"truncate {name}_low"], [like, fill, f"drop table {name}_low", f"alter table {new} rename to {name}_low", attach]]
        else:
            exchange = f"alter table {name} exchange partition low with table {new}"
            # MySQL exchanges no partition of a table whose columns were added or dropped instantly, until the table is rebuilt.
            prepare = [f"alter table {name} force", like, f"alter table {new} remove partitioning"]
            choices += [[f"alter table {name} truncate partition low"], [*prepare, fill, exchange]]
        return self.rng.choice(choices)


def _text(value: object, ty: str) -> object:
    """A value without the difference between the two sides' types, as after a number has become text."""
    return Decimal(str(value)) if value is not None and ty in ("smallint", "bigint", "decimal(12,2)") else value


class Operator:
    """Keeps the source file, and applies the remedy that the status names. It knows nothing of the migrations."""

    def __init__(self, stele: Stele, application: Application, url: str) -> None:
        self.stele, self.application, self.url = stele, application, url
        names = [JOURNAL, *(table.name for table in application.tables)]
        self.entries: dict[str, Any] = {name: {"from": name, "key": [{"id": "int64"}], "columns": {}, "exclude": []} for name in names}
        self.entries["t1"]["columns"] = {"a": "int64", "b": "string"}
        self.remedies: list[str] = []
        self.source = self._deploy()

    def _deploy(self) -> Connector:
        return deploy(self.stele, self.application.db.name, self.url, list(self.entries.values()))

    def remedy(self, table: str, error: str) -> None:
        self.remedies.append(f"{table}: {error}")
        entry = self.entries[table]
        if found := re.search(r"remove '(\w+)' from the source file", error):
            del entry["columns"][found[1]]
        elif found := re.search(r"column '(\w+)'.*(add it to `exclude`|declare or exclude it)", error):
            entry["exclude"].append(found[1])
        elif found := re.search(r"`exclude` has '(\w+)'.*remove it", error):
            entry["exclude"].remove(found[1])
        elif found := re.search(r"declare '(\w+)' as (\w+(?:\(.*?\))?) in the source file", error):
            entry["columns"][found[1]] = found[2]
        elif found := re.search(r"stele source (resume|resnapshot)", error):
            self.source.request(found[1])
            return
        else:
            raise AssertionError(f"the error of {table} names no remedy: {error}")
        self._deploy()

    def _retired(self, table: str) -> set[str]:
        pattern = rf"{table}: .*remove '(\w+)' from the source file"
        return {found[1] for remedy in self.remedies if (found := re.match(pattern, remedy))}

    def _stored_rows(self, table: str, clause: str) -> list[dict[str, Any]]:
        return query(self.stele.rest, f"select * from {self.source.name}.{table} {clause}")

    def difference(self, name: str) -> str:
        """Describes the first row that differs in a column that the file captures. It is empty if there is none."""
        types = next((table.columns for table in self.application.tables if table.name == name), {})
        entry = self.entries[name]
        left_out = {*entry["exclude"], *self._retired(name)} - set(entry["columns"])
        columns = {"id": "bigint"} | {column: ty for column, ty in types.items() if column not in left_out}
        sides = [self._stored_rows(name, "order by id"), self.application.db.sql(f"select * from {name} order by id")]
        ours, theirs = ([{c: _text(row[c], ty) if c in row else "no column" for c, ty in columns.items()} for row in rows] for rows in sides)
        if ours == theirs:
            return ""
        only = [next((row for row in a if row not in b), None) for a, b in [(ours, theirs), (theirs, ours)]]
        return f"{name}: only Stele has {str(only[0])[:400]}, and only the source {str(only[1])[:400]}"
