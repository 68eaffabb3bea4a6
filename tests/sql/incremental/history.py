"""A seeded history: generated definitions, and inserts, updates and deletes of their inputs over few values."""

import random
from collections.abc import Iterable, Iterator

from harness import derived
from harness.rest import Rest, RestError

from . import shapes
from .mirror import Definition, Mirror, Row

# The `refresh` of each variant of a definition. The variant `switched` gets a random one before some steps.
MODES = {"incremental": "incremental", "full": "full", "auto": "auto", "switched": "incremental"}
COLUMNS = {"k": "int64", "x": "int64", "s": "string", "f": "double", "n": "decimal(6,2)"}
VALUES: dict[str, list[object]] = {
    "k": [0, 1, 2, 3],
    "x": [-1, 0, 1, 2, 2, 7],
    "s": ["a", "b", "", "B"],
    "f": [0.25, -1.5, 1024.0],
    "n": ["1.50", "-0.25", "2.00"],
}
IDS = range(10)
# Each table gets one of these row keys. With the second, an update of `k` moves the row.
KEYS: list[list[object]] = [[{"id": "int64"}], [{"k": "int64 nullable"}, {"id": "int64 desc"}], ["salt(id, 2)", {"id": "int64"}]]


class History:
    def __init__(self, rest: Rest, seed: int, variants: Iterable[str], auto: str | None) -> None:
        self.rng, self.seed = random.Random(seed), seed
        self.mirror = Mirror(rest, f"h{seed}", {variant: MODES[variant] for variant in variants}, auto)

    def value(self, column: str) -> object:
        return None if self.rng.random() < 0.2 else self.rng.choice(VALUES[column])

    def row(self, key: int) -> Row:
        return {"id": key} | {column: self.value(column) for column in COLUMNS}

    def load(self) -> None:
        for name, key in zip(shapes.TABLES, self.rng.sample(KEYS, len(KEYS)), strict=True):
            in_key = {column for part in key if isinstance(part, dict) for column in part}
            self.mirror.create(name, {column: kind for column, kind in COLUMNS.items() if column not in in_key}, key)
            self.mirror.write(name, map(self.row, self.rng.sample(IDS, 6)))

    def change(self, name: str) -> None:
        rng, rows = self.rng, self.mirror.tables[name].rows
        some = rng.sample(sorted(rows), min(len(rows), rng.randint(1, 3)))
        [kind] = rng.choices(["insert", "column", "delete", "copy", "group", "all", "empty"], [6, 6, 3, 2, 2, 1, 0.5])
        column = rng.choice(["k", "k", *COLUMNS])
        if kind == "insert" or not rows:
            self.mirror.write(name, map(self.row, rng.sample(IDS, rng.randint(1, 4))))
        elif kind in ("column", "all"):
            self.mirror.write(name, [rows[key] | {column: self.value(column)} for key in (some if kind == "column" else sorted(rows))])
        elif kind == "copy":
            self.mirror.write(name, [rows[some[0]] | {"id": key} for key in rng.sample(IDS, 2)])
        else:
            group = [key for key, row in rows.items() if row["k"] == rows[some[0]]["k"]]
            self.mirror.write(name, deleted={"delete": some, "group": group, "empty": list(rows)}[kind])

    def refusals(self, definitions: list[Definition]) -> dict[str, str]:
        """The errors of the definitions that do not validate, by name."""
        specs = [spec for spec in self.mirror.specs(definitions) if spec["name"].startswith(f"{next(iter(self.mirror.modes))}.")]
        try:
            findings = self.mirror.rest.post("/v1/derived/validate", {"files": derived.files(specs)})
        except RestError as error:
            return {one.name: str(error) for one in definitions}
        invalid = [table["name"] for table in findings["tables"] if table["status"] in ("wrong", "blocked")]
        return {name.partition(".")[2]: str([text for text in findings["problems"] if f"{name}.yaml" in text]) for name in invalid}

    def run(self, definitions: list[Definition], steps: int) -> Iterator[str]:
        """Yields the problems. It ends after the first step with wrong rows, because these stay wrong."""
        mirror, rng = self.mirror, self.rng
        self.load()
        refused = self.refusals(definitions)
        yield from (
            f"seed {self.seed}: {one.name} is refused: {refused[one.name]}\n    {one.sql}" for one in definitions if one.name in refused
        )
        problems = mirror.deploy(one for one in definitions if one.name not in refused)
        for step in range(steps + 1):
            yield from (f"seed {self.seed}, step {step}: {problem}" for problem in problems)
            if step == steps or any(problem.startswith("compared") for problem in problems):
                break
            problems = []
            switched = [name for name in mirror.refresh if name.startswith(f"{mirror.name}_switched.")]
            if switched and step % 3 == 1:
                problems += mirror.switch({name: rng.choice(["incremental", "incremental", "auto", "full"]) for name in switched})
            with mirror.one_run():
                for name in rng.choices(shapes.TABLES, k=rng.choice([1, 2, 3, 5])):
                    self.change(name)
            problems += mirror.compare()
            if rng.random() < 0.3:
                mirror.flush(rng.choice([*(f"{mirror.name}.{name}" for name in shapes.TABLES), rng.choice(list(mirror.refresh))]))
        if not problems:
            yield from mirror.verify(name for name in mirror.refresh if name.startswith(f"{mirror.name}_switched."))
