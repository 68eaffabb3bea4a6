"""INSERT, DELETE, COPY, and what transactions promise about them."""

import psycopg
import pytest
from support.servers import Stele
from wire_tables import Connection, Twins, connect, create, failure, psql

FORMATS = [
    "",
    "(format binary)",
    "csv header",
    "(format csv, delimiter ';', null 'nil', quote '''', escape '\\')",
    "delimiter ',' null '-'",
]


def ids(stele: Stele, table: str) -> list[int]:
    return [row[0] for row in stele.rest.sql(f"select id from {table} order by id")]


@pytest.mark.parametrize("options", FORMATS)
def test_copy_in_both_directions(twins: Twins, options: str) -> None:
    table = twins.create()

    def scenario(db: Connection) -> object:
        cursor = db.cursor()
        with cursor.copy(f"copy (select * from wire.items order by id) to stdout {options}") as copy:
            messages = [bytes(message) for message in copy]
        with cursor.copy(f"copy {table} from stdin {options}") as copy:
            for byte in b"".join(messages):
                copy.write(bytes([byte]))
        return (messages, cursor.rowcount, db.execute(f"select * from {table} order by id").fetchall())

    twins.same_in_session(scenario)


def test_inserts_and_deletes(twins: Twins) -> None:
    t = twins.create()
    script = f"""
        set timezone = 'Asia/Kolkata';
        insert into {t} select * from wire.items;
        insert into {t} (id, n, price, at, tags, name) values (5, 2.5, 1.005, '2026-01-01', array['a', upper('b')], $$x;'$$),
            (2 * 3, default, -1, date '2026-01-01' + 1, null, 17);
        insert into {t} (id, n, name) values (1, null, 'new') on conflict (id) do update set n = excluded.n, name = excluded.name;
        copy {t} (id, name) from stdin csv;\n7,"a\nb"\n8,\n9,""\n\\.
        delete from {t} where id = 3; delete from {t} where id = 3; delete from {t} where id = 1.5 or id = null;
        delete from {t} as a where a.id in (4, 4, 99) or (id = any('{{8,98}}'));
        begin; insert into {t} values (20, 1); delete from {t} where id = 20; insert into {t} (id, x) values (20, 2); commit;
        begin; savepoint a; insert into {t} values (21); rollback to a; insert into {t} values (22); commit;
        begin; insert into {t} values (23); rollback; begin; delete from {t} where id = 1; select 1/0; commit;
        insert into {t} values (24) \\; select 1/0;
        insert into {t} values (25, 1), (26, 'bad');
        insert into {t} values (27) \\; select count(*) from {t};
        select * from {t} order by id;
    """
    twins.same(lambda server: psql(server, script))


@pytest.mark.parametrize(("bad", "code"), [("x,1", "22P02"), ("2", "22P04"), ("2,3,4", "22P04"), ('2,"3', "22P04"), (",1", "23502")])
def test_a_bad_line_fails_the_whole_copy(stele: Stele, db: Connection, bad: str, code: str) -> None:
    table = create(stele)
    with pytest.raises(psycopg.Error, match="line 2") as raised, db.cursor().copy(f"copy {table} (id, n) from stdin csv") as copy:
        copy.write(f"1,1\r\n{bad}")
    assert raised.value.sqlstate == code
    assert db.execute(f"select * from {table} where id = 1").fetchall() == []


@pytest.mark.long
def test_a_copy_beyond_the_buffer_that_fails_keeps_no_row(stele: Stele, db: Connection) -> None:
    table = create(stele)
    with pytest.raises(psycopg.DataError), db.cursor().copy(f"copy {table} (id, name) from stdin") as copy:
        for key in [*range(4000), "bad"]:
            copy.write_row([key, "x" * 10_000])
    assert ids(stele, table) == []


def test_a_transaction_of_several_rows_keeps_all_or_none(stele: Stele) -> None:
    table = create(stele)
    with connect(stele.pg, autocommit=False) as db:
        for end, kept in [(db.rollback, []), (db.commit, [1, 2])]:
            db.cursor().executemany(f"insert into {table} values (%s)", [[1], [2]])
            assert ids(stele, table) == []
            end()
            assert ids(stele, table) == kept


def test_a_query_commits_no_row_of_its_query_string(stele: Stele, db: Connection) -> None:
    table = create(stele)
    db.execute(f"insert into {table} values (1); select * from {table}; rollback")
    assert ids(stele, table) == []


def test_other_writes_are_refused(stele: Stele, db: Connection) -> None:
    t = create(stele, key=[{"id": "int64"}, {"part": "string"}])
    db.execute(f"insert into {t} values (1, 'a'), (2, 'b')")
    for query in [f"copy {t} to 'file'", f"grant select on {t} to ann", "vacuum full"]:
        assert failure(db, query) == "0A000", query
    assert failure(db, "insert into system.runs values (1)") == "42809"
    assert db.execute(f"delete from {t} where (part, id) in ((%s, %s), ('a', 2))", ["a", 1]).rowcount == 1
    assert failure(db, f"begin read only; insert into {t} values (3, 'a')") == "25006"
    assert ids(stele, t) == [2]


def test_nested_values_and_attributes_are_json(stele: Stele, db: Connection) -> None:
    table = create(stele, columns={"point": "struct<x: int64, y: string>", "grid": "list<list<int64>>"}, undeclared="attrs")
    db.execute(f"""insert into {table} values (1, '{{"x": 1}}', '[[1], []]', '{{"a": [1], "b": "2"}}')""")
    with db.cursor().copy(f"copy {table} from stdin csv") as copy:
        copy.write("2,,")
    expected = [(1, {"x": 1, "y": None}, [[1], []], {"a": [1], "b": "2"}), (2, None, None, None)]
    assert db.execute(f"select * from {table} order by id").fetchall() == expected
    assert stele.rest.get(f"/v1/tables/{table}/row?id=1")["b"] == "2"
    raw = create(stele, key=[], columns={}, families={"cf": {}})
    db.execute(f"""insert into {raw} (row_key, cf) values ('\\xff', '{{"q": "v"}}')""")
    assert db.execute(f"select row_key, cf from {raw}").fetchall() == [(b"\xff", {"q": "v"})]
    assert db.execute(f"delete from {raw} where row_key = %s", [b"\xff"]).rowcount == 1


@pytest.mark.parametrize(("mode", "seen"), [("read only", []), ("isolation level repeatable read", []), ("", [(1,)])])
def test_a_read_only_transaction_pins_table_versions(stele: Stele, db: Connection, mode: str, seen: object) -> None:
    table = create(stele)
    queries = [f"select id from {table}", f"select id from {table} where id = 1"]
    db.execute(f"begin {mode}; {queries[1]}")
    stele.rest.ingest(table, [{"id": 1}])
    assert [db.execute(query).fetchall() for query in queries] == [seen, seen]
    db.execute("commit")
    assert [db.execute(query).fetchall() for query in queries] == [[(1,)], [(1,)]]


def test_a_snapshot_covers_tables_that_it_has_not_read_yet(secured: Stele) -> None:
    first, second = create(secured), create(secured)
    with connect(secured.pg) as db:
        db.execute(f"begin isolation level serializable; select id from {first}")
        secured.rest.ingest(second, [{"id": 1}])
        assert db.execute(f"select id from {second}").fetchall() == []
        assert failure(db, f"insert into {second} values (1)") == "0A000"
