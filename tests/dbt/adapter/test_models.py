"""Models stay current between dbt runs, and survive the edits of a project."""

import pytest
from dbt.tests.util import run_dbt, run_dbt_and_capture, write_file
from harness import derived

ORDERS = "id,customer,cents\n1,ann,100\n2,ann,250\n3,bob,70\n3,bob,70\n4,,5\n"
TOTALS = """
{{ config(materialized='incremental', unique_key='customer', indexes=[{'columns': ['cents']}], grants={'select': ['reporter']},
          post_hook=['grant select on {{ this }} to reporter', 'create index on {{ this }} (customer)', after_commit('analyze {{ this }}')]) }}
select customer, sum(cents) as cents from {{ ref('stg_orders') }}
{% if is_incremental() %} where false {% endif %}
group by 1 -- a comment at the end
"""
REPORT = """
{{ config(materialized='table') }}
select sum(cents) as cents, {{ target.type == 'postgres' }} as is_postgres, now() as built_at from {{ ref('totals') }}
"""
PROPERTIES = """
sources:
  - {name: raw, schema: "{{ target.schema }}", tables: [{name: orders}]}
models:
  - name: totals
    description: Each customer's revenue
    config: {persist_docs: {relation: true, columns: true}}
    columns: [{name: customer, description: The buyer, data_tests: [unique]}]
"""
CONTRACT = """
models:
  - name: keyed
    config: {materialized: table, contract: {enforced: true}, persist_docs: {columns: true}}
    columns:
      - {name: id, data_type: integer, constraints: [{type: primary_key}]}
      - {name: customer, data_type: text, description: The buyer, constraints: [{type: not_null}]}
"""


class Shop:
    @pytest.fixture(scope="class")
    def seeds(self):
        return {"orders.csv": ORDERS}

    @pytest.fixture(scope="class")
    def models(self):
        return {"stg_orders.sql": "select * from {{ ref('orders') }}", "totals.sql": TOTALS, "Report.sql": REPORT, "shop.yml": PROPERTIES}

    @pytest.fixture
    def rows(self, project, stele):
        def query(sql):
            derived.settle(stele.rest)
            return project.run_sql(sql, fetch="all")

        return query


class TestMaintenance(Shop):
    def test_a_second_build_computes_nothing_and_new_rows_need_no_build(self, project, stele, rows):
        def last_runs():
            return {name: status.get("last_run") for name, status in derived.settle(stele.rest).items() if not name.endswith(".report")}

        _, log = run_dbt_and_capture(["build"])
        assert "Skipped the grants" in log and "skipped `grant select" in log
        runs, [(cents, is_postgres, built_at)] = last_runs(), rows("select * from {schema}.report")
        assert (cents, is_postgres) == (495, True)

        run_dbt(["build"])
        assert last_runs() == runs
        # A model with now() also runs at the start of each hour.
        [(again,)] = rows("select built_at from {schema}.report")
        assert again == built_at or again.hour != built_at.hour
        assert rows("select obj_description('{schema}.totals'::regclass)") == [("Each customer's revenue",)]
        assert rows("select col_description('{schema}.totals'::regclass, 1)") == [("The buyer",)]
        assert rows("select count(*) from pg_indexes where schemaname = '{schema}'") == [(2,)]
        assert rows("select tablename from pg_tables where schemaname = '{schema}'") == [("orders",)]

        project.run_sql("insert into {schema}.orders values (5, 'cy', 1000)")
        assert rows(f"select cents, built_at > '{built_at}' from {{schema}}.report") == [(1495, True)]


