"""Runs batches on both databases, compares the answers, and reduces each difference to its smallest subexpression."""

import json
import math
import re
from collections import Counter, defaultdict
from decimal import Decimal
from typing import Any

from engines import Answer, Failure, Postgres, Stele
from generator import Batch, Node

# For floats and decimal quotients. All other values must be equal.
RELATIVE_TOLERANCE = 1e-9
ABSOLUTE_TOLERANCE = 1e-9

# The reasons for which Stele may reject a query that PostgreSQL answers. Each is a heading or a phrase of sql-deviations.md.
REFUSALS = {
    "sum(bigint)": r"bigint out of range: overflow in sum",
    "38 digits": r"(?i)38 digits|(numeric|decimal).*(overflow|out of range)|overflow.*(numeric|decimal)",
    "years 1 to 9999": r"between 1 and 9999",
    "292 years": r"(?i)292 years|interval.* out of range",
}

UNITS = {"Y": (12, 0, 0), "MON": (1, 0, 0), "D": (0, 1, 0), "H": (0, 0, 3600), "M": (0, 0, 60), "S": (0, 0, 1)}


def interval(text: str) -> tuple[Decimal, ...]:
    """Months, days and seconds of an interval in ISO 8601 or in PostgreSQL's format."""
    if text.startswith("P"):
        date, _, time = text.partition("T")
        parts = re.findall(r"(-?[\d.]+)([A-Z]+)", date.replace("M", "MON") + time)
    else:
        parts = [(n, {"y": "Y", "m": "MON", "d": "D"}[unit]) for n, unit in re.findall(r"([-+]?\d+) ([ymd])", text)]
        if clock := re.search(r"(-?)(\d+):(\d+):([\d.]+)", text):
            parts += [(clock[1] + n, unit) for n, unit in zip(clock.groups()[1:], "HMS", strict=True)]
    return tuple(sum((Decimal(n) * UNITS[unit][at] for n, unit in parts), Decimal(0)) for at in range(3))


def iso_year(text: str) -> str:
    """A date or a timestamp with its year as a plain integer, in which 1 BC is 0."""
    return re.sub(r"^[-+]?\d+", lambda year: str(1 - int(year[0]) if text.endswith(" BC") else int(year[0])), text.removesuffix(" BC"))


def canonical(value: Any, kind: str, is_text: bool) -> Any:
    """A value in a form that does not depend on the database. PostgreSQL's values are text, and Stele's are JSON."""
    if value is None:
        return None
    if kind == "json":
        return json.dumps(json.loads(value), sort_keys=True)
    if kind in ("int", "small", "dec"):
        return Decimal(value)
    if kind in ("float", "approx"):
        return float(value)
    if kind == "bool":
        return value == "t" if is_text else value
    if kind == "date":
        return iso_year(value)
    if kind == "ts":
        seconds, _, fraction = iso_year(value).replace("T", " ").removesuffix("Z").partition(".")
        return seconds, fraction.rstrip("0")
    return interval(value) if kind == "span" else value


def same_value(a: Any, b: Any) -> bool:
    if isinstance(a, float) and isinstance(b, float):
        return math.isclose(a, b, rel_tol=RELATIVE_TOLERANCE, abs_tol=ABSOLUTE_TOLERANCE) or (math.isnan(a) and math.isnan(b))
    return bool(a == b)


def difference(expected: list[list[Any]], found: list[list[Any]], kind: str) -> str | None:
    """Compares rows in any order. The first column is an integer, and the others have type `kind`."""

    def table(rows: list[list[Any]], is_text: bool) -> list[list[Any]]:
        values = [[canonical(value, kind if at else "int", is_text) for at, value in enumerate(row)] for row in rows]
        return sorted(values, key=lambda row: [(value is None, value or 0) for value in (row if kind == "int" else row[:1])])

    try:
        left, right = table(expected, True), table(found, False)
    except (ArithmeticError, AttributeError, TypeError, ValueError):
        return f"a value is not of type {kind}: {found}"
    if len(left) != len(right):
        return f"PostgreSQL has {len(left)} rows, and Stele has {len(right)}"
    for a, b in zip(left, right, strict=True):
        if len(a) != len(b) or not all(map(same_value, a, b)):
            return f"PostgreSQL has {a}, and Stele has {b}"
    return None


