"""A large COPY is staged as SSTables, and has the effect of a small one."""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from support.servers import Stele
from wire_tables import Connection, connect, create

ROWS, COLUMNS = 4_500, [f"c{number}" for number in range(30)]
# So many rows of one tablet are enough for an SSTable.
NEW_ROWS = 4_500


def test_a_large_copy_sets_and_clears_columns(stele, db: Connection) -> None:
    name = create(stele, key=[{"id": "int64"}], columns=dict.fromkeys(COLUMNS, "int64"))
    db.execute(f"insert into {name} (id, c0, c1) values (0, -1, -1), (-1, -1, -1)")
    with db.cursor().copy(f"copy {name} (id, {', '.join(COLUMNS)}) from stdin") as copy:
        for key in reversed(range(ROWS)):
            copy.write_row([key, None if key % 2 == 0 else key, *[key] * (len(COLUMNS) - 1)])
    assert db.execute(f"select count(*), count(c0), max(c29) from {name}").fetchall() == [(ROWS + 1, ROWS // 2 + 1, ROWS - 1)]
    assert db.execute(f"select c0, c1 from {name} where id < 2 order by id").fetchall() == [(-1, -1), (None, 0), (1, 1)]

def create_keyed(db: Connection, name: str, options: str = "") -> None:
    db.execute(f"create table {name} (id bigint primary key, {', '.join(f'{column} bigint' for column in COLUMNS)}) {options}")


def copy_keys(db: Connection, name: str, keys: Iterable[int], value: int) -> None:
    with db.cursor().copy(f"copy {name} from stdin") as copy:
        for key in keys:
            copy.write_row([key, None if key % 2 == 0 else key, *[value] * (len(COLUMNS) - 1)])


def test_a_large_copy_of_new_keys_refuses_duplicates(db: Connection) -> None:
    create_keyed(db, "loaded", "with (split_at = '[[0]]')")
    db.execute("insert into loaded (id, c0) values (2, 5)")
    db.execute("delete from loaded where id = 2")
    # The first tablet gets too few rows for an SSTable.
    copy_keys(db, "loaded", reversed(range(-10, NEW_ROWS)), 1)
    for repeated in (NEW_ROWS - 1, NEW_ROWS):
        with pytest.raises(psycopg.errors.UniqueViolation, match=rf"\(id\)=\({repeated}\)"):
            copy_keys(db, "loaded", [*range(NEW_ROWS, 2 * NEW_ROWS), repeated], 2)
    assert db.execute("select count(*), count(c0), min(id), max(c29) from loaded").fetchall() == [(NEW_ROWS + 10, NEW_ROWS // 2 + 5, -10, 1)]


def test_of_two_large_copies_with_a_common_key_one_fails(stele: Stele, db: Connection) -> None:
    create_keyed(db, "contested")

    def succeeds(sign: int) -> bool:
        with connect(stele.pg) as connection:
            try:
                copy_keys(connection, "contested", range(0, sign * NEW_ROWS, sign), sign)
            except psycopg.errors.UniqueViolation:
                return False
        return True

    with ThreadPoolExecutor(2) as threads:
        [winner] = [sign for sign, is_stored in zip((1, -1), threads.map(succeeds, (1, -1)), strict=True) if is_stored]
    assert db.execute("select count(*), min(abs(id)) from contested where c1 = %s", [winner]).fetchall() == [(NEW_ROWS, 0)]
