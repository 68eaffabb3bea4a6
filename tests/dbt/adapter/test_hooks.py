"""Which statements the adapter skips. These tests need no server."""

import pytest
from dbt.adapters.stele.hooks import without_skipped


@pytest.mark.parametrize(
    "sql",
    [
        'GRANT select on "s"."t" to reporter',
        "/* a note */ vacuum s.t;",
        "alter default privileges in schema s grant select on tables to reporter",
        "alter table s.t add constraint t_key primary key (a, b)",
    ],
)
def test_a_statement_without_a_counterpart_is_skipped_with_a_warning(sql: str) -> None:
    kept, warnings = without_skipped(f"select 1;\n{sql}")
    assert (kept, len(warnings)) == ("select 1;", 1)


@pytest.mark.parametrize(
    "sql",
    [
        "analyze s.t",
        "revoke select on s.t from reporter",
        "alter default privileges revoke grant option for select on tables from reporter",
        "select 'a; grant b', \n cluster from s.t",
        "comment on table s.t is $text$ one;\ngrant it $text$",
        "alter table s.t add unique (a), add column b text",
    ],
)
def test_other_sql_is_sent_unchanged(sql: str) -> None:
    assert without_skipped(sql) == (sql, [])
