"""The tables that both databases load: `d.a` and `d.b`, with one column of each type."""

import random

# Type: (column, Stele's type, PostgreSQL's type).
COLUMNS = {
    "int": ("i", "int64", "bigint"),
    "float": ("f", "float64", "float8"),
    "dec": ("n", "decimal(18,4)", "numeric(18,4)"),
    "text": ("s", "string", "text"),
    "bool": ("p", "bool", "boolean"),
    "date": ("d", "date", "date"),
    "ts": ("t", "timestamp", "timestamp"),
    "span": ("v", "interval", "interval"),
    "json": ("j", "json", "jsonb"),
}
ORDINARY: dict[str, list[object]] = {
    "int": [-7, -1, 0, 1, 2, 2, 3, 10, 255],
    "float": [-2.5, -0.5, 0.0, 0.25, 1.5, 2.5, 3.0, 1000.125],
    "dec": ["-2.5", "-0.005", "0", "0.5", "1.005", "19.99", "1234.5678"],
    "text": ["", "a", "ab", "Ab c", " a ", "a,b,,c", "12", "100%"],
    "bool": [True, False],
    "date": ["2023-12-31", "2024-01-01", "2024-01-31", "2024-02-29", "2021-01-03", "1969-12-31"],
    "ts": ["2024-01-31T23:59:59.5Z", "2024-02-29T00:00:00Z", "2024-03-31T01:30:00Z", "1969-12-31T23:59:58.25Z"],
    "span": ["P1D", "PT24H", "PT36H", "P1M", "P1Y2M3DT4H5M6.5S", "PT-90M", "PT0S"],
    "json": [{"a": 1, "b": "x"}, {"a": None}, {"a": {"b": [1, 2]}}, [1, "x", None], {}, {"a": True, "b": ""}],
}
EXTREME: dict[str, list[object]] = ORDINARY | {
    "int": [2**63 - 1, -(2**63), 2**31, -(2**31) - 1, 2**53 + 1, 4_000_000_000],
    "float": [1e308, -1e308, 1e-300, 1e17, 0.1, 9.3e18],
    "dec": ["99999999999999.9999", "-99999999999999.9999", "0.0001"],
    "text": ["é", "日本語", "😀x", "it's", "a\\b", "_%", "x" * 300],
    "date": ["0001-01-01", "9999-12-31", "1582-10-10", "2262-04-12"],
    "ts": ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999999Z", "1677-01-01T00:00:00Z", "2262-04-12T00:00:00Z"],
    "span": ["P1000Y", "PT0.000001S", "P-1M30D", "PT100000H"],
}
# Rows with a greater id have extreme values.
LAST_ORDINARY = 12
ROWS = 18


def rows(table: str) -> list[dict[str, object]]:
    """Row 1 is all nulls, and a fifth of the other values are null. `k` is a join key with few values."""
    rng = random.Random(table)
    result: list[dict[str, object]] = [{"id": 1}]
    for number in range(2, ROWS + 1):
        values = ORDINARY if number <= LAST_ORDINARY else EXTREME
        row = {name: rng.choice(values[kind]) for kind, (name, _, _) in COLUMNS.items()} | {"k": rng.randrange(5) + (table == "b")}
        result.append({"id": number} | {name: value for name, value in row.items() if rng.random() > 0.2})
    return result
