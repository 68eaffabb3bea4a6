"""Cached and generic plans give PostgreSQL's answers, whatever the arguments and the session's settings."""

from datetime import UTC, date, datetime

from wire_tables import Connection, Twins, connect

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
