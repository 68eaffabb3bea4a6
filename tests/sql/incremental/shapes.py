"""Generates queries as trees of relational operators, in the SQL that Stele and DuckDB share.

Every operator reads and returns the same columns, so any operator can stand above any other. SQL determines each result:
floats are multiples of 1/4, so their sums are exact, and rows with equal sort keys are identical.
"""

import random
import re

from .mirror import OWN, RAW, Definition

TABLES = ("a", "b", "c")
# `i` is the `id` of a raw table.
TYPES = {"i": "bigint", "k": "bigint", "x": "bigint", "s": "text", "f": "double precision", "n": "numeric(20,2)"}
ALL = ", ".join(TYPES)

# In a template, `{a|b}` is a random choice.
CONDITIONS = ["x {>|<=|<>} {1|2}", "{k|s} is {|not }null", "s {=|<>} 'a'", "k in (1, 2) or x < 1", "f > 0", "n < 2", "k {=|<} x"]
EXPRESSIONS = {
    "k": ["k % 2", "coalesce(k, 0)", "x", "nullif(k, x)"],
    "x": ["x + k", "case when s = 'a' then x else k end", "- x"],
    "s": ["upper(s)", "coalesce(s, 'a')"],
    "f": ["f * 2"],
}
LINKS = ["l.k = r.k", "l.k = r.k", "l.k = r.i", "l.i = r.{i|k}", "l.s = r.s", "l.k = r.x and l.s = r.s", "l.k + 1 = r.k"]
LOOSE_LINKS = ["l.k is not distinct from r.k", "l.x < r.x"]
RESIDUALS = ["", "", "", " and l.x {<|<>} r.x", " and {l|r}.x > 0"]
AGGREGATES = {
    "i": ["count(*)", "count(*)", "count(distinct {x|s|k})", "{min|max}(i)"],
    "k": ["count(s)", "{min|max}(k)", "count(*) filter (where x > 1)", "case when bool_{and|or}(x > 0) then 1 else 0 end"],
    "x": ["sum(x)", "sum(x)", "{min|max}(x)", "sum(distinct x)", "sum(x) filter (where s = 'a')"],
    "s": ["{min|max}(s)"] * 3 + ["string_agg(s, ',' order by s)"],
    "f": ["sum(f)", "{min|max}(f)"],
    "n": ["sum(n)", "{min|max}(n)"],
}
# `@` is a total order.
WINDOWS = [
    "row_number() over (#order by @)",
    "{rank|dense_rank}() over (#order by x nulls last)",
    "{sum|max|count}(x) over (#order by i nulls first)",
    "sum(x) over (#order by @ rows between 1 preceding and current row)",
    "{lag|lead|first_value}(x) over (#order by @)",
    "{sum|min}(x) over (#)",
]
SUBQUERIES = [
    "{|not }exists (select 1 from @ r where #)",
    "{|not }exists (select 1 from @ r where #)",
    "(l.x = 1 or {|not }exists (select 1 from @ r where #))",
    "l.k {|not }in (select {k|i|x} from @ r)",
    "l.x {<|>=} (select {max(r.x)|count(*)|sum(r.x)} from @ r{| where l.k = r.k})",
]
WEIGHTS = {"filter": 2, "project": 2, "join": 6, "subquery": 3, "aggregate": 6, "distinct": 1, "combine": 2, "top": 2, "window": 2}
WEIGHTS |= {"latest": 1, "unnest": 1}


