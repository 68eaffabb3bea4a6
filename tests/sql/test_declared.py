"""Generated expressions over declared types, in a session zone, and stored as a view or a table."""

import json
import os
import random
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import tables
from generated import databases
from generator import Generator
from harness.forms import LONG
from harness.postgres import postgres_programs
from wire import TOLERANCE, Connection, Rejection, Rows, difference

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
ROUNDS = 12 if LONG else 1
BATCHES = 5
DECLARED = {
    "int": ["smallint", "integer"],
    "float": ["real"],
    "dec": ["numeric"],
    "text": ["varchar(20)", "char(8)"],
    "ts": ["timestamptz", "timestamptz(3)", "timestamp(2)"],
}
# The notices that announce another type.
TYPE_RULES = ["[integer-type]", "[double-result]", "[real-sum]", "[char-padding]"]
ZONES = ["UTC", "America/New_York", "Europe/Berlin", "Asia/Kolkata"]


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Connection, Connection]]:
    if postgres_programs() is None or "STELE" not in os.environ:
        pytest.skip("needs Debian's postgresql package, and the path of a stele binary in STELE")
    with databases(Path(os.environ["STELE"]).resolve()) as started:
        yield started.postgres, started.stele


def literal(value: object) -> str:
    return "null" if value is None else f"'{value if isinstance(value, str) else json.dumps(value)}'"


def setup(draw: random.Random) -> Iterator[str]:
    yield f"drop schema if exists d cascade; create schema d; set timezone = '{draw.choice(ZONES)}'"
    for table in "ab":
        types = {"id": "int primary key", "k": "int"}
        types |= {name: draw.choice([plain, *DECLARED.get(kind, [])]) for kind, (name, _, plain) in tables.COLUMNS.items()}
        rows = [", ".join(literal(row.get(name)) for name in types) for row in tables.rows(table)[: tables.LAST_ORDINARY]]
        yield f"create table d.{table} ({', '.join(map(' '.join, types.items()))}); insert into d.{table} values ({'), ('.join(rows)})"


def strict_difference(expected: Rows, found: Rows) -> str | None:
    """Also compares the reported types, and the text of all values but fractions."""
    if expected.types != found.types:
        return f"the types are {found.types}, not {expected.types}"
    exact = [at for at, kind in enumerate(expected.types) if kind not in TOLERANCE]
    left, right = (Counter(tuple(row[at] for at in exact) for row in side.rows) for side in (expected, found))
    return difference(expected, found) or (f"the text is {list(right - left)[:2]}, not {list(left - right)[:2]}" if left != right else None)


@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_a_stored_result_is_that_of_postgresql(both, seed):
    (postgres, stele), draw, generator, problems = both, random.Random(seed), Generator(seed), []
    script = list(setup(draw))
    for sql in script:
        postgres.must(sql)
        stele.must(sql)
    batches = (batch for batch in iter(generator.batch, None) if batch.shape)
    for number, batch in zip(range(BATCHES), batches):
        nodes = []
        for node in batch.nodes:
            sql = batch.sql([node])
            expected, found = postgres.run(sql), stele.run(sql)
            # `test_differential.py` judges the errors.
            if isinstance(expected, Rows) and isinstance(found, Rows):
                nodes.append(node)
                compare = difference if any(rule in found.notices for rule in TYPE_RULES) else strict_difference
                problems += [f"{sql}\n  {problem}" for problem in [compare(expected, found)] if problem]
        if nodes:
            sql = f"create {draw.choice(['view', 'materialized view', 'table'])} d.s{number} (first) as {batch.sql(nodes)}"
            direct, stored = stele.run(batch.sql(nodes)), stele.run(f"{sql}; table d.s{number}")
            compare = difference if "[integer-type]" in direct.notices else strict_difference
            problem = stored.message if isinstance(stored, Rejection) else compare(direct, stored)
            problems += [f"{sql}\n  {problem}"] if problem else []
    assert not problems, "\n".join(script[:1] + [sql.partition(";")[0] for sql in script[1:]] + problems)
