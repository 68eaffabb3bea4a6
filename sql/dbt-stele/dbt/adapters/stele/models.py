"""Turns a model's config into the choice between a materialized view and a plain table, and into the view's options."""

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from dbt_common.exceptions import CompilationError

from .hooks import writes_own_table

Model = Mapping[str, Any]
# The name, the type, whether it is NOT NULL, and whether it is in the primary key.
Column = tuple[str, str, bool, bool]
# The SQL types to which a column of a stored type can change without a loss.
SAME_VALUES = {
    "bigint": ["smallint", "integer", "numeric"],
    "double precision": ["real"],
    "jsonb": ["json"],
    "text": ["character varying"],
    "timestamp with time zone": ["timestamp without time zone"],
}


def type_changes(old: Sequence[Column], new: Sequence[Column]) -> list[tuple[str, str]] | None:
    """The types that let an existing table take the new rows. `None` if it must be replaced, which drops its readers."""
    if [(name, *rules) for name, _, *rules in old] != [(name, *rules) for name, _, *rules in new]:
        return None
    changes = [(a[0], a[1], b[1]) for a, b in zip(old, new, strict=True) if a[1] != b[1]]
    if all(to in SAME_VALUES.get(was, []) or was in SAME_VALUES.get(to, []) or was.startswith(f"{to}(") for _, was, to in changes):
        return [(name, to) for name, _, to in changes]
    return None


def reads_data(sql: str) -> bool:
    """Whether the result of a query can change with the rows of a table, or with the clock."""
    is_about_columns = re.search(r"information_schema|\bpg_|\blimit 0\b", sql, re.IGNORECASE)
    return not is_about_columns and bool(re.search(r"\b(from|now|current_date|current_timestamp)\b", sql, re.IGNORECASE))


def maintenance_warnings(model: Model, has_read_data: bool) -> list[str]:
    """Where a maintained model differs from what its author may expect."""
    config = model["config"]
    warnings = {
        "still needs a schedule: its SQL depends on a query that only dbt runs, as for a date spine or a pivot": has_read_data,
        "follows its inputs, and loses the rows that they lose. Set maintained: true to accept that, or false to keep its history": (
            config["materialized"] == "incremental" and config.get("maintained") is None
        ),
        "takes its new configuration, whatever on_configuration_change says": config.get("on_configuration_change", "apply") != "apply",
    }
    return [warning for warning, applies in warnings.items() if applies]


def plain_table_reason(model: Model) -> str | None:
    """Why the model needs a table that only dbt writes. An explicit `maintained` overrides this."""
    config = model["config"]
    if config["materialized"] == "incremental" and config.get("full_refresh") is False:
        return "it has full_refresh: false, so it may hold rows that its SQL no longer gives"
    if any(writes_own_table(hook["sql"]) for hook in [*config["pre-hook"], *config["post-hook"]]):
        return "a hook writes to it"
    return None


def view_options(model: Model) -> str:
    """The `WITH` clause, or nothing. Each value is JSON in a string."""
    listed = ", ".join(f"{key} = {_literal(value)}" for key, value in sorted(_options(model).items()))
    return listed and f"with ({listed})"


def columns_option(model: Model, comments: Mapping[str, str]) -> str:
    """The value of the option `columns`, with these descriptions added."""
    columns = {} if model["config"]["materialized"] == "view" else dict(_options(model).get("columns", {}))
    for name, comment in comments.items():
        rule = columns.get(name, {})
        columns[name] = ({"type": rule} if isinstance(rule, str) else rule) | {"description": comment}
    return _literal(columns)


def _options(model: Model) -> dict[str, Any]:
    declared = model["config"].get("options") or {}
    if not isinstance(declared, dict) or not all(re.fullmatch(r"[a-z_]+", str(key)) for key in declared):
        raise CompilationError(f"options must be a map of definition keys, such as {{'refresh': 'full'}}, but is {declared!r}")
    constraints = _constraint_options(model) if model["config"]["contract"]["enforced"] else {}
    if repeated := sorted(constraints.keys() & declared.keys()):
        raise CompilationError(f"both options and the contract's constraints set {', '.join(repeated)}: remove one of them")
    return constraints | declared


def _literal(value: object) -> str:
    text = value if isinstance(value, str) else json.dumps(value, default=str, ensure_ascii=False)
    return "'" + text.replace("'", "''") + "'"


def _constraint_options(model: Model) -> dict[str, object]:
    def stored(name: str) -> str:
        return name.strip('"') if name.startswith('"') or model["columns"].get(name, {}).get("quote") else name.lower()

    def columns_with(kind: str) -> list[str]:
        own = [name for name, column in model["columns"].items() if any(rule["type"] == kind for rule in column["constraints"])]
        shared = [name for rule in model["constraints"] if rule["type"] == kind for name in rule["columns"]]
        return [stored(name) for name in own + shared]

    key = columns_with("primary_key")
    options = {"key": key and {"unique": key}, "columns": {name: {"tests": ["not_null"]} for name in key + columns_with("not_null")}}
    return {name: value for name, value in options.items() if value}