@pytest.mark.long
class TestEdits(Shop):
    @pytest.fixture(autouse=True)
    def original(self, project, models):
        write_file(ORDERS, "seeds", "orders.csv")
        for name, text in models.items():
            write_file(text, "models", name)
        run_dbt(["build", "--full-refresh"])

    def test_a_seed_changes_in_place_and_a_bad_one_changes_nothing(self, rows):
        write_file("id,customer,cents\n1,ann,100\n1,ann,100\n3,bob,70\n", "seeds", "orders.csv")
        run_dbt(["seed"])
        assert rows("select cents from {schema}.report") == [(270,)]
        write_file("id,customer,cents\n1,ann,much\n", "seeds", "orders.csv")
        run_dbt(["seed"], expect_pass=False)
        assert rows("select cents from {schema}.report") == [(270,)]
        assert rows("select tablename from pg_tables where schemaname = '{schema}'") == [("orders",)]
        write_file(ORDERS, "seeds", "orders.csv")
        run_dbt(["seed", "--full-refresh"])
        assert rows("select cents from {schema}.report") == [(495,)]

    def test_a_seed_with_new_columns_names_the_readers_that_it_drops(self, rows):
        write_file("id,customer,cents,note\n1,ann,100,x\n", "seeds", "orders.csv")
        assert "drops these readers" in run_dbt_and_capture(["build", "--full-refresh"])[1]
        assert rows("select cents from {schema}.report") == [(100,)]

    def test_a_renamed_column_passes_through_the_models(self, rows):
        write_file("select customer, cents * 2 as amount from {{ ref('orders') }}", "models", "stg_orders.sql")
        write_file(TOTALS.replace("cents", "amount"), "models", "totals.sql")
        write_file(REPORT.replace("cents", "amount"), "models", "Report.sql")
        run_dbt(["run"])
        assert rows("select amount from {schema}.report") == [(990,)]

    def test_a_selected_model_updates_its_readers_and_a_failed_one_keeps_its_rows(self, project, rows):
        write_file("{{ config(materialized='table') }} select * from {{ ref('orders') }} where id = 1", "models", "stg_orders.sql")
        run_dbt(["run", "--select", "stg_orders"])
        assert rows("select cents from {schema}.report") == [(100,)]
        write_file(TOTALS.replace("sum(cents)", "sum(cents / (id - 1))"), "models", "totals.sql")
        assert "zero" in run_dbt(["run", "--select", "totals"], expect_pass=False)[0].message
        assert project.run_sql("select cents from {schema}.totals", fetch="all") == [(100,)]

    @pytest.mark.parametrize(
        ("sql", "cents"),
        [
            ("{{ config(materialized='table') }} select *, random() as luck from {{ ref('orders') }}", 495),
            ("{{ config(materialized='table', post_hook='delete from {{ this }} where id > 1') }} select * from {{ ref('orders') }}", 100),
        ],
        ids=["random", "hook"],
    )
    def test_a_model_that_cannot_be_maintained_is_a_plain_table(self, rows, sql, cents):
        write_file(sql, "models", "stg_orders.sql")
        for selection in ["stg_orders+", "stg_orders"]:
            assert "is a plain table" in run_dbt_and_capture(["run", "--select", selection])[1]
            assert rows("select cents from {schema}.report") == [(cents,)]


@pytest.mark.long
class TestContracts(Shop):
    @pytest.fixture(scope="class")
    def models(self):
        return {"keyed.sql": "select customer, id from {{ ref('orders') }} where id < {{ var('below', 3) }}", "keyed.yml": CONTRACT}

    def test_constraints_are_enforced_and_the_primary_key_serves_rows(self, project, stele):
        run_dbt(["build"])
        assert stele.rest.get(f"/v1/tables/{project.test_schema}.keyed/row?id=2") == {"id": 2, "customer": "ann"}
        run_dbt(["run", "--vars", "below: 4"], expect_pass=False)
        write_file("select customer, id from {{ ref('orders') }} where id = 4", "models", "keyed.sql")
        assert "null" in run_dbt(["run"], expect_pass=False)[0].message
        write_file("select customer, id::text as id from {{ ref('orders') }}", "models", "keyed.sql")
        assert "data type mismatch" in run_dbt(["run"], expect_pass=False)[0].message


class TestTruthfulRuns(Shop):
    def test_empty_keeps_rows_and_limits_are_reported(self, project, rows):
        spine = "{{ dbt.date_spine('day', \"date '2026-01-01'\", \"(select date '2026-01-01' + max(id) from \" ~ ref('orders') ~ ')') }}"
        write_file(spine, project.project_root, "models", "days.sql")
        _, log = run_dbt_and_capture(["build"])
        assert log.count("still needs a schedule") == 1 and log.count("loses the rows that they lose") == 1

        run_dbt(["run", "--empty", "--select", "stg_orders", "totals"])
        assert rows("select cents from {schema}.report") == [(495,)]

        narrow = "{{ config(materialized='incremental', on_schema_change='fail') }} select 1 as cents"
        write_file(narrow, project.project_root, "models", "totals.sql")
        _, log = run_dbt_and_capture(["run", "--select", "totals"], expect_pass=False)
        assert "the columns change" in log

    def test_a_plain_table_gains_the_key_of_a_new_contract(self, project, rows):
        model = "{{ config(materialized='table', maintained=false) }} select 1 as id, 'ann' as customer"
        for name, text in [("keyed.sql", model), ("keyed.yml", CONTRACT)]:
            write_file(text, project.project_root, "models", name)
            run_dbt(["run", "--select", "keyed"])
        assert rows("select contype from pg_constraint where conrelid = '{schema}.keyed'::regclass") == [("p",)]
