"""Cached and generic plans give PostgreSQL's answers, whatever the arguments and the session's settings."""

from datetime import UTC, date, datetime

from support.servers import Stele
from wire_tables import Connection, Twins, connect, create

ARGUMENTS: dict[str, list[list[object]]] = {
    "n > %s and id <> %s": [[0, 4], [7, 2], [-1, 1], [100, 1], [None, 1]],
    "name = %s or name = %s": [["plain", ""], ["none", "plain"], ["", ""], ["x", "y"]],
    "day >= %s": [[date(2026, 1, 31)], [date(2026, 2, 1)], [date(1900, 1, 1)], ["2026-07-02"], ["2026-07-03"]],
    "at < %s": [[datetime(2026, 3, 8, hour, tzinfo=UTC)] for hour in (3, 4, 2, 5)],
    "at > %s": [["2026-03-08 03:00:00"], ["2026-03-08 04:00:00"], ["2026-03-08 12:00:00"], ["2026-03-08"]],
}


def test_one_statement_with_many_arguments_and_time_zones(twins: Twins) -> None:
    def scenario(connection: Connection) -> object:
        answers = []
        for zone in ("UTC", "Asia/Tokyo", "UTC"):
            connection.execute(f"set timezone = '{zone}'")
            for condition, arguments in ARGUMENTS.items():
                sql = f"select id, at::text from wire.items where {condition} order by id"
                answers += [connection.execute(sql, own).fetchall() for own in arguments]
        return answers

    twins.same_in_session(scenario)


def test_a_cached_plan_follows_the_search_path(twins: Twins) -> None:
    twins.create(name="wire.plans")
    twins.stele.rest.post("/v1/tables", {"name": "other.plans", "key": [{"id": "int64"}]})
    twins.stele.rest.ingest("other.plans", [{"id": 1}])
    with connect(twins.stele.pg) as connection:
        for path, count in [("wire", 0), ("wire", 0), ("other, wire", 1), ("wire, other", 0)]:
            connection.execute(f"set search_path = {path}")
            assert connection.execute("select count(*) from plans").fetchall() == [(count,)]


def test_a_wide_except_all_sorts_by_one_key(db: Connection) -> None:
    db.execute(f"create table broad ({', '.join(f'c{at} int' for at in range(100))}); insert into broad values (1), (1), (2)")
    query = "select * from broad except all select distinct * from broad"
    assert "row_image" in str(db.execute(f"explain {query}").fetchall())
    assert [row[0] for row in db.execute(query)] == [1]

def test_tablets_group_by_at_most_32_columns(db: Connection) -> None:
    columns = [f"c{at}" for at in range(33)]
    db.execute(f"create table grouped ({', '.join(f'{column} int' for column in columns)})")
    db.execute("insert into grouped (c0, c32) values (1, 1), (1, 1), (1, 2), (2, null)")
    for width, is_pushed_down, counts in [(32, True, [1, 3]), (33, False, [1, 1, 2])]:
        query = f"select count(*) from grouped group by {', '.join(columns[:width])}"
        assert ("partial " in str(db.execute(f"explain {query}").fetchall())) == is_pushed_down
        assert sorted(count for (count,) in db.execute(query)) == counts


def test_a_reused_join_plan_reads_the_current_rows_and_tables(stele: Stele, db: Connection) -> None:
    """From 10,000 rows on, a join has statistics and keeps its physical plan, with a runtime filter and a shared subplan."""
    facts, chosen = create(stele, columns={"n": "int64"}), create(stele, columns={"n": "int64"})
    stele.rest.ingest(facts, ({"id": key, "n": key % 100} for key in range(12_000)))
    counts = f"select f.n, count(*) as total from {facts} f join {chosen} c on f.n = c.n group by 1"
    query = f"with counts as ({counts}) select a.n, b.total from counts a join counts b using (n) order by 1"

    def check(change: str, expected: list[tuple[int, int]]) -> None:
        db.execute(change)
        assert [db.execute(query).fetchall() for _ in range(3)] == [expected] * 3, change

    check(f"insert into {chosen} values (1, 7), (2, 8)", [(7, 120), (8, 120)])
    check(f"insert into {chosen} values (2, 90)", [(7, 120), (90, 120)])
    check(f"delete from {facts} where id = 7", [(7, 119), (90, 120)])
    stele.rest.call("DELETE", f"/v1/tables/{chosen}")
    create(stele, name=chosen, columns={"n": "int64"})
    check(f"insert into {chosen} values (1, 3), (2, 3)", [(3, 240)])
