"""A seeded generator of typed queries. Each expression is one query, and a batch of them shares a FROM clause."""

import random
import re
from dataclasses import dataclass, field

import grammar
import tables


@dataclass
class Node:
    sql: str
    kind: str
    template: str
    # The operands that can be evaluated alone on the rows of their table.
    operands: list["Node"] = field(default_factory=list)
    table: str = "a"


@dataclass
class Batch:
    """`shape` has `{}` in place of the expressions, which follow one integer column. A whole statement has no shape."""

    shape: str | None
    nodes: list[Node]
    last_row: int

    def sql(self, nodes: list[Node]) -> str:
        if self.shape is None:
            return nodes[0].sql
        # As text, JSON's null differs from SQL's.
        values = [f"cast({node.sql} as text)" if node.kind == "json" else node.sql for node in nodes]
        return self.shape.format(", ".join(f"{value} as c{at}" for at, value in enumerate(values)))

    def of_operand(self, node: Node) -> "Batch":
        return Batch(row_shape(node.table, self.last_row), [node], self.last_row)


def row_shape(table: str, last_row: int) -> str:
    return f"select id, {{}} from d.{table} {table} where id <= {last_row}"


class Generator:
    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.last_row = tables.LAST_ORDINARY

    def column(self, kind: str, table: str) -> str:
        return f"{table}.{tables.COLUMNS[kind][0]}"

    def expression(self, kind: str, depth: int, table: str = "a") -> Node:
        if kind != "approx" and (depth <= 0 or kind == "small"):
            is_column = kind != "small" and self.rng.random() < 0.7
            sql = self.column(kind, table) if is_column else self.rng.choice(grammar.LITERALS[kind])
            return Node(sql, kind, f"a column or literal of type {kind}", table=table)
        is_generic = kind in grammar.ORDERED and self.rng.random() < 0.2
        template = self.rng.choice(grammar.GENERIC if is_generic else grammar.SCALARS[kind])
        node = self.fill(template, kind, depth, table, kind if is_generic else None)
        node.sql = f"({node.sql})"
        return node

    def fill(self, template: str, kind: str, depth: int, table: str = "a", generic: str | None = None) -> Node:
        chosen = generic or self.rng.choice(grammar.ORDERED)
        operands = []

        def operand(match: re.Match[str]) -> str:
            name, option = chosen if match[1] == "T" else match[1], match[2]
            if name in ("a", "b"):
                rows = f"d.{name} {name} where {name}.id <= {self.last_row}"
                return f"(select * from {rows}) {name}" if option == "rows" else rows
            if name == "link":
                return f"({self.rng.choice(grammar.LINKS)})"
            if name == "predicate":
                inner = self.fill(self.rng.choice(grammar.SUBQUERIES["bool"]), "bool", 1)
                operands.append(inner)
                return f"({inner.sql})"
            if option == "column":
                return self.column(name, table)
            operands.append(self.expression(name, self.rng.randrange(depth), option or table))
            sql = operands[-1].sql
            # PostgreSQL infers the type of a bare string from its context.
            return f"cast({sql} as text)" if sql.startswith("'") else sql

        # A semicolon stands for a comma inside a list of alternatives.
        sql = re.sub(r"<(\w+)(?: (\w+))?>", operand, template.replace(";", ","))
        # Among intervals of one length, the order of the rows decides PostgreSQL's extreme.
        if (kind, chosen) == ("T", "span") and re.search(r"(min|max)\(", template):
            sql = f"justify_interval({sql})"
        return Node(sql, chosen if kind == "T" else kind, template.replace("<T", f"<{chosen}"), operands, table)

    def pick(self, *groups: dict[str, list[str]], suffix: str = "") -> Node:
        kind, template = self.rng.choice([(kind, each) for group in groups for kind, templates in group.items() for each in templates])
        return self.fill(template + suffix, kind, 2)

    def batch(self) -> Batch:
        is_extreme = self.rng.random() < 0.25
        self.last_row = last = tables.ROWS if is_extreme else tables.LAST_ORDINARY
        aggregates = [grammar.AGGREGATES] if is_extreme else [grammar.AGGREGATES, grammar.FLOAT_AGGREGATES]
        form = self.rng.choices(["scalar", "aggregate", "window", "subquery", "statement"], [4, 1, 1, 2, 6])[0]
        if form == "statement":
            return Batch(None, [self.fill(self.rng.choice(grammar.STATEMENTS), "int", 2)], last)
        if form == "aggregate":
            shape = self.rng.choice(["select k, {} from ROWS group by k", "select 0, {} from ROWS", "select 0, {} from ROWS and id < 0"])
            nodes = [self.pick(*aggregates, grammar.GROUP_AGGREGATES) for _ in range(12)]
            return Batch(shape.replace("ROWS", f"d.a a where id <= {last}"), nodes, last)
        if form == "window":
            nodes = [self.pick(*aggregates, suffix=f" over ({self.rng.choice(grammar.FRAMES)})") for _ in range(5)]
            nodes += [self.pick(grammar.WINDOWS) for _ in range(3)]
        elif form == "subquery":
            nodes = [self.pick(grammar.SUBQUERIES) for _ in range(2)]
        else:
            nodes = [self.expression(self.rng.choice(list(grammar.SCALARS)), self.rng.randint(1, 3)) for _ in range(30)]
        return Batch(row_shape("a", last), nodes, last)
