"""The world of one history: the cluster, the model, and the means to change and compare them."""

import copy
import json
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar, cast

from harness.rest import Rest, RestError
from harness.server import environment
from kit.postgres_server import Database
from support.servers import Stele

from . import project
from .deployment import Deployment
from .model import MARKER_COLUMNS, REGIONS, Model, Row, user, without_nulls

T = TypeVar("T")

PRINCIPALS = ("admin", "reader")
COMMAND_SECONDS = 300
# Stele tells a client to repeat a request with these.
TRANSIENT = (429, 503, 504)
ROW_ENCODER = json.JSONEncoder(sort_keys=True)


@dataclass(frozen=True)
class Outcome:
    """The exit code and all output of a command."""

    code: int
    output: str


def expect_rows(what: str, found: Iterable[Row], expected: Iterable[Row]) -> None:
    """Compares rows in any order. A null equals a missing column."""
    got, wanted = (Counter(ROW_ENCODER.encode(without_nulls(row)) for row in rows) for rows in (found, expected))
    differences = [*(f"unexpected {row}" for row in got - wanted), *(f"missing    {row}" for row in wanted - got)]
    assert not differences, "\n  ".join([f"{what} differs:", *differences])


class World:
    def __init__(self, deployment: Deployment, database: Database, stack: ExitStack, patience: float) -> None:
        self.deployment, self.database, self.stack, self.patience = deployment, database, stack, patience
        self.folder, self.project = deployment.folder, deployment.folder / "project"
        self.model = Model()
        # For checks after each step, which would otherwise start a PostgreSQL process each time.
        self.upstream = stack.enter_context(database.connect())
        self.upstream.prepare_threshold = None
        # The gateway of the current step.
        self.gateway: Stele = deployment.gateways[0]
        self.tokens = {"admin": str(self.gateway.admin_token)}
        # The number of applies so far.
        self.applies = 0
        # The outcome of the last command.
        self.last = Outcome(0, "")
        # Under a steady load only the model's derived tables settle, and never the whole cluster.
        self.is_under_load = False
        self._serial = 0
        self._states: dict[type, object] = {}

    def state(self, kind: type[T]) -> T:
        """The one instance of a class in which a family keeps its state."""
        if kind not in self._states:
            self._states[kind] = kind()
        return cast(T, self._states[kind])

    def serial(self) -> int:
        self._serial += 1
        return self._serial

    def new_rows(self, name: str, values: Iterable[Iterable[int]]) -> list[Row]:
        """Rows with new markers for a table. Each of `values` is an id, the number of a region, and an amount."""
        table, rows = self.model.tables[name], []
        for key, region, amount in values:
            owner = user(table.origin, key)
            markers = {column: f"{owner}.{column}.{self.serial()}" for column in table.columns if column in MARKER_COLUMNS}
            rows.append({"id": key, "user_id": owner, "region": REGIONS[region], "amount": amount, **markers})
        return rows

    def rest(self, principal: str = "admin") -> Rest:
        return self.gateway.rest_as(self.tokens[principal])

    def retried(self, request: Callable[[], T]) -> T:
        """Repeats an idempotent request for as long as the cluster asks for that."""
        return self._repeat(request, lambda error: isinstance(error, RestError) and error.status in TRANSIENT, self.patience)

    def eventually(self, check: Callable[[], T], extra_seconds: float = 0) -> T:
        """Repeats a check of asynchronous work until its assertions hold. The last failure is raised."""
        return self._repeat(check, lambda error: isinstance(error, AssertionError), self.patience + extra_seconds)

    @staticmethod
    def _repeat(attempt: Callable[[], T], may_pass: Callable[[Exception], bool], seconds: float) -> T:
        started = time.monotonic()
        while True:
            try:
                return attempt()
            except Exception as error:
                waited = time.monotonic() - started
                if not may_pass(error) or waited > seconds:
                    raise
                time.sleep(min(0.02 + waited / 5, 1))

    def get(self, path: str, principal: str = "admin") -> Any:
        return self.retried(lambda: self.rest(principal).get(path))

    def read(self, name: str, principal: str = "admin") -> list[Row]:
        """Reads a table without SQL, which is the cheapest way."""
        return [without_nulls(row) for row in self.get(f"/v1/tables/{name}/rows", principal)["rows"]]

    def read_if_present(self, name: str, principal: str) -> list[Row]:
        """For tables that an erasure or a cutover may drop at any time. A refused read shows no rows either."""
        try:
            return self.read(name, principal)
        except RestError as error:
            if error.status in (403, 404, 410):
                return []
            raise

    def try_cli(self, *arguments: str | Path) -> Outcome:
        """Runs `stele` in the project's folder, as the admin and without a terminal."""
        done = subprocess.run(
            [self.deployment.binary, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=environment() | self.gateway.env,
            cwd=self.project,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ stele {' '.join(map(str, arguments))}\n{done.stdout}exit code {done.returncode}\n")
        self.deployment.synchronize()
        self.last = Outcome(done.returncode, done.stdout)
        return self.last

    def cli(self, *arguments: str | Path) -> str:
        outcome = self.try_cli(*arguments)
        assert outcome.code == 0, f"`stele {' '.join(map(str, arguments))}` exited with {outcome.code}:\n{outcome.output}"
        return outcome.output

    def try_confirmed(self, *arguments: str | Path) -> Outcome:
        """Runs a command, and repeats it with `--yes` if it asks for that."""
        outcome = self.try_cli(*arguments)
        return self.try_cli(*arguments, "--yes") if outcome.code and "--yes" in outcome.output else outcome

    def draft(self) -> Model:
        return copy.deepcopy(self.model)

    def try_apply(self, draft: Model, *options: str) -> Outcome:
        """Applies a model as the project. It becomes the expected state if the command succeeds."""
        project.write(draft, self.project)
        outcome = self.try_cli("derived", "apply", *options)
        # A source adds the new columns of its upstream by itself, which may happen between the plan and the apply.
        if outcome.code and "other changes than its plan lists" in outcome.output:
            outcome = self.try_cli("derived", "apply", *options)
        if outcome.code == 0:
            self.adopt(draft)
        return outcome

    def adopt(self, draft: Model) -> None:
        self.model = draft
        self.model.apply_ledger()
        self.applies += 1

    @contextmanager
    def applying(self, *options: str) -> Iterator[Model]:
        """Yields a copy of the model to edit, and then applies it. The apply must succeed."""
        draft = self.draft()
        yield draft
        self.model = draft
        self.apply(*options)

    def apply(self, *options: str) -> None:
        self.model.swapped.clear()
        outcome = self.try_apply(self.model, *options)
        assert outcome.code == 0, f"`stele derived apply {' '.join(options)}` exited with {outcome.code}:\n{outcome.output}"

    def file(self, content: object) -> Path:
        """A new file outside the project."""
        path = self.folder / f"file{self.serial()}.yaml"
        path.write_text(json.dumps(content))
        return path
