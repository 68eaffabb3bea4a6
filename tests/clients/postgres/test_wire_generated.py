"""The generated queries of tests/sql keep their answers when they are prepared, with parameters in place of literals."""

import re

import engines
import psycopg
from generator import Generator
from support import LONG
from support.servers import Stele
from wire_tables import Connection

# A string that is cast, or a number after a comparison. Other strings match only so that their contents are skipped.
LITERAL = re.compile(
    r"(?<=cast\()'(?P<text>[^']*)'(?= as )|'[^']*'|(?<= [<>=] )(?P<number>\d+)(?![\w.])|(?<= [<>]= )(?P<bound>\d+)(?![\w.])"
)


def with_parameters(sql: str) -> tuple[str, list[str]]:
    values: list[str] = []

    def replace(match: re.Match[str]) -> str:
        if match.lastgroup is None:
            return match[0]
        values.append(match[match.lastgroup])
        return f"${len(values)}"

    return LITERAL.sub(replace, sql), values


def answer(db: Connection, sql: str, values: list[str] | None = None) -> list[str] | str:
    try:
        return sorted(map(repr, psycopg.RawCursor(db).execute(sql, values, prepare=values is not None, binary=True)))
    except psycopg.Error as error:
        return str(error)


def test_parameters_change_no_answer(stele: Stele, db: Connection) -> None:
    engines.Stele(stele.address).load()
    generator, count, answered, differences = Generator(1), 200 if LONG else 8, 0, []
    for _ in range(count):
        batch = generator.batch()
        sql = batch.sql(batch.nodes[:2])
        if isinstance(expected := answer(db, sql), list):
            answered += 1
            if (found := answer(db, *with_parameters(sql))) != expected:
                differences.append(f"{with_parameters(sql)}\n  {found!s:.300}\n  {expected!s:.300}")
    assert not differences, "\n".join(differences)
    assert answered > count / 2