class Shapes:
    """Generates one definition, which depends only on the arguments. It may read the definitions in `inputs`."""

    def __init__(self, seed: int, number: int, inputs: list[str]) -> None:
        self.rng, self.name, self.inputs = random.Random(f"{seed} {number}"), f"q{number}", inputs

    def definition(self, size: int, is_input: bool) -> Definition:
        """`size` bounds the number of operators. An input of other definitions has all columns."""
        size = self.rng.randint(1, size)
        if is_input:
            columns = ", ".join(f"{name}::{kind} as {name}" for name, kind in TYPES.items())
            return Definition(self.name, f"select {columns} from {self.relation(size)} t")
        if self.rng.random() < 0.2:
            key = self.pick(["k", "s"])
            sql = (
                f"select {key}, avg({self.pick(['x', 'f', 'n'])}) as mean, count(*) as size from {self.relation(size - 1)} t group by {key}"
            )
            return Definition(self.name, sql, {"key": {"unique": [key]}} if self.rng.random() < 0.5 else {})
        columns = ", ".join(self.rng.sample(list(TYPES), self.rng.randint(2, len(TYPES))))
        return Definition(self.name, f"select {columns} from {self.relation(size)} t")

    def pick(self, templates: list[str]) -> str:
        return re.sub(r"\{([^}]*)\}", lambda choice: self.rng.choice(choice[1].split("|")), self.rng.choice(templates))

    def relation(self, size: int) -> str:
        if size > 0:
            [operator] = self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
            return f"({getattr(self, operator)(size - 1)})"
        if self.inputs and self.rng.random() < 0.25:
            return OWN + self.rng.choice(self.inputs)
        return f"(select id as {ALL} from {RAW}{self.rng.choice(TABLES)})"

    def pair(self, size: int) -> tuple[str, str]:
        left = self.rng.randint(0, size)
        return self.relation(left), self.relation(size - left)

    @staticmethod
    def select(**values: str) -> str:
        return "select " + ", ".join(f"{values[name]} as {name}" if name in values else name for name in TYPES)

    def order(self) -> str:
        return ", ".join(name + self.pick([" {asc|desc} nulls {first|last}"]) for name in self.rng.sample(list(TYPES), len(TYPES)))

    def narrowed(self, relation: str, kept: list[str]) -> str:
        """The other columns are constant, so that rows repeat."""
        return f"{self.select(**{name: f'1::{kind}' for name, kind in TYPES.items() if name not in kept})} from {relation} t"

    def filter(self, size: int) -> str:
        return f"select * from {self.relation(size)} t where {self.pick(CONDITIONS)}"

    def project(self, size: int) -> str:
        values = {name: self.pick(EXPRESSIONS[name]) for name in self.rng.sample(list(EXPRESSIONS), 2)}
        return f"{self.select(**values)} from {self.relation(size)} t"

    def unnest(self, size: int) -> str:
        return f"{self.select(x='unnest(array[k, x])')} from {self.relation(size)} t"

    def join(self, size: int) -> str:
        (left, right), kind = self.pair(size), self.pick(["{inner|inner|inner|left|left|right|full}"])
        link = self.pick(LINKS + LOOSE_LINKS * (kind != "full")) + self.pick(RESIDUALS)
        values = {name: self.pick([f"l.{name}", f"r.{name}", f"l.{name}", f"r.{name}", f"coalesce(l.{name}, r.{name})"]) for name in TYPES}
        return f"{self.select(**values)} from {left} l {kind} join {right} r on {link}"

    def subquery(self, size: int) -> str:
        left, right = self.pair(size)
        if self.rng.random() < 0.2:
            value = self.pick(["(select {count(*)|max(r.x)} from @ r where l.k = r.k)"]).replace("@", right)
            return f"{self.select(x=value)} from {left} l"
        condition = self.pick(SUBQUERIES).replace("#", self.pick(LINKS) + self.pick(RESIDUALS)).replace("@", right)
        return f"select * from {left} l where {condition}"

    def aggregate(self, size: int) -> str:
        keys = self.rng.choice([["k"], ["k"], ["s"], ["k", "s"], ["x"], ["i"], ["f"], []])
        values = {name: self.pick(calls) for name, calls in AGGREGATES.items() if name not in keys}
        grouping = ", ".join(f"t.{key}" for key in keys)
        clauses = f" group by {self.pick([grouping] * 9 + [f'rollup ({grouping})'])}" if keys else ""
        clauses += self.pick(["", "", " having {count(*) > 1|sum(t.x) > 2|min(t.x) < 2}"])
        return f"{self.select(**values)} from {self.relation(size)} t{clauses}"

    def distinct(self, size: int) -> str:
        return self.narrowed(self.relation(size), self.rng.sample(list(TYPES), 2)).replace("select", "select distinct", 1)

    def combine(self, size: int) -> str:
        kept = self.rng.sample(list(TYPES), self.rng.choice([1, 2]))
        left, right = self.pair(size)
        if self.rng.random() < 0.4:
            return f"select * from {left} t union all select * from {right} t"
        return f"{self.narrowed(left, kept)} {self.pick(['union', '{intersect|except}{| all}'])} {self.narrowed(right, kept)}"

    def top(self, size: int) -> str:
        return f"select * from {self.relation(size)} t order by {self.order()} {self.pick(['limit {1|2|3|5}{||| offset 1}'])}"

    def window(self, size: int) -> str:
        call = self.pick(WINDOWS).replace("#", self.pick(["partition by {k|s|k, s} "] * 4 + [""])).replace("@", self.order())
        # An order by `x` must not resolve to the result.
        return f"{self.select(x='w')} from (select *, {call} as w from {self.relation(size)} t) t"

    def latest(self, size: int) -> str:
        key, relation = self.pick(["k", "s"]), self.relation(size)
        if self.rng.random() < 0.4:
            return f"select distinct on ({key}) * from {relation} t order by {key}, {self.order()}"
        numbered = f"select *, row_number() over (partition by {key} order by {self.order()}) as w from {relation} t"
        return f"select {ALL} from ({numbered}) t where w {self.pick(['= 1', '<= 2'])}"


def definitions(seed: int, count: int, size: int) -> list[Definition]:
    """Later definitions may read every fourth one."""
    return [Shapes(seed, n, [f"q{m}" for m in range(0, n, 4)]).definition(size, is_input=n % 4 == 0) for n in range(count)]
