"""Masks, row policies and erasure in exports."""

import json

import pytest
from harness.rest import RestError, wait_for
from kit.exports import Exported, PostgresTarget, numbered
from kit.sources import Connector, apply
from support import servers


def test_a_tagged_column_is_null_unless_the_role_sees_it(stele, db, tmp_path):
    export = Exported(stele, tmp_path, PostgresTarget(db), db.name)
    export.put(numbered([1]))
    export.wait_equal()
    export.definition["columns"] = {"note": {"tags": ["personal"]}}
    export.deploy()
    wait_for("the mask", lambda: db.sql(f"table {db.name}") == [{"id": 1, "n": 1, "note": None}])
    export.definition["columns"] |= {"id": {"tags": ["personal"]}}
    export.deploy()
    assert "'note' is masked" in export.wait_state("failing", "a mask hides the key column 'id'")["warnings"][0]
    export.deploy(role="admin")
    export.wait_equal()


@pytest.mark.long
def test_a_role_applies_its_grants_masks_and_inherited_row_policy(binary, db, tmp_path):
    with servers.up(binary, tmp_path, auth=True) as stele:
        servers.load_policy_example(stele)
        export, target = Connector(stele, "crm.cards.postgres", "export"), PostgresTarget(db)
        table = {"name": "crm.cards", "key": {"unique": ["id"]}, "columns": {"card": {"tags": ["payment"]}}}
        table["sql"] = "select id, region, card from crm.users"

        def files(**settings):
            return {"derived/cards.yaml": json.dumps(table | {"exports": [{"connection": db.url, **settings}]})}

        apply(stele, files())
        export.wait_for_state("failing", "a row policy hides all rows")
        apply(stele, files(role="analyst"))
        export.wait_for_state("failing", "needs the right 'read'")
        analyst = {
            "grants": [{"on": "crm.cards", "rights": ["read"], "columns": ["id", "card"]}],
            "masks": {"payment": {"partial": {"last": 4}}},
        }
        dev = {"grants": [{"on": "*", "rights": ["read", "deploy"]}], "masks": {"payment": "clear"}}
        rules = {"crm.users": {"analyst": "region = 'eu'", "dev": "true"}}
        apply(stele, {"access/crm.yaml": {"roles": {"analyst": analyst, "dev": dev}, "row_policies": rules}})
        wait_for("the visible row", lambda: target.rows("cards") == [{"id": "ann", "card": "****1111"}])
        stele.rest.ingest("crm.users", [{"id": "ann", "region": "us"}, {"id": "bob", "region": "eu"}])
        wait_for("the rows to swap", lambda: target.rows("cards") == [{"id": "bob", "card": "****0004"}])
        with pytest.raises(RestError, match=r"403.*connectors differ"):
            stele.rest_as(stele.token("dev", "dev")).post("/v1/derived/apply", {"files": files(role="admin")})


@pytest.mark.long
def test_an_erasure_reaches_running_exports_and_names_the_others(stele, db, tmp_path):
    export = Exported(stele, tmp_path, PostgresTarget(db), db.name)
    export.put(numbered(range(3)))
    export.wait_equal()
    export.definition["exports"] = [export.settings, {"connection": db.url, "interval": "1h"}]
    export.deploy()
    running = Connector(stele, f"{db.name}.output.postgres", "export")
    running.catch_up()
    export.connector.request("pause")
    export.wait_state("paused")
    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["1"], "kind": db.name})
    remains = wait_for("the receipt", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure['id']}")["remains"], 300)
    assert [entry["name"] for entry in remains if entry["kind"] == "export"] == [export.connector.name]
    assert db.sql("select id from output order by id") == [{"id": 0}, {"id": 2}]
    assert running.catch_up()["snapshots"] == 1
    # The purge has removed the history that the paused export needs.
    export.connector.request("resume")
    assert export.settle()["snapshots"] == 2
