"""Random DDL and DML. A statement has at most one kind of mistake, because SQL leaves the order of errors open."""

from dataclasses import dataclass
from random import Random

from wire_tables import Connection

# Constants of each type, and expressions over a column of it.
TYPES = {
    "bigint": (["0", "1", "-7", "42"], ["{} + 1", "{} * 2", "-({})", "{} % 3"]),
    "text": (["''", "'a'", "'it''s'", "'zz'"], ["{} || 'x'", "left({}, 1)", "case when {} = 'a' then 'b' else 'c' end"]),
    "boolean": (["true", "false"], ["not {}", "{} is distinct from true"]),
    "numeric(12,2)": (["0", "1.25", "-2.5", "3.10"], ["{} + 0.005", "{} * 1.5"]),
    "double precision": (["0.5", "-1e10", "3"], ["{} / 4", "{} + 1"]),
    "date": (["date '2026-01-31'", "date '1999-12-31'"], ["{} + 1"]),
}
TABLES, COLUMNS, IDS = ("t", "u", "v"), "abcde", range(8)
CATALOG = """
select relname, attname, format_type(atttypid, atttypmod), attnotnull, atthasdef
from pg_class c join pg_attribute a on attrelid = c.oid
where relnamespace = current_schema()::regnamespace and relkind = 'r' and attnum > 0 and not attisdropped order by 1, attnum
"""


@dataclass(frozen=True)
class Column:
    name: str
    type: str
    is_required: bool
    has_default: bool


def tables_of(postgres: Connection) -> dict[str, list[Column]]:
    """The columns of each table, except `id`, which all have."""
    tables: dict[str, list[Column]] = {}
    for table, name, *rest in postgres.execute(CATALOG):
        tables.setdefault(table, []).extend([Column(name, *rest)] if name != "id" else [])
    return tables


