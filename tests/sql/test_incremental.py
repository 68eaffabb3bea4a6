"""Incremental maintenance: generated histories, and the cases that other systems got wrong. `maintained.py` runs any history."""

import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import derived
from harness.derived import BY_KEY, DELTA, WHOLE
from harness.forms import LONG
from harness.rest import wait_for
from incremental import shapes
from incremental.history import MODES, History
from incremental.mirror import Definition, Mirror, server

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
HISTORIES, QUERIES, SIZE, STEPS = (12, 24, 4, 20) if LONG else (1, 6, 2, 4)
INTS = {"k": "int64", "x": "int64"}


@pytest.fixture(scope="module")
def binary():
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    return Path(os.environ["STELE"]).resolve()


@pytest.fixture(scope="module")
def rest(binary):
    with server(binary) as started:
        yield started


@pytest.fixture
def mirror(rest, request):
    """In the long form, each table has a twin that is always rebuilt."""
    modes = {"delta": "incremental"} | ({"full": "full"} if LONG else {})
    return Mirror(rest, request.node.name[5:35], modes)


def check(problems):
    assert not problems, "\n".join(problems)


def deploy(mirror, **queries):
    check(mirror.deploy(query if isinstance(query, Definition) else Definition(name, query) for name, query in queries.items()))


def step(mirror, **changes):
    """One run for all changes. A change is a row to write, or the `id` of a row to delete."""
    before = mirror.paths.total()
    with mirror.one_run():
        for table, items in changes.items():
            mirror.write(table, [row for row in items if isinstance(row, dict)], [key for key in items if isinstance(key, int)])
    check(mirror.compare())
    assert mirror.paths.total() > before, "no table has run"


def row(key, k=None, x=None):
    return {"id": key, "k": k, "x": x}


@pytest.mark.parametrize("seed", range(SEED, SEED + HISTORIES))
def test_generated_tables_equal_duckdb_and_a_fresh_evaluation_on_every_path(binary, seed):
    auto = ("random", "keys")[seed % 2]
    with server(binary, auto) as rest:
        history = History(rest, seed, MODES if LONG else ["incremental", "auto", "switched"], auto)
        check(list(history.run(shapes.definitions(seed, QUERIES, SIZE), STEPS)))
    paths = history.mirror.paths
    assert paths["incremental", DELTA] >= QUERIES * STEPS / 3, paths
    assert all(paths[taken] for taken in [("auto", BY_KEY), ("switched", DELTA), ("switched", WHOLE)]), paths


def test_null_and_equal_keys_form_one_group(mirror):
    mirror.create("t", {"k": "int64", "x": "int64", "f": "double", "span": "interval"})
    mirror.write("t", [row(1, None, 5) | {"f": 0.0, "span": "1 month"}, row(2, 1, 1) | {"f": "NaN"}])
    deploy(
        mirror,
        nulls="select k, max(x) as top, count(*) as size from <raw>.t group by k",
        floats="select count(*) as size, sum(x) as total from <raw>.t group by f",
        spans="select count(*) as size, sum(x) as total from <raw>.t group by span",
    )
    step(mirror, t=[row(3, None, 9) | {"f": -0.0, "span": "30 days"}, row(4, 1) | {"f": "NaN"}, row(5, None, 2)])
    step(mirror, t=[1, 2])
    step(mirror, t=[3])


def test_an_emptied_group_comes_back(mirror):
    mirror.create("t", INTS)
    mirror.write("t", [row(1, 1, 4), row(2, 1, 6)])
    totals = "count(*) as size, sum(x) as total, min(x) as least, count(distinct x) as kinds from <raw>.t"
    deploy(mirror, groups=f"select k, {totals} group by k", overall=f"select {totals}")
    step(mirror, t=[1])
    step(mirror, t=[2])
    assert mirror.stored(f"{mirror.name}_delta.overall", ["size", "total", "least", "kinds"]) == [[0, None, None, 0]]
    step(mirror, t=[row(3, 1, 7)])


def test_padded_rows_return_after_their_matches(mirror):
    for table, other in ("l", 2), ("r", 3):
        mirror.create(table, INTS)
        mirror.write(table, [row(0, 1 + (table == "r")), row(9, other * 10)])
    deploy(
        mirror,
        padded="select l.id as l, r.id as r from <raw>.l full join <raw>.r on l.k = r.k",
        absent="select id from <raw>.l where k not in (select k from <raw>.r)",
    )
    # Row 0 of each side has 1, 2, 1 and 0 matches. Then a null enters and leaves the list.
    for left, right in ([row(1, 2)], [row(1, 1)]), ([row(2, 2)], [row(2, 1)]), ([1], [1]), ([2], [2]), ([], [row(3)]), ([], [3]):
        step(mirror, l=left, r=right)


def test_one_of_three_equal_rows_is_deleted(mirror):
    mirror.create("t", INTS)
    mirror.write("t", [row(key, 1, 5) for key in range(3)])
    deploy(mirror, copies="select k, x from <raw>.t", pairs="select a.k, b.x from <raw>.t a join <raw>.t b on a.k = b.k")
    step(mirror, t=[1])
    step(mirror, t=[0, row(7, 1, 5), row(8, 1, 5)])


