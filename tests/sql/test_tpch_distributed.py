"""Runs the 22 TPC-H queries in one process and over 1, 2 and 7 tasks, also during splits, moves and killed stage workers."""

import json
import os
import random
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import engines
import pytest
from engines import Failure
from test_tpch import KEYS, generate

SERVERS = 3
KILLS = 4
TYPES = {"BIGINT": "int64", "INTEGER": "int64", "VARCHAR": "string", "DATE": "date", "DECIMAL(15,2)": "decimal(15,2)"}
# Split points as shares of the largest key: two small tablets, one with most rows, and two empty ones.
SPLITS = (0.02, 0.1, 2, 3)

pytestmark = pytest.mark.long


class Tpch:
    def __init__(self, binary, stele, folder, generator):
        self.binary, self.stele, self.folder = binary, stele, folder
        for table in KEYS:
            self.load(generator, table)
        aliases = ", ".join(f"{table} as (select * from tpch.{table})" for table in KEYS)
        self.queries = {
            number: f"with {aliases}, {sql[4:]}" if sql.lower().startswith("with") else f"with {aliases} {sql}"
            for number, sql in generator.execute("from tpch_queries()").fetchall()
        }
        self.expected = {number: self.run(0, sql) for number, sql in self.queries.items()}

    def command(self, *arguments):
        done = subprocess.run([self.binary, *arguments, "--url", f"http://{self.stele.address}"], capture_output=True, check=False)
        assert done.returncode == 0, done.stderr

    def load(self, generator, table):
        key, file = KEYS[table].split(","), self.folder / f"{table}.parquet"
        columns = {name: TYPES[kind] for name, kind, *_ in generator.execute(f"describe {table}").fetchall()}
        [(largest,)] = generator.execute(f"select max({key[0]}) from {table}").fetchall()
        splits = [[at] for at in sorted({int(largest * share) + 1 for share in SPLITS})]
        spec = {"name": f"tpch.{table}", "key": [{name: columns.pop(name)} for name in key], "columns": columns, "split_at": splits}
        assert not isinstance(self.stele.post("/v1/tables", json.dumps(spec)), Failure)
        generator.execute(f"copy {table} to '{file}'")
        self.command("ingest", f"tpch.{table}", file)

    def run(self, tasks, sql):
        return self.stele.run(f"/*+ tasks({tasks}) */ {sql}")

    def split_and_move(self, key):
        """Splits the tablet of `lineitem` that holds an order, and moves one of its tablets."""

        def tablets():
            return json.loads(self.stele.get("/v1/admin/tablets?table=tpch.lineitem"))["tablets"]

        self.command("admin", "split", str(tablets()[2]["id"]), "--at", f"[{key}]")
        self.command("admin", "move", str(tablets()[3]["id"]))

    def stage_workers(self):
        """The process ids of the workers. Their parents are the tablet servers, which this process has started."""

        def parent(pid):
            return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])

        found = []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if b"\0stage-worker\0" in (process / "cmdline").read_bytes() and parent(parent(process.name)) == os.getpid():
                    found.append(int(process.name))
            except OSError:
                continue
        return found


@pytest.fixture(scope="module")
def tpch(tmp_path_factory):
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    binary, folder = Path(os.environ["STELE"]).resolve(), tmp_path_factory.mktemp("cluster")
    generator = generate()
    with engines.stele_cluster(binary, folder, SERVERS) as stele:
        stele.wait_for_stage_workers(SERVERS)
        loaded = Tpch(binary, stele, folder, generator)
        assert {number: rows for number, rows in loaded.expected.items() if isinstance(rows, Failure)} == {}
        assert sum(map(bool, loaded.expected.values())) >= 18, "too few queries have rows at this scale"
        yield loaded


@pytest.mark.parametrize("number", range(1, 23))
def test_a_query_has_stages_and_the_same_rows_over_any_number_of_tasks(tpch, number):
    plan = tpch.run(2, f"explain {tpch.queries[number]}")
    assert any(kind == "Stage 1" for kind, _ in plan), plan[-1]
    for tasks in (1, 2, 7):
        assert tpch.run(tasks, tpch.queries[number]) == tpch.expected[number], f"{tasks} tasks"


def test_splits_moves_and_killed_workers_change_no_answer(tpch):
    is_done, chance, killed, found = Event(), random.Random(1), [], []
    [[largest]] = tpch.run(0, "select max(l_orderkey) from tpch.lineitem")

    def disturb():
        rounds = 0
        while rounds < 40 and not is_done.wait(chance.uniform(1, 3)):
            rounds += 1
            tpch.split_and_move(largest - rounds * largest // 50)
            # All workers may be waiting for their restart.
            if workers := tpch.stage_workers():
                killed.append(chance.choice(workers))
                os.kill(killed[-1], signal.SIGKILL)

    with ThreadPoolExecutor(1) as pool:
        disturbing = pool.submit(disturb)
        try:
            while len(killed) < KILLS and not disturbing.done():
                found += [(number, tpch.run(tasks, sql)) for tasks in (1, 2, 7) for number, sql in tpch.queries.items()]
        finally:
            is_done.set()
    disturbing.result()
    assert len(killed) >= KILLS
    tpch.stele.wait_for_stage_workers(SERVERS)
    # A worker that dies after the first row cuts the response off. That is an error, and never a partial result.
    whole = [(number, rows) for number, rows in found if not (isinstance(rows, Failure) and rows.is_late)]
    assert len(whole) >= len(found) - 2
    assert [(number, rows) for number, rows in whole if rows != tpch.expected[number]] == []
