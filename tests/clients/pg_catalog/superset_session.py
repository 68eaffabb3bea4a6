"""Uses Superset's REST API as its web interface does, and prints the answers as JSON. Usage: superset_session.py DATABASE_URL"""

import json
import sys
from typing import Any

from superset.app import create_app

LOGIN = {"username": "admin", "password": "a-password-for-this-test", "provider": "db"}
REVENUE = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "total"}, "label": "revenue"}
MONTH = {"columnType": "BASE_AXIS", "expressionType": "SQL", "sqlExpression": "placed", "timeGrain": "P1M", "label": "month"}
CHART = {
    "columns": [MONTH, "region"],
    "metrics": [REVENUE, "count"],
    "filters": [{"col": "placed", "op": "TEMPORAL_RANGE", "val": "2026-01-01 : 2027-01-01"}, {"col": "paid", "op": "IS TRUE"}],
    "orderby": [[REVENUE, False]],
    "series_columns": ["region"],
    "series_limit": 5,
    "row_limit": 100,
}


class Superset:
    """A new installation, with its administrator signed in."""

    def __init__(self) -> None:
        app = create_app()
        with app.app_context():
            from superset import appbuilder, db, security_manager

            appbuilder.sm.user_model.metadata.create_all(db.engine)
            appbuilder.add_permissions(update_perms=True)
            security_manager.sync_role_definitions()
            security_manager.add_user("admin", "A", "Admin", "admin@example.com", security_manager.find_role("Admin"), LOGIN["password"])
            db.session.commit()
        self.client = app.test_client()
        self.headers: dict[str, str] = {}
        self.headers["Authorization"] = f"Bearer {self.call('security/login', LOGIN)['access_token']}"

    def call(self, path: str, body: object = None) -> Any:
        response = self.client.open(f"/api/v1/{path}", method="POST" if body else "GET", json=body, headers=self.headers)
        assert response.status_code < 300, f"{path}: {response.text}"
        return response.json


def explore(superset: Superset, url: str) -> dict[str, object]:
    database = superset.call("database/", {"database_name": "Stele", "sqlalchemy_uri": url})["id"]
    tables = superset.call(f"database/{database}/tables/?q=(schema_name:shop)")["result"]
    columns = superset.call(f"database/{database}/table_metadata/?schema=shop&name=orders")["columns"]
    dataset = superset.call("dataset/", {"database": database, "schema": "shop", "table_name": "orders"})["id"]
    chart = superset.call("chart/data", {"datasource": {"id": dataset, "type": "table"}, "queries": [CHART]})
    sql_lab = superset.call("sqllab/execute/", {"database_id": database, "schema": "shop", "sql": "select count(*) as n from orders"})
    return {
        "schemas": superset.call(f"database/{database}/schemas/")["result"],
        "tables": {table["value"]: table["type"] for table in tables},
        "columns": [[column["name"], column["longType"]] for column in columns],
        "chart": chart["result"][0]["data"],
        "sql_lab": sql_lab["data"],
    }


if __name__ == "__main__":
    print(json.dumps(explore(Superset(), sys.argv[1])))
