"""A seeded differential test: Stele and Google's emulator get the same writes, and must answer the same reads.

The generator avoids the emulator's known faults. It sends no failing write and no sink, and counts cells only within one family.
"""

import random
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest
from data_support import (
    Cell,
    Message,
    Table,
    add,
    aggregate,
    chain,
    int64,
    interleave,
    put,
    rule,
)
from support.programs import go_binary
from support.servers import Stele

pytestmark = pytest.mark.long

KEYS = [b"a", b"a\0", b"ab", b"b", b"b\xff", b"c", b"\xff"]
WORDS = [b"", b"a", b"ab", b"b", b"\n", b"\xfe", b"a\0"]
PATTERNS = [b"a", b"a.*", b"(a|b)", b".", rb"\C*", b"[^a]+", b"\xfe", b".?b", b"a\\x00", b"(?s).", b"[a-c]{1,2}"]
FAMILIES = {"f": {}, "g": {}, "sum": aggregate("sum")}
# Read-modify-writes keep the timestamp of a cell from the future, so both servers store the same one.
FUTURE = 4 * 10**15
STEPS = 150


class Generator(random.Random):
    def pick(self, *makers: Callable[[], Message]) -> Message:
        return self.choice(makers)()

    def timestamp(self) -> int:
        return self.randrange(5) * 1000

    def timestamps(self) -> Message:
        start = self.timestamp()
        return {"start_timestamp_micros": start, "end_timestamp_micros": self.choice([0, start + 1000, start + 3000])}

    def bounds(self, name: str, values: list[bytes]) -> Message:
        ends = zip(["start", "end"], sorted(self.sample(values, 2)), strict=True)
        return {f"{end}_{name}_{self.choice(['open', 'closed'])}": value for end, value in ends if self.random() < 0.8}

    def mutation(self) -> Message:
        family, qualifier = self.choice("fg"), self.choice(WORDS)
        if self.random() < 0.8:
            return put(self.choice(WORDS), qualifier, self.timestamp(), family)
        column = {"family_name": family, "column_qualifier": qualifier}
        return self.pick(
            lambda: {"delete_from_column": column},
            lambda: {"delete_from_column": {**column, "time_range": self.timestamps()}},
            lambda: self.pick(lambda: {"delete_from_family": {"family_name": family}}, lambda: {"delete_from_row": {}}),
            lambda: add("sum", self.randint(-9, 9), self.timestamp(), merge=self.random() < 0.5),
        )

    def mutations(self) -> list[Message]:
        return [self.mutation() for _ in range(self.randint(1, 6))]

    def leaf(self) -> Message:
        family = {"family_name_regex_filter": self.choice("fg")}
        return self.pick(
            lambda: {self.choice(["pass_all_filter", "block_all_filter"]): True},
            lambda: {"family_name_regex_filter": self.choice(["f", "[fg]", "s.*"])},
            lambda: {f"{self.choice(['row_key', 'column_qualifier', 'value'])}_regex_filter": self.choice(PATTERNS)},
            lambda: {"column_range_filter": {"family_name": self.choice("fg"), **self.bounds("qualifier", WORDS)}},
            lambda: {"value_range_filter": self.bounds("value", WORDS)},
            lambda: {"timestamp_range_filter": self.timestamps()},
            lambda: {"cells_per_column_limit_filter": self.randint(1, 2)},
            lambda: chain(family, {f"cells_per_row_{self.choice(['limit', 'offset'])}_filter": self.randint(1, 4)}),
        )

    def selection(self, depth: int = 3) -> Message:
        if depth == 0 or self.random() < 0.3:
            return self.leaf()
        parts = [self.selection(depth - 1) for _ in range(self.randint(2, 3))]
        condition = dict(zip(["predicate_filter", "true_filter", "false_filter"], parts, strict=False))
        return self.choice([chain(*parts), interleave(*parts), {"condition": condition}])

    def row_filter(self) -> Message:
        """Transformers come last, because the order among the copies of a cell is unspecified."""
        labelled, stripped = ({"apply_label_transformer": "x"}, {"strip_value_transformer": True})
        return self.pick(self.selection, lambda: interleave(chain(self.selection(2), labelled), chain(self.selection(2), stripped)))

    def read(self) -> Message:
        rows = {
            "row_keys": self.sample(KEYS, self.randrange(3)),
            "row_ranges": [self.bounds("key", KEYS) for _ in range(self.randrange(3))],
        }
        return {"row_filter": self.row_filter(), "rows": rows, "rows_limit": self.choice([0, 0, 1, 3]), "reversed": self.random() < 0.3}

    def writes(self) -> list[tuple[Callable[..., object], list[Any]]]:
        key = self.choice(KEYS)
        operands = [put(int64(self.randint(-9, 9)), b"count", FUTURE), put(self.choice(WORDS), b"log", FUTURE)]
        rules = [rule(self.randint(-9, 9), b"count"), rule(b"a", b"log"), rule(b"b", b"log")]
        choices: list[list[tuple[Callable[..., object], list[Any]]]] = [
            [(Table.mutate, [key, *self.mutations()])],
            [(Table.mutate_rows, [[(key, self.mutations()) for key in self.sample(KEYS, 3)]])],
            [(Table.check, [key, self.selection(), self.mutations(), self.mutations()])],
            [(Table.mutate, [key, *operands]), (Table.modify, [key, *rules])],
        ]
        return self.choice(choices)


@pytest.fixture(scope="module")
def emulator() -> Iterator[Any]:
    with subprocess.Popen([go_binary("./emulator")], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        with grpc.insecure_channel(process.stdout.readline().strip()) as channel:
            yield channel


def comparable(cells: list[Cell]) -> object:
    """The order of the rows, the order within each family, and the contents. The API leaves the order of families open."""
    return [cell.key for cell in cells], [cell[:4] for cell in sorted(cells, key=lambda cell: cell.family)], sorted(cells)


@pytest.mark.parametrize("seed", range(8))
def test_stele_answers_as_the_emulator_does(stele: Stele, emulator: Any, seed: int) -> None:
    generator = Generator(seed)
    ours = Table.on(stele).create(FAMILIES, [b"b"])
    theirs = Table(emulator, ours.id).create(FAMILIES)
    answered = 0
    for step in range(STEPS):
        if step % 50 == 49:
            # A snapshot flushes the table, so that later reads merge SSTables with memtables.
            stele.rest.post("/v1/admin/snapshots", {"table": ours.sql_name, "name": f"step{step}"})
        for write, arguments in generator.writes():
            assert write(ours, *arguments) == write(theirs, *arguments), arguments
        for read in [{}, *(generator.read() for _ in range(4))]:
            cells = ours.read(**read)
            assert comparable(cells) == comparable(theirs.read(**read)), read
            answered += bool(read and cells)
    assert answered > STEPS
