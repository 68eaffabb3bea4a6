"""dbt with the API token of a principal that has only the documented rights."""

import json
import os

import pytest
from dbt.tests.util import run_dbt, write_file
from harness import processes
from harness.rest import Rest

ADMIN_TOKEN = "a-token-for-the-tests-of-the-dbt-adapter"
SOURCES = [
    "create schema raw",
    "create schema vault",
    "create table raw.users (id int primary key, mail text, card text) with (column_tags = '{mail: [personal], card: [payment]}')",
    "insert into raw.users values (1, 'ann@example.com', '4111')",
    "create table vault.pay (cents int)",
]
PROPERTIES = """
models:
  - name: totals
    config: {materialized: table, persist_docs: {columns: true}, indexes: [{columns: [cents]}]}
    columns: [{name: mail, description: The buyer, data_tests: [unique]}]
unit_tests:
  - name: adds_up
    model: totals
    given: [{input: ref('users'), rows: [{id: 1, mail: a}]}, {input: ref('orders'), rows: [{id: 1, cents: 2}, {id: 1, cents: 3}]}]
    expect: {rows: [{mail: a, cents: 5}]}
"""
SNAPSHOT = """
{% snapshot mails %}{{ config(unique_key='id', strategy='check', check_cols='all') }} select * from {{ ref('users') }} {% endsnapshot %}
"""


@pytest.fixture(scope="module")
def stele(tmp_path_factory):
    with processes.up(os.environ["STELE_TEST_BINARY"], tmp_path_factory.mktemp("auth"), *processes.FREE_PG_PORT, token=ADMIN_TOKEN) as process:
        yield process


@pytest.mark.long
class TestToken:
    @pytest.fixture(scope="class")
    def dbt_profile_target(self, stele, unique_schema):
        admin = Rest(stele.address, ADMIN_TOKEN)
        for statement in SOURCES:
            admin.post("/v1/sql", {"query": statement, "write": True})
        grants = [{"on": "raw.*", "rights": ["read"]}, {"on": f"{unique_schema}.*", "rights": ["read", "write", "deploy", "untag"]}]
        policy = {"roles": {"dbt": {"grants": grants, "masks": {"personal": "clear"}}}}
        admin.post("/v1/derived/apply", {"files": {"access/roles.yaml": json.dumps(policy)}})
        token = admin.post("/v1/auth/tokens", {"principal": "dbt", "roles": ["dbt"]})["token"]
        return {"type": "stele", "host": "127.0.0.1", "port": stele.pg_port, "user": "dbt", "password": token, "threads": 4}

    @pytest.fixture(scope="class")
    def seeds(self):
        return {"orders.csv": "id,cents\n1,100\n1,250\n"}

    @pytest.fixture(scope="class")
    def snapshots(self):
        return {"mails.sql": SNAPSHOT}

    @pytest.fixture(scope="class")
    def models(self):
        return {
            "users.sql": "select id, mail from raw.users",
            "totals.sql": "select mail, sum(cents) as cents from {{ ref('users') }} join {{ ref('orders') }} using (id) group by 1",
            "plain.sql": "{{ config(materialized='table', maintained=false) }} select * from {{ ref('totals') }}",
            "shop.yml": PROPERTIES,
        }

    def test_a_project_builds_within_its_rights(self, project, stele):
        run_dbt(["build"])
        Rest(stele.address, ADMIN_TOKEN).post("/v1/sql", {"query": "update raw.users set mail = 'new'", "write": True})
        run_dbt(["build"])
        assert project.run_sql("select * from {schema}.plain", fetch="all") == [("new", 350)]
        assert project.run_sql("select count(*) from {schema}.mails", fetch="all") == [(2,)]
        assert len(run_dbt(["docs", "generate"]).nodes) == 5

        write_file("select * from vault.pay", "models", "hidden.sql")
        write_file("{{ config(materialized='table') }} select card from raw.users", "models", "masked.sql")
        results = run_dbt(["run", "--select", "hidden", "masked"], expect_pass=False)
        assert [result.status for result in results] == ["error", "error"]
