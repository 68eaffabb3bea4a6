"""Compares Stele with PostgreSQL on generated queries. README.md lists the environment variables."""

import os
import tempfile
from pathlib import Path

import engines
import pytest
from comparison import REFUSALS, Comparison, interval, judge
from engines import Failure
from generator import Generator
from harness.forms import LONG

ROOT = Path(__file__).resolve().parents[2]
QUERIES = int(os.environ.get("STELE_SQL_QUERIES", "100000" if LONG else "300"))
SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
# The largest shares of queries that Stele may refuse for a documented reason, and that may go without a compared answer.
MAX_REFUSED = 0.03
MAX_UNANSWERED = 0.25


@pytest.mark.parametrize(("start", "queries"), [(engines.stele, QUERIES), (engines.distributed_stele, QUERIES // 3)])
def test_generated_queries_have_the_answers_of_postgresql(tmp_path, start, queries):
    programs, binary = engines.postgres_programs(), os.environ.get("STELE")
    if programs is None:
        pytest.skip("needs Debian's postgresql package")
    if binary is None:
        pytest.skip("needs the path of a stele binary in STELE")
    # pytest's folders are private, and root runs PostgreSQL as another user.
    with (
        tempfile.TemporaryDirectory() as folder,
        engines.postgres(programs, Path(folder)) as postgres,
        start(Path(binary).resolve(), tmp_path) as stele,
    ):
        comparison, generator = Comparison(postgres, stele), Generator(SEED)
        report = Path(os.environ.get("STELE_SQL_REPORT", tmp_path / "report.txt"))
        report = report.with_stem(f"{report.stem}-distributed") if stele.hint else report
        try:
            while comparison.outcomes.total() < queries:
                comparison.run(generator.batch())
        finally:
            report.write_text(f"Seed: {SEED}\n{comparison.report()}")
    outcomes = comparison.outcomes
    print(f"seed {SEED}: {dict(outcomes)}")
    if comparison.differences:
        pytest.fail(f"{len(comparison.differences)} kinds of differences, all in {report}\n{comparison.report()[:20000]}", pytrace=False)
    assert outcomes["refused"] <= MAX_REFUSED * outcomes.total(), comparison.refusals
    assert outcomes["equal"] >= (1 - MAX_UNANSWERED) * outcomes.total(), outcomes


def test_every_accepted_refusal_is_documented():
    page = (ROOT / "docs" / "reference" / "sql-deviations.md").read_text()
    assert [reason for reason in REFUSALS if reason not in page] == []


def test_a_seed_determines_the_queries():
    assert Generator(7).batch() == Generator(7).batch() != Generator(8).batch()


@pytest.mark.parametrize(
    ("expected", "found", "kind", "outcome"),
    [
        ([["1", "2"], ["2", None]], [[2, None], [1, 2]], "int", "equal"),
        ([["1", "9007199254740993"]], [[1, 9007199254740992]], "int", "different answer"),
        ([["1", None]], [[1, False]], "bool", "different answer"),
        ([["1", "0.3333333333333333"]], [[1, 0.333333]], "approx", "different answer"),
        ([["1", "1 day"]], [[1, "PT24H"]], "span", "different answer"),
        ([["1", "1"]], [], "int", "different answer"),
        (Failure(400, "overflow"), [[1, 1]], "int", "only PostgreSQL fails"),
        (Failure(400, "overflow"), Failure(500, "panic"), "int", "server error"),
        ([["1", "1"]], Failure(400, "no such function"), "int", "only Stele fails"),
        ([["1", "1"]], Failure(400, "more than 38 digits"), "dec", "refused"),
        ([["1", "10000-01-01"]], Failure(400, "date out of range: the year must be between 1 and 9999"), "date", "refused"),
        ([["1", "0001-12-30 00:00:00 BC"]], [[1, "0000-12-30T00:00:00Z"]], "ts", "equal"),
        ([["1", "0001-12-30 BC"]], [[1, "0001-12-30"]], "date", "different answer"),
        ([["1", "10000-01-02"]], [[1, "+10000-01-02"]], "date", "equal"),
    ],
)
def test_outcomes(expected, found, kind, outcome):
    assert judge(expected, found, kind)[0] == outcome


def test_both_interval_formats_are_read():
    assert interval("1 year 2 mons -3 days -04:05:06.5") == interval("P1Y2M-3DT-4H-5M-6.5S") == (14, -3, -14706.5)
