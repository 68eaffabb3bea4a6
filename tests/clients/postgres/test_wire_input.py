"""Less common forms of input: line ends of COPY, literals, and unnest without an alias."""

import psycopg
import pytest
from wire_tables import Connection, Twins, connect, create, failure


@pytest.fixture(scope="module")
def words(twins: Twins) -> str:
    """A table whose only column is a text key."""
    name = create(twins.stele, key=[{"k": "string"}], columns={})
    with connect(twins.postgres) as db:
        db.execute(f"create table {name} (k text primary key)")
    return name


@pytest.mark.parametrize("options", ["", "csv", "csv header"])
@pytest.mark.parametrize(
    "data",
    [
        "k\ra\rb\r",
        "k\ra",
        "k\r\na\r\nb",
        "k\na\rb\n",
        "k\ra\nb\r",
        'k\n"a\rb"\n',
        "k,l,m\na\n",
        "k\ra\r\\.\r",
    ],
)
@pytest.mark.parametrize("size", [1, 100])
def test_copy_line_ends(
    twins: Twins, words: str, options: str, data: str, size: int
) -> None:
    def scenario(db: Connection) -> object:
        try:
            with db.cursor().copy(f"copy {words} (k) from stdin {options}") as copy:
                for start in range(0, len(data), size):
                    copy.write(data[start : start + size])
        except psycopg.Error as error:
            return error.sqlstate
        keys = sorted(key for (key,) in db.execute(f"select k from {words}"))
        db.execute(f"delete from {words} where k = any(%s)", [keys])
        return keys

    twins.same_in_session(scenario)


def test_delete_does_not_compare_text_with_numbers(twins: Twins, words: str) -> None:
    conditions = ["= 007", "in (1.0, 2)", "= any(array[7])", "= true", "= '7'"]
    twins.same_in_session(
        lambda db: [
            failure(db, f"delete from {words} where k {condition}")
            for condition in conditions
        ]
    )


def test_assigned_literals(twins: Twins) -> None:
    table = twins.create()

    def scenario(db: Connection) -> object:
        db.execute(
            f"insert into {table} (id, name, flag) values (1, array[1, 2], 'of'), (2, array['a b', '', 'null', null], 'tr')"
        )
        return db.execute(f"select name, flag from {table} order by id").fetchall()

    twins.same_in_session(scenario)


@pytest.mark.parametrize(
    "query",
    [
        "select unnest from unnest(%s::int[])",
        "select * from unnest(%s::int[]) with ordinality",
        "select * from (select %s::int[] a) t, lateral unnest(a)",
    ],
)
def test_unnest_names_its_column(twins: Twins, query: str) -> None:
    def scenario(db: Connection) -> object:
        cursor = db.execute(query, [[4, 5]])
        return [column.name for column in cursor.description or []], cursor.fetchall()

    twins.same_in_session(scenario)