class Statements:
    """Statements about one table, which rarely does not exist."""

    def __init__(self, random: Random, tables: dict[str, list[Column]]) -> None:
        self.random, self.tables = random, tables
        self.table = random.choice(list(tables) if tables and random.random() < 0.97 else TABLES)
        self.other = random.choice(list(tables) or TABLES)
        self.columns = tables.get(self.table, [])

    def pick(self, *choices: str) -> str:
        return self.random.choice(choices)

    def declaration(self, name: str) -> str:
        kind = self.pick(*TYPES)
        default = f"default {self.pick(*TYPES[kind][0])}"
        return f"{name} {kind} {self.pick('', '', default, f'not null {default}')}"

    def create(self) -> str:
        columns = [self.declaration(name) for name in self.random.sample(COLUMNS, 3)]
        columns.insert(self.random.randrange(4), f"id bigint {self.pick('primary key', 'primary key', '')}")
        return f"create table {self.pick('', 'if not exists')} {self.pick(*TABLES)} ({', '.join(columns)})"

    def ddl(self) -> str:
        alter, column = f"alter table {self.table}", self.pick(*COLUMNS)
        return self.pick(
            self.create(),
            f"create table {self.pick(*TABLES)} as select * from {self.other} where id < 5",
            f"drop table {self.pick('', 'if exists')} {self.pick(*TABLES)}",
            f"truncate {self.table}",
            f"{alter} add column {self.pick('', 'if not exists')} {self.declaration(column)}",
            f"{alter} drop column {self.pick('', 'if exists')} {column}",
            f"{alter} rename column {column} to {self.pick(*COLUMNS)}",
            f"{alter} rename to {self.pick(*TABLES)}",
            f"{alter} alter column {column} {self.pick('set not null', 'drop not null', 'drop default')}",
            f"comment on column {self.table}.{column} is 'note'",
        )

    def value(self, column: Column, *rows: str) -> str:
        """It violates no constraint. `rows` are the aliases that it may read."""
        constants, forms = TYPES[column.type]
        constant = self.pick(*constants)
        alike = [f"{row}.{other.name}" for row in rows for other in self.columns_of(row) if other.type == column.type]
        if alike and self.random.random() < 0.7:
            expression = self.pick("{}", *forms).format(self.pick(*alike))
            return f"coalesce({expression}, {constant})" if column.is_required else expression
        return self.pick(constant, constant, constant if column.is_required else "null")

    def columns_of(self, alias: str) -> list[Column]:
        return self.tables.get(self.other, []) if alias == "s" else self.columns

    def condition(self, row: str) -> str:
        key = self.random.choice(IDS)
        tests = [f"{row}.id {test}" for test in (f"= {key}", f"< {key}", "% 2 = 0", f"in (select id + 1 from {self.other})")]
        tests.append(f"not exists (select 1 from {self.other} o where o.id = {row}.id + 2)")
        for column in self.columns_of(row):
            tests += [f"{row}.{column.name} is null", f"{row}.{column.name} >= {self.pick(*TYPES[column.type][0])}"]
        return self.pick(self.pick(*tests), f"{self.pick(*tests)} {self.pick('and', 'or')} {self.pick(*tests)}")

    def assignments(self, *rows: str) -> str:
        chosen = self.random.sample(self.columns, min(len(self.columns), self.random.randint(1, 2)))
        values = ["default" if column.has_default and self.random.random() < 0.2 else self.value(column, *rows) for column in chosen]
        return ", ".join(f"{column.name} = {value}" for column, value in zip(chosen, values, strict=True)) or "id = x.id"

    def inserted(self) -> tuple[str, list[Column]]:
        chosen = [column for column in self.columns if (column.is_required and not column.has_default) or self.random.random() < 0.6]
        return ", ".join(["id", *(column.name for column in chosen)]), chosen

    def row(self, key: object, columns: list[Column], *rows: str) -> str:
        return ", ".join([str(key), *(self.value(column, *rows) for column in columns)])

    def source(self) -> str:
        """The rows of the other table whose id is unique, so that a join has one result."""
        return f"(select * from {self.other} where id in (select id from {self.other} group by id having count(*) = 1)) s"

    def returning(self) -> str:
        return self.pick("", "", "returning *", "returning x.id", "returning x.id + 1 as next, x.*")

    def insert(self) -> str:
        names, columns = self.inserted()
        values = ", ".join(f"({self.row(key, columns)})" for key in self.random.sample(IDS, self.random.randint(1, 4)))
        query = f"select {self.row('s.id + 1', columns, 's')} from {self.source()} where {self.condition('s')}"
        update = f"on conflict (id) do update set {self.assignments('x', 'excluded')}"
        conflict = self.pick("", "", "on conflict do nothing", update, f"{update} where {self.condition('x')}")
        return f"insert into {self.table} as x ({names}) {self.pick(*[f'values {values}'] * 2, query)} {conflict} {self.returning()}"

    def update(self) -> str:
        alone = f"{self.assignments('x')} {self.pick('', 'where ' + self.condition('x'))}"
        joined = f"{self.assignments('x', 's')} from {self.source()} where x.id = s.id and ({self.condition('s')})"
        return f"update {self.table} x set {self.pick(alone, joined)} {self.returning()}"

    def delete(self) -> str:
        joined = f"using {self.source()} where x.id = s.id + 1 and"
        return f"delete from {self.table} x {self.pick('where', joined)} ({self.condition('x')}) {self.returning()}"

    def merge(self) -> str:
        names, columns = self.inserted()
        clauses = [
            f"when matched and ({self.condition('x')}) then {self.pick('delete', 'do nothing')}",
            f"when not matched and ({self.condition('s')}) then do nothing",
            f"when matched then update set {self.assignments('x', 's')}",
            f"when not matched then insert ({names}) values ({self.row('s.id + 1', columns, 's')})",
        ]
        chosen = " ".join(clauses[at] for at in sorted(self.random.sample(range(4), self.random.randint(1, 4))))
        return f"merge into {self.table} x using {self.source()} on x.id = s.id + 1 {chosen}"

    def mistake(self) -> str:
        return self.pick(
            f"update {self.table} set {self.pick(*COLUMNS)} = null",
            f"delete from {self.table} where 10 / (id - 3) > 100",
            f"insert into {self.table} (id) values ('x')",
            f"insert into {self.table} default values",
            f"merge into {self.table} x using (values (1), (1), (2)) s (id) on x.id = s.id when matched then delete",
        )

    def dml(self) -> str:
        kinds = [self.insert, self.update, self.delete, self.merge, self.mistake]
        return self.random.choices(kinds, [6, 4, 1, 3, 1])[0]()

    def step(self) -> list[str]:
        """One statement, or a transaction block that reads its own writes."""
        draw = self.random.random()
        if len(self.tables) < 2:
            return [self.create()]
        if draw < 0.85:
            return [self.ddl() if draw < 0.2 else self.dml()]
        middle = ["savepoint a", self.dml(), self.pick("release a", "rollback to a")]
        return ["begin", self.dml(), *middle, self.dml(), f"select * from {self.table}", self.pick("commit", "commit", "rollback")]