def judge(expected: Answer, found: Answer, kind: str) -> tuple[str, str]:
    """The outcome of a query, and its details."""
    if isinstance(found, Failure):
        if found.status != 400:
            return "server error", f"{found.status}: {found.message}"
        if isinstance(expected, Failure):
            return "both fail", ""
        reason = next((reason for reason, pattern in REFUSALS.items() if re.search(pattern, found.message)), None)
        return ("refused", reason) if reason else ("only Stele fails", found.message)
    if isinstance(expected, Failure):
        return "only PostgreSQL fails", expected.message
    detail = difference(expected, found, kind)
    return ("different answer", detail) if detail else ("equal", "")


ACCEPTED = ("equal", "both fail", "refused", "evaluation order")


class Comparison:
    def __init__(self, postgres: Postgres, stele: Stele) -> None:
        self.postgres, self.stele = postgres, stele
        self.outcomes: Counter[str] = Counter()
        self.refusals: Counter[str] = Counter()
        # Queries and details, by outcome and by the template of the smallest differing subexpression.
        self.differences: dict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)

    def run(self, batch: Batch) -> None:
        """Stele gets all expressions that PostgreSQL can answer in one statement, and each of the others alone."""
        cases = list(zip(batch.nodes, self.postgres.run_all([batch.sql([node]) for node in batch.nodes]), strict=True))
        for case in cases:
            if isinstance(case[1], Failure):
                self.bisect(batch, [case])
        if answered := [case for case in cases if not isinstance(case[1], Failure)]:
            self.bisect(batch, answered)

    def bisect(self, batch: Batch, cases: list[tuple[Node, Answer]]) -> None:
        sql = batch.sql([node for node, _ in cases])
        found = self.stele.run(sql)
        if len(cases) == 1:
            node, expected = cases[0]
            self.record(batch, node, *judge(expected, found, node.kind))
            return
        before = self.outcomes.total() - self.outcomes["equal"]
        if isinstance(found, Failure):
            self.bisect(batch, cases[: len(cases) // 2])
            self.bisect(batch, cases[len(cases) // 2 :])
            problem = found.message
        else:
            problem = ""
            for at, (node, expected) in enumerate(cases):
                outcome, detail = judge(expected, [[row[0], row[at + 1]] for row in found], node.kind)
                if outcome == "equal":
                    self.outcomes[outcome] += 1
                else:
                    problem = f"c{at}: {detail}"
                    self.bisect(batch, [(node, expected)])
        if problem and before == self.outcomes.total() - self.outcomes["equal"]:
            self.differences["only in combination", "several expressions"].append((sql, problem))

    def record(self, batch: Batch, node: Node, outcome: str, detail: str) -> None:
        if outcome not in ACCEPTED:
            batch, node, outcome, detail = self.shrink(batch, node, outcome, detail)
        self.outcomes[outcome] += 1
        if outcome == "refused":
            self.refusals[detail] += 1
        elif outcome not in ACCEPTED:
            self.differences[outcome, node.template].append((batch.sql([node]), detail))

    def shrink(self, batch: Batch, node: Node, outcome: str, detail: str) -> tuple[Batch, Node, str, str]:
        has_failing_operand = False
        for operand in (operand for operand in node.operands if operand.sql.endswith(")") or operand.operands):
            alone = batch.of_operand(operand)
            sql = alone.sql([operand])
            inner, inner_detail = judge(self.postgres.run_all([sql])[0], self.stele.run(sql), operand.kind)
            if inner not in ACCEPTED:
                return self.shrink(alone, operand, inner, inner_detail)
            has_failing_operand |= inner != "equal"
        # SQL does not define whether an operand that cannot change the result is evaluated.
        if has_failing_operand and outcome in ("only Stele fails", "only PostgreSQL fails"):
            outcome = "evaluation order"
        return batch, node, outcome, detail

    def report(self) -> str:
        """The counts, and the shortest query of each group of differences."""
        lines = [f"Outcomes: {dict(self.outcomes)}", f"Refusals: {dict(self.refusals)}"]
        for (outcome, template), found in sorted(self.differences.items()):
            sql, detail = min(found, key=lambda case: len(case[0]))
            lines += ["", f"{outcome}, {len(found)} times: {template}", f"  {sql}", f"  {detail[:400]}"]
        return "\n".join(lines) + "\n"
