"""A large COPY is a bulk load, and has the effect of a small one."""

from wire_tables import Connection, create

ROWS, COLUMNS = 4_500, [f"c{number}" for number in range(30)]


def test_a_large_copy_sets_and_clears_columns(stele, db: Connection) -> None:
    name = create(stele, key=[{"id": "int64"}], columns=dict.fromkeys(COLUMNS, "int64"))
    db.execute(f"insert into {name} (id, c0, c1) values (0, -1, -1), (-1, -1, -1)")
    with db.cursor().copy(f"copy {name} (id, {', '.join(COLUMNS)}) from stdin") as copy:
        for key in reversed(range(ROWS)):
            copy.write_row([key, None if key % 2 == 0 else key, *[key] * (len(COLUMNS) - 1)])
    assert db.execute(f"select count(*), count(c0), max(c29) from {name}").fetchall() == [(ROWS + 1, ROWS // 2 + 1, ROWS - 1)]
    assert db.execute(f"select c0, c1 from {name} where id < 2 order by id").fetchall() == [(-1, -1), (None, 0), (1, 1)]
