"""A connection to a PostgreSQL port, Stele's or PostgreSQL's own, and the comparison of two answers."""

import json
import math
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.postgres import postgres_programs, postgres_server
from psycopg import pq

# Type OIDs.
REAL, DOUBLE, NUMERIC, CHAR = 700, 701, 1700, 1042
INTEGERS, JSON, TIMESTAMPS = (20, 21, 23), (114, 3802), (1114, 1184)
# Floats and decimal quotients may differ by this share. A decimal with fewer digits than a quotient must be equal.
TOLERANCE = {REAL: 1e-5, DOUBLE: 1e-9, NUMERIC: 1e-9}
QUOTIENT_DIGITS = 12
CONNECTION_FAILURE = "08006"

Row = list[str | None]


@dataclass(frozen=True)
class Rows:
    types: list[int]
    rows: list[Row]
    notices: str = field(default="", compare=False)


@dataclass(frozen=True)
class Rejection:
    sqlstate: str
    message: str


Result = Rows | Rejection


def decoded(value: bytes | None) -> str | None:
    return None if value is None else value.decode(errors="replace")


class Connection:
    """Uses the simple query protocol, so all values are text."""

    def __init__(self, host: str, port: int, database: str = "postgres", seconds: int = 60) -> None:
        options = f"options='-c statement_timeout={seconds * 1000}' client_encoding=UTF8 sslmode=disable gssencmode=disable"
        self.link = pq.PGconn.connect(f"host={host} port={port} user=postgres dbname={database} {options}".encode())
        if self.link.status != pq.ConnStatus.OK:
            raise ConnectionError(self.link.get_error_message())
        self.notices: list[str] = []
        self.link.notice_handler = lambda notice: self.notices.append(notice.get_error_message())

    def run(self, sql: str, copy_data: str = "") -> Result:
        if self.link.status != pq.ConnStatus.OK:
            self.link.reset()
        self.notices.clear()
        result = self.link.exec_(sql.encode())
        if result.status == pq.ExecStatus.COPY_IN:
            self.link.put_copy_data(copy_data.encode())
            self.link.put_copy_end()
            while (last := self.link.get_result()) is not None:
                result = last
        if result.status == pq.ExecStatus.FATAL_ERROR:
            state, message = (decoded(result.error_field(f)) for f in (pq.DiagnosticField.SQLSTATE, pq.DiagnosticField.MESSAGE_PRIMARY))
            return Rejection(state or CONNECTION_FAILURE, message or result.get_error_message())
        columns = range(result.nfields)
        rows = [[decoded(result.get_value(row, at)) for at in columns] for row in range(result.ntuples)]
        return Rows([result.ftype(at) for at in columns], rows, "\n".join(self.notices))

    def must(self, sql: str, copy_data: str = "") -> list[list[str]]:
        """The rows of a statement that must succeed. Null is the empty string."""
        result = self.run(sql, copy_data)
        if isinstance(result, Rejection):
            raise RuntimeError(f"{result.message}: {sql}")  # noqa: TRY004 - the statement failed, and no type is wrong
        return [[value or "" for value in row] for row in result.rows]

    def close(self) -> None:
        self.link.finish()


@contextmanager
def reference() -> Iterator[Connection]:
    """A connection to a new PostgreSQL."""
    if (programs := postgres_programs()) is None:
        raise SystemExit("PostgreSQL is missing: install Debian's postgresql package")
    with tempfile.TemporaryDirectory() as folder, postgres_server(programs, Path(folder)), closing(Connection(folder, 5432)) as connection:
        yield connection


def canonical(value: str | None, kind: int) -> tuple[int, Decimal | str]:
    """A sortable form without the differences of notation: scale, white space in JSON, padding and the suffix of UTC."""
    if value is None:
        return 0, ""
    try:
        if (kind in INTEGERS or kind in TOLERANCE) and Decimal(value).is_finite():
            return 1, Decimal(value)
        if kind in JSON:
            return 2, json.dumps(json.loads(value), sort_keys=True)
    except (ArithmeticError, ValueError):
        return 3, value
    return 2, value.rstrip(" ") if kind == CHAR else re.sub(r"\+00\b", "", value) if kind in TIMESTAMPS else value


def is_close(a: Decimal | str, b: Decimal | str, kind: int) -> bool:
    if isinstance(a, str) or isinstance(b, str) or kind not in TOLERANCE:
        return False
    return (kind != NUMERIC or len(a.as_tuple().digits) >= QUOTIENT_DIGITS) and math.isclose(a, b, rel_tol=TOLERANCE[kind])


def difference(expected: Rows, found: Rows, ordered: bool = False) -> str | None:
    """How the rows differ, if they do. Both are read with the types of `expected`."""
    if len(expected.types) != len(found.types):
        return f"PostgreSQL has {len(expected.types)} columns, and Stele has {len(found.types)}"
    if expected.rows == found.rows:
        return None
    left, right = ([tuple(map(canonical, row, expected.types)) for row in side.rows] for side in (expected, found))
    pairs = zip(left, right) if ordered else zip(sorted(left), sorted(right))
    if len(left) == len(right) and all(a == b or is_close(a[1], b[1], kind) for x, y in pairs for a, b, kind in zip(x, y, expected.types)):
        return None
    missing, extra = Counter(left) - Counter(right), Counter(right) - Counter(left)
    if not missing and not extra:
        return f"the order differs: PostgreSQL has {expected.rows[:6]}, and Stele has {found.rows[:6]}"
    shown = [["|".join(str(value) if rank else "NULL" for rank, value in row) for row in sorted(rows)[:4]] for rows in (missing, extra)]
    return f"{len(left)} rows expected, {len(right)} found; only PostgreSQL has {shown[0]}; only Stele has {shown[1]}"


def is_sorted(sql: str) -> bool:
    """Whether the outermost query has `ORDER BY`."""
    while (outer := re.sub(r"'[^']*'|\([^()']*\)", "", sql)) != sql:
        sql = outer
    return bool(re.search(r"(?i)\border\s+by\b", sql))


def message_kind(rejection: Rejection) -> str:
    """A message without its names and numbers, by which rejections are grouped."""
    return re.sub(r"\"[^\"]*\"|'[^']*'|\b\w+\.\w+|\b\d+", "_", rejection.message.partition("\n")[0])[:80]
