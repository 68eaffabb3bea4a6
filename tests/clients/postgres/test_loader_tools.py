"""dlt, Alembic, Django, pandas, Polars and DuckDB load and migrate tables with their default options."""

import datetime
import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import duckdb
import duckdb_extension_postgres_scanner
import pytest

pytestmark = pytest.mark.long

REVISIONS = [
    "op.create_table('users', sa.Column('id', sa.Integer, primary_key=True), sa.Column('mail', sa.String(40), unique=True), sa.Column('n', sa.Text))",
    "op.add_column('users', sa.Column('seen', sa.DateTime)); op.execute(\"insert into users (mail, n) values ('a', '7')\")",
    "op.alter_column('users', 'n', type_=sa.Integer, postgresql_using='n::integer'); op.create_check_constraint('positive', 'users', 'n > 0')",
]
ALEMBIC_ENV = """
import sqlalchemy as sa
from alembic import context
model = sa.MetaData()
sa.Table('users', model, sa.Column('id', sa.Integer, primary_key=True), sa.Column('mail', sa.String(40), unique=True), sa.Column('n', sa.Integer),
         sa.Column('seen', sa.DateTime), sa.CheckConstraint('n > 0', name='positive'))
with sa.create_engine({url!r}, connect_args=dict(options='-c search_path=migrated')).connect() as connection:
    context.configure(connection=connection, target_metadata=model)
    with context.begin_transaction():
        context.run_migrations()
"""


@pytest.fixture
def url(db):
    return f"postgresql://{db.info.user}:{db.info.password or 'none'}@127.0.0.1:{db.info.port}/{db.info.dbname}"


def python(folder, *arguments):
    environment = os.environ | {"RUNTIME__DLTHUB_TELEMETRY": "false", "DLT_DATA_DIR": str(folder)}
    done = subprocess.run([sys.executable, *arguments], cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_dlt_appends_replaces_and_merges_nested_records(db, url, tmp_path):
    script = f"""
import dlt
pipeline = dlt.pipeline("loads", destination=dlt.destinations.postgres({url!r}), dataset_name="loaded")
for mode in ["append", "replace", "merge"]:
    for ids in [1, 2], [2, 3]:
        rows = [dict(id=n, at="2026-01-01T10:00:00Z", items=[dict(n=n), dict(n=0)]) for n in ids]
        pipeline.run(rows, table_name="by_" + mode, write_disposition=mode, primary_key="id")
"""
    python(tmp_path, "-c", script)
    for mode, total in {"append": 8, "replace": 5, "merge": 6}.items():
        assert db.execute(f"select sum(id), (select sum(n) from loaded.by_{mode}__items) from loaded.by_{mode}").fetchone() == (total, total)


def test_alembic_runs_three_revisions_and_then_finds_no_difference(db, url, tmp_path):
    db.execute("create schema migrated")
    python(tmp_path, "-m", "alembic", "init", "steps")
    (tmp_path / "steps/env.py").write_text(ALEMBIC_ENV.format(url=url))
    for at, upgrade in enumerate(REVISIONS):
        head = f"import sqlalchemy as sa\nfrom alembic import op\nrevision, down_revision = 'r{at}', {f'r{at - 1}' if at else None!r}"
        (tmp_path / f"steps/versions/r{at}.py").write_text(f"{head}\ndef upgrade(): {upgrade}\n")
    python(tmp_path, "-m", "alembic", "upgrade", "head")
    python(tmp_path, "-m", "alembic", "check")
    assert db.execute("select n, version_num from migrated.users, migrated.alembic_version").fetchall() == [(7, "r2")]


def test_django_migrates_its_own_apps(db, tmp_path):
    db.execute("create schema site")
    options = {"options": "-c search_path=site -c stele.foreign_keys=not_enforced"}
    login = {"HOST": "127.0.0.1", "PORT": db.info.port, "NAME": db.info.dbname, "USER": db.info.user, "PASSWORD": db.info.password}
    script = f"""
import django, django.conf, django.core.management
apps = ["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.sessions"]
django.conf.settings.configure(INSTALLED_APPS=apps, DATABASES=dict(default=dict({login}, ENGINE="django.db.backends.postgresql", OPTIONS={options})))
django.setup()
django.core.management.call_command("migrate")
from django.contrib.auth.models import Group, User
for _ in range(2):
    User.objects.get_or_create(username="ann")[0].groups.add(Group.objects.get_or_create(name="staff")[0])
"""
    python(tmp_path, "-c", script)
    assert db.execute("select count(*) from site.auth_user_groups").fetchone() == (1,)


def test_data_frames_come_back_with_their_types(url):
    import pandas
    import polars

    values = {"n": [1, 2], "x": [0.5, 1.5], "at": [datetime.datetime.fromisoformat("2026-01-01T10:00")] * 2, "opens": [datetime.time(8)] * 2}
    frame = polars.DataFrame(values, schema_overrides={"n": polars.Int32, "x": polars.Float32}).drop("opens")
    frame.write_database("Frame", url, engine="adbc")
    read = polars.read_database_uri('select * from "Frame" order by n', url, engine="adbc")
    assert read.equals(frame) and read.schema == frame.schema
    pandas.DataFrame(values).to_sql("Scores", url, index=False)
    assert pandas.read_sql_table("Scores", url).sort_values("n").to_dict("list") == values


def test_duckdb_attaches_loads_and_reads_tables(db, url):
    extension = next(Path(duckdb_extension_postgres_scanner.__path__[0]).rglob("*.duckdb_extension"))
    with duckdb.connect() as duck:
        duck.sql(f"load '{extension}'")
        duck.sql(f"attach '{url}' as stele (type postgres)")
        duck.sql("create table stele.ducks as select i as id, 'd' || i as name, i * 1.25 as price, [i, 0] as parts from range(3) r(i)")
        duck.sql("insert into stele.ducks values (3, null, 0.5, [])")
        expected = [(1, "d1", Decimal("1.25"), [1, 0]), (2, "d2", Decimal("2.50"), [2, 0]), (3, None, Decimal("0.50"), [])]
        assert duck.sql("from stele.ducks where id > 0 order by id").fetchall() == expected
    assert db.execute("select * from ducks where id > 0 order by id").fetchall() == expected
