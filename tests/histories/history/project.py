"""Renders the model as the files of a project. They are JSON, which is also YAML."""

import json
import shutil
from pathlib import Path
from typing import Any

from .model import TYPES, Definition, Model, Table, production_name

TAG = "personal"
DATASETS = ("shop", "crm", "copies", "app")


def table_spec(table: Table) -> dict[str, Any]:
    columns = {name: {"type": TYPES[name], "tags": [TAG]} if name in table.tags else TYPES[name] for name in table.columns}
    spec: dict[str, Any] = {
        "name": table.name,
        "key": [{name: TYPES[name]} for name in table.key],
        "columns": {name: column for name, column in columns.items() if name not in table.key},
    }
    if table.history:
        spec["history"] = table.history
    if table.has_replica:
        spec["read_replicas"] = 1
    if table.indexes:
        spec["indexes"] = table.indexes
    return spec | ({"subject": {"column": "user_id"}} if table.has_subject else {})


def _source(table: Table) -> dict[str, Any]:
    if not table.upstream:
        return table_spec(table)
    dataset, _, name = table.name.partition(".")
    return {"name": dataset, "connection": table.upstream, "tables": [table_spec(table) | {"from": f"public.{name}"}, *table.neighbours]}


def _definition(model: Model, definition: Definition) -> dict[str, Any]:
    file = {"name": definition.name, "sql": definition.sql, **definition.options}
    if tagged := sorted(model.tags(definition.name) & set(definition.columns)):
        file["columns"] = file.get("columns", {}) | {column: {"tags": [TAG]} for column in tagged}
    if exports := model.exports.get(definition.input):
        file["exports"] = exports
    return file


def _access(model: Model) -> dict[str, Any]:
    grants = [{"on": f"{dataset}.*", "rights": ["read"], "environments": ["prod", "dev"]} for dataset in DATASETS]
    role = {"grants": grants} | ({"masks": {TAG: "clear"}} if model.sees_tagged else {})
    rules = {name: {"reader": f"region in ({', '.join(map(repr, sorted(regions)))})"} for name, regions in model.policies.items()}
    return {"access/roles.yaml": {"roles": {"reader": role}}, "access/rows.yaml": {"row_policies": rules}}


def write(model: Model, folder: Path) -> None:
    """Replaces the folder's content. Copies and the tables of environments are not part of the project."""
    files = {f"sources/{name}.yaml": _source(table) for name, table in model.tables.items() if not table.is_copy}
    files |= {f"derived/{name}.yaml": _definition(model, one) for name, one in model.definitions.items() if name == production_name(name)}
    shutil.rmtree(folder, ignore_errors=True)
    for name, content in (files | _access(model) | model.files).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(json.dumps(content, indent=1))