def test_both_sides_of_a_join_change_in_one_run(mirror):
    for table in "lr":
        mirror.create(table, INTS)
        mirror.write(table, [row(1, 1, 2), row(2, 2, 1)])
    deploy(
        mirror,
        # The old row of one side and the new row of the other would divide by zero.
        quotients="select l.id, 12 % (l.x - r.x + 1) as rest from <raw>.l join <raw>.r on l.k = r.k",
        chains="select a.id, b.id as next, c.x from <raw>.l a join <raw>.l b on a.x = b.k join <raw>.l c on b.x = c.k",
    )
    step(mirror, l=[row(1, 1, 3)], r=[row(1, 1, 3)])
    step(mirror, l=[row(1, 3, 3), row(2, 3, 1)], r=[2, row(3, 3, 1)])


def test_float_sums_do_not_drift(mirror):
    mirror.create("t", {"k": "int64", "x": "double"})
    mirror.write("t", [row(1, 1, 1e20)])
    deploy(mirror, sums="select k, sum(x) as total, avg(x) as mean from <raw>.t group by k")
    for change in [row(2, 1, 1e-9)], [1], [row(3, 1, "NaN"), row(4, 1, "Infinity")], [3], [4]:
        step(mirror, t=change)
    assert mirror.stored(f"{mirror.name}_delta.sums", ["k", "total", "mean"]) == [[1, 1e-9, 1e-9]]


def test_ties_are_retracted_as_they_were_added(rest):
    """SQL leaves the winner of a tie open, so the expected rows are those of the winner that the table shows."""
    mirror = Mirror(rest, "ties", {"delta": "incremental"})
    mirror.create("t", INTS)
    mirror.write("t", [row(key, 1, 2**key) for key in range(3)])
    numbered = "select k, x, row_number() over (partition by k order by k) as n from ties.t"
    sql = f"select count(*) as size, sum(x) as total from ({numbered}) t where n = 1"
    derived.apply(rest, [{"name": "ties.winner", "sql": sql, "refresh": "incremental"}])
    derived.settle(rest)
    for added in [row(3, 1, 8)], [], [], []:
        [[size, total]] = mirror.stored("ties.winner", ["size", "total"])
        [winner] = [key for key, one in mirror.tables["t"].rows.items() if (size, total) == (1, one["x"])]
        mirror.write("t", added, [winner])
        assert derived.path_of(derived.settle(rest)["ties.winner"]["last_run"]) == DELTA
    assert mirror.stored("ties.winner", ["size", "total"]) == [[0, None]]


def test_an_expired_row_is_retracted_once_and_an_erasure_does_not_wait_for_it(binary):
    with server(binary, "delta") as rest:
        mirror, age, now = Mirror(rest, "expiry", {"auto": "auto"}), timedelta(hours=1), datetime.now(UTC)
        families = {"data": {"gc": {"max_age_seconds": age.seconds}}}
        key = [{"id": "int64"}, {"at": "timestamp"}]
        mirror.create("t", INTS, key, time_column="at", families=families, subject={"column": "id"})
        old, new = ({"at": time.isoformat()} for time in (now - age + timedelta(seconds=3), now))
        mirror.write("t", [row(1, 1, 1) | old, row(2, 1, 2) | old, row(3, 1, 4) | old, row(4, 1, 8) | new])
        sql = "select k, count(*) as size, sum(x) as total from expiry.t group by k"
        derived.apply(rest, [{"name": "expiry.sums", "sql": sql}], [mirror.tables["t"].spec])
        derived.settle(rest)
        wait_for("the rows to expire", lambda: len(rest.get("/v1/tables/expiry.t/rows")["rows"]) == 1)

        def sums():
            derived.settle(rest)
            return mirror.stored("expiry.sums", ["k", "size", "total"])

        mirror.write("t", [row(1, 1, 16) | new], [2])
        # Row 3 leaves at the next tenth of the retention. The deletes of the expired rows 1 and 2 count at once.
        assert sums() in ([[1, 3, 28]], [[1, 2, 24]])
        rest.post("/v1/privacy/erasures", {"subjects": ["3", "4"]})
        wait_for("the erasure to reach the sums", lambda: sums() == [[1, 1, 16]])


def test_verify_recomputes_a_table_with_hidden_state(mirror):
    """No API can damage a state row. The runner's unit tests do, and check the repair."""
    mirror.create("t", INTS)
    mirror.write("t", [row(1, 1, 1), row(2, 2, 1), row(3, 2, 1)])
    deploy(mirror, large="select k % 2 as odd, sum(x) as total from <raw>.t group by 1 having sum(x) > 1")
    step(mirror, t=[row(4, 1, 0)])
    step(mirror, t=[row(5, 1, 1), 3])
    check(mirror.verify(mirror.refresh))


