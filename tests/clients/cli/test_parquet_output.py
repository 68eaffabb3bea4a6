"""Parquet output of `stele sql`, as PyArrow reads it."""

from datetime import date
from decimal import Decimal

import pexpect
import pyarrow.parquet as pq
import pytest
from support.docs import run_examples
from support.programs import run

VALUES = {
    "9223372036854775807": 2**63 - 1,
    "12.50::numeric(12, 2)": Decimal("12.50"),
    "'é'": "é",
    "null": None,
    "date '2026-01-31'": date(2026, 1, 31),
    "array[1, null]": [1, None],
    "interval '1 day 2 hours'": "P1DT2H",
    "named_struct('waits', array[interval '1 month', null])": {"waits": ["P1M", None]},
}


def test_values_keep_their_types(stele, tmp_path):
    columns = ", ".join(f"{sql} as c{n}" for n, sql in enumerate(VALUES))
    stele.cli("sql", "-o", tmp_path / "out.parquet", f"select {columns}")
    assert list(pq.read_table(tmp_path / "out.parquet").to_pylist()[0].values()) == list(VALUES.values())


@pytest.mark.parametrize("rows", [0, 1_100_000])
def test_a_result_of_any_size_streams_to_stdout(stele, tmp_path, rows):
    query = f"select n from generate_series(1, {rows}) t(n)"
    run("bash", "-c", 'stele sql --format parquet "$0" > out', query, env=stele.env, cwd=tmp_path)
    assert pq.read_table(tmp_path / "out")["n"].sort().to_pylist() == list(range(1, rows + 1))


@pytest.mark.parametrize(
    "query",
    ["select nothing", "select * from (select 1 a) x, (select 2 a) y", "select 1 / (90000 - n) from generate_series(1, 90000) t(n)"],
)
def test_a_failed_query_leaves_the_file_alone(stele, tmp_path, query):
    (tmp_path / "out.parquet").write_text("earlier")
    with pytest.raises(AssertionError, match="exited with 1"):
        stele.cli("sql", "-o", tmp_path / "out.parquet", query)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["earlier"]


def test_a_terminal_gets_no_binary_output(stele):
    output, status = pexpect.run(f"{stele.binary} sql --format parquet 'select 1'", env=stele.env, withexitstatus=True)
    assert status == 1 and b"--output" in output


def test_the_format_option_wins_over_the_ending(stele, tmp_path):
    stele.cli("sql", "-o", "out.json", "--format", "csv", "select 1 as a", cwd=tmp_path)
    assert (tmp_path / "out.json").read_text() == "a\n1\n"


def test_the_docs_example(stele):
    assert run_examples(stele, "guides/query-with-sql.md", "Export Parquet") == ""
