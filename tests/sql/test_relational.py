"""A seeded sample of the generated relational queries, and the tests of its tools. `generated.py` runs any number."""

import os
from pathlib import Path

import pytest
from generated import databases
from harness.forms import LONG
from harness.postgres import postgres_programs
from regress import DOCUMENTED
from regress_record import statements
from relational.outcomes import Tally, judge
from relational.queries import Queries
from relational.schema import LAYOUTS
from wire import DOUBLE, NUMERIC, Rejection, Rows

HERE = Path(__file__).resolve().parent
REGRESSIONS = HERE / "relational" / "regressions.sql"
SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
SCALE = 50 if LONG else 1
BIGINT = 20


@pytest.fixture(scope="module")
def binary():
    if postgres_programs() is None:
        pytest.skip("needs Debian's postgresql package")
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    return Path(os.environ["STELE"]).resolve()


@pytest.fixture(scope="module")
def both(binary):
    with databases(binary) as started:
        started.load(SEED)
        yield started


def check(results, equal_share):
    tally = Tally()
    for result in results:
        tally.add(*result)
    assert tally.failures == 0, tally.report()
    assert tally.counts["equal"] >= equal_share * tally.counts.total() > 0, tally.report()


def test_generated_queries_have_the_rows_of_postgresql(both):
    check(both.queries(SEED, range(80 * SCALE)), 0.9)


@pytest.mark.parametrize("layout", [name if name in ("plain", "split") else pytest.param(name, marks=pytest.mark.long) for name in LAYOUTS])
def test_no_answer_depends_on_the_layout(both, layout):
    check(both.listed(REGRESSIONS, [layout]), 1)


def test_derived_tables_follow_their_inputs(both):
    check(both.derived_tables(SEED, range(6 * SCALE)), 0.9)


def test_distributed_queries_have_the_rows_of_postgresql(binary):
    with databases(binary, distributed=True, runs=False) as cluster:
        cluster.load(SEED)
        assert any(
            kind.startswith("Stage") for kind, _ in cluster.stele.must(f"{cluster.hint}explain select count(*) from split.a group by s")
        )
        check(cluster.queries(SEED, range(20 * SCALE)), 0.9)


def test_a_query_depends_only_on_the_seed_and_its_number():
    assert Queries(7, 3).statement() == Queries(7, 3).statement() != Queries(8, 3).statement()


@pytest.mark.parametrize(
    ("expected", "found", "ordered", "outcome"),
    [
        (Rows([BIGINT], [["1"], [None]]), Rows([NUMERIC], [[None], ["1.0"]]), False, "equal"),
        (Rows([BIGINT], [["1"], ["2"]]), Rows([BIGINT], [["2"], ["1"]]), True, "different"),
        (Rows([BIGINT], [["1"], ["1"]]), Rows([BIGINT], [["1"]]), False, "different"),
        (Rows([BIGINT], [["9007199254740993"]]), Rows([BIGINT], [["9007199254740992"]]), False, "different"),
        (Rows([DOUBLE], [["0.3"]]), Rows([DOUBLE], [["0.30000000000000004"]]), False, "equal"),
        (Rejection("42702", "ambiguous"), Rows([BIGINT], []), False, "ambiguity accepted"),
        (Rows([BIGINT], []), Rejection("0A000", "write a join"), False, "refused"),
        (Rows([BIGINT], []), Rejection("22000", "Optimizer rule failed"), False, "unclear refusal"),
    ],
)
def test_outcomes(expected, found, ordered, outcome):
    assert judge(expected, found, ordered)[0] == outcome


def test_a_script_is_split_into_statements(tmp_path):
    script = tmp_path / "script.sql"
    script.write_text("-- it's; a comment\nselect ';', $x$;$x$;\n\\d t\ncopy t from stdin;\n1\t'\n\\.\nexplain select 1;\ntable t;\n")
    assert list(statements(script)) == [(2, "select ';', $x$;$x$", ""), (4, "copy t from stdin", "1\t'\n"), (8, "table t", "")]


def test_every_accepted_difference_is_documented():
    page = (HERE.parents[1] / "docs" / "reference" / "sql-deviations.md").read_text()
    assert [phrase for phrase in DOCUMENTED if phrase not in page] == []