def test_scattered_changes_are_rebuilt_and_small_ones_are_not(binary):
    users = 21_000
    with server(binary) as rest:
        mirror = Mirror(rest, "cost", {"auto": "auto"})
        mirror.create("nations", INTS)
        mirror.create("users", INTS)
        mirror.write("nations", [row(1, 1), row(2, 2)])
        rest.ingest("cost.users", [row(key, 1, 1) for key in range(users)])
        large = "select n.k, sum(u.x) as total from cost.users u join cost.nations n on u.k = n.id group by 1"
        derived.apply(rest, [{"name": "cost.large", "sql": large}, {"name": "cost.small", "sql": "select sum(k) as k from cost.nations"}])
        derived.settle(rest)

        def run(table, rows, expected):
            with derived.paused(rest, ["cost.large"]):
                rest.ingest(table, rows)
            number = derived.settle(rest)["cost.large"]["last_run"]["run"]
            assert mirror.stored("cost.large", ["k", "total"]) == [expected]
            return wait_for("the run's record", lambda: [one for one in runs("cost.large") if one["run"] == number])[0]

        def runs(table):
            return rest.get(f"/v1/derived/{table}/runs")["runs"]

        one = run("cost.users", [row(0, 1, 2)], [1, users + 1])
        assert derived.path_of(one) == DELTA and one["rows_in"] < 50, one
        nation = run("cost.nations", [row(1, 3)], [3, users + 1])
        assert nation["rows_in"] <= 2.1 * users, nation
        everything = run("cost.users", [row(key, 1, 3) for key in range(users)], [3, 3 * users])
        assert derived.path_of(everything) == WHOLE and everything["rows_in"] < 1.5 * users, everything
        assert derived.path_of(run("cost.users", [row(0, 1, 4)], [3, 3 * users + 1])) == DELTA
        assert all(derived.path_of(one) != DELTA and not one.get("state_bytes") for one in runs("cost.small"))


def test_a_few_matches_prove_that_a_key_keeps_one(rest):
    mirror = Mirror(rest, "matches", {"delta": "incremental"})
    mirror.create("users", INTS)
    mirror.create("events", INTS, indexes=["k"])
    mirror.write("users", [row(user) for user in range(6)])
    # Users 0 to 2 have many events. The first ones of user 3 fail the condition, and user 4 has only one.
    mirror.write("events", [*(row(n, n % 3, 1) for n in range(4500)), *(row(5000 + x, 3, x - 2) for x in range(5)), row(6000, 4, 1)])
    wait_for("the index", lambda: all(index["up_to_date"] for index in rest.get("/v1/tables/matches.events/indexes")["indexes"]))
    deploy(
        mirror,
        counts="select u.id, count(*) as n, count(e.id) as m from <raw>.users u left join <raw>.events e on e.k = u.id and e.x > 0 group by 1",
        idle="select id from <raw>.users u where not exists (select 1 from <raw>.events e where e.k = u.id and e.x > 0)",
    )

    def last_run(table):
        number = mirror.status[table]["last_run"]["run"]
        return wait_for("the run's record", lambda: [one for one in rest.get(f"/v1/derived/{table}/runs")["runs"] if one["run"] == number])[
            0
        ]

    hits = rest.metric("stele_change_cache_hits_total")
    for events in ([0, 1, row(7000, 2, 1), 5004, 6000], [5003, row(7001, 5, 1), row(7002, 5, 1), row(2, 4, 1)]):
        step(mirror, events=events)
        assert max(last_run(name)["rows_in"] for name in mirror.refresh) < 600
    assert rest.metric("stele_change_cache_hits_total") > hits, "both tables read the same changes"


def test_windowed_and_merge_tables_take_deltas(rest):
    mirror = Mirror(rest, "windows", {"delta": "incremental"})
    mirror.create("users", INTS)
    mirror.create("events", INTS | {"at": "timestamp"}, time_column="at")
    derived.avoid_window_boundary()
    today = datetime.now(UTC).date()

    def event(key, user, x, days_ago):
        return row(key, user, x) | {"at": f"{today - timedelta(days=days_ago)}T00:00:00Z"}

    mirror.write("users", [row(1, 10), row(2, 20)])
    mirror.write("events", [event(1, 1, 5, 2), event(2, 2, 7, 1), event(3, 1, 1, 0)])
    daily = "select u.k, e.at::date as day, sum(e.x) as total from <raw>.events e join <raw>.users u on e.k = u.id group by 1, 2"
    window = {"window": {"every": "day"}, "time_column": "day", "eager": True}
    merge = {"strategy": {"merge": {"key": ["k"], "columns": {"day": "max", "total": "sum"}}}}
    deploy(
        mirror,
        days=Definition("days", daily, window | {"key": {"unique": ["k", "day"]}}),
        totals=Definition("totals", daily, window | merge, f"select k, max(day) as day, sum(total) as total from ({daily}) d group by k"),
    )
    step(mirror, events=[event(4, 2, 3, 0)])
    step(mirror, events=[event(5, 1, 2, 1), event(1, 2, 5, 1), 3])
    step(mirror, users=[row(2, 10)])


def test_a_query_depends_only_on_the_seed():
    assert shapes.definitions(7, 5, 3) == shapes.definitions(7, 5, 3) != shapes.definitions(8, 5, 3)
