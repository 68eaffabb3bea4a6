"""Apache Superset connects, lists the tables, and runs a chart query and a SQL Lab query."""

import json
from datetime import datetime
from pathlib import Path

import pytest
from catalog_tools import superset_python
from support.programs import run
from support.servers import Stele

CONFIG = """
SECRET_KEY = "a-secret-key-that-is-only-for-this-test"
WTF_CSRF_ENABLED = False
TALISMAN_ENABLED = False
"""
ORDERS = [
    {"region": "eu", "id": 1, "total": "10.50", "paid": True, "placed": "2026-01-05T10:00:00Z"},
    {"region": "eu", "id": 2, "total": "20.25", "paid": True, "placed": "2026-01-20T10:00:00Z"},
    {"region": "eu", "id": 3, "total": "99.00", "paid": False, "placed": "2026-01-21T10:00:00Z"},
    {"region": "us", "id": 4, "total": "5.00", "paid": True, "placed": "2026-02-01T00:00:00Z"},
    {"region": "us", "id": 5, "total": "7.00", "paid": True, "placed": "2025-12-31T23:59:59Z"},
]


def epoch_millis(day: str) -> float:
    return datetime.fromisoformat(f"{day}T00:00:00+00:00").timestamp() * 1000


@pytest.mark.long
def test_superset_lists_tables_and_runs_a_chart_query(shop: Stele, tmp_path: Path) -> None:
    shop.rest.ingest("shop.orders", ORDERS)
    (tmp_path / "config.py").write_text(CONFIG)
    env = {"SUPERSET_HOME": str(tmp_path), "SUPERSET_CONFIG_PATH": str(tmp_path / "config.py")}
    seen = json.loads(run(superset_python(), Path(__file__).with_name("superset_session.py"), shop.pg.url, env=env).splitlines()[-1])
    assert {"shop", "hr"} <= set(seen["schemas"])
    assert seen["tables"] == {"order": "table", "orders": "table", "paid": "view"}
    assert seen["columns"][:3] == [["region", "TEXT"], ["id", "BIGINT"], ["total", "NUMERIC(12, 2)"]]
    assert seen["chart"] == [
        {"month": epoch_millis("2026-01-01"), "region": "eu", "revenue": 30.75, "count": 2},
        {"month": epoch_millis("2026-02-01"), "region": "us", "revenue": 5.0, "count": 1},
    ]
    assert seen["sql_lab"] == [{"n": 5}]
