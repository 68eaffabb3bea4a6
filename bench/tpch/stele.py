"""A cluster on loopback, with a folder as its object store: a master, tablet servers and a gateway."""

import http.client
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness import processes
from harness.rest import wait_for
from harness.server import AUTH_HEADERS, environment

from tpch import usage
from tpch.dataset import KEYS, Dataset, Rows, Table

TYPES = {"BIGINT": "int64", "INTEGER": "int64", "VARCHAR": "string", "DATE": "date", "DECIMAL(15,2)": "decimal(15,2)"}
TIMEOUT_SECONDS = 3600
# A deployment counts as idle below this share of one core.
IDLE_CPU = 0.1
# Smaller tables have one tablet.
MIN_SPLIT_ROWS = 100


def run_command(command: Sequence[str | Path]) -> str:
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"`{' '.join(map(str, command))}` failed:\n{done.stderr}")
    return done.stdout


class Stele:
    def __init__(self, binary: Path, address: str, roles: dict[str, int], servers: int) -> None:
        self.binary, self.address, self.roles, self.servers = binary, address, roles, servers

    def request(self, method: str, path: str, body: object = None) -> bytes:
        connection = http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)
        try:
            headers = {"content-type": "application/json", **AUTH_HEADERS}
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            answer = response.read()
        finally:
            connection.close()
        if response.status >= 300:
            sys.exit(f"{method} {path} returned {response.status}: {answer.decode()}\n{body}")
        return answer

    def command(self, *arguments: str | Path) -> None:
        run_command([self.binary, *arguments, "--url", f"http://{self.address}"])

    def spec(self, table: Table) -> dict[str, object]:
        """A table has one tablet for each tablet server."""
        key, tablets = KEYS[table.name], self.servers if table.rows >= MIN_SPLIT_ROWS else 1
        return {
            "name": f"tpch.{table.name}",
            "key": [{column: TYPES[table.columns[column]]} for column in key],
            "columns": {column: TYPES[kind] for column, kind in table.columns.items() if column not in key},
            "split_at": [[table.max_key * n // tablets] for n in range(1, tablets)],
        }

    def load(self, dataset: Dataset, extension: str = "csv") -> None:
        """Returns when all rows are in SSTables."""
        # Empty tablets are placed evenly.
        for table in dataset.tables:
            self.request("POST", "/v1/tables", self.spec(table))
        for table in dataset.tables:
            self.command("ingest", f"tpch.{table.name}", dataset.file(table, extension))
        for table in dataset.tables:
            self.command("admin", "flush", f"tpch.{table.name}", "--timeout", str(TIMEOUT_SECONDS))

    def settle(self) -> None:
        """Waits for the end of compactions."""

        def is_idle() -> bool:
            before = sum(usage.cpu_seconds(self.roles).values())
            time.sleep(2)
            return (sum(usage.cpu_seconds(self.roles).values()) - before) / 2 < IDLE_CPU

        wait_for("the end of background work", is_idle, TIMEOUT_SECONDS)

    def query(self, sql: str) -> Callable[[], Rows]:
        answer = self.request("POST", "/v1/sql", {"query": sql, "sql_version": 2})
        return lambda: list(json.loads(answer)["rows"])

    def stage_workers(self) -> int:
        lines = self.request("GET", "/metrics").decode().splitlines()
        return sum(int(float(line.split()[1])) for line in lines if line.startswith("stele_stage_workers "))

    def worker_restarts(self) -> int:
        servers = json.loads(self.request("GET", "/v1/admin/servers"))["servers"]
        return sum(server["stage_worker"]["restarts"] for server in servers if server["stage_worker"])


@contextmanager
def cluster(binary: Path, folder: Path, servers: int, server_options: Sequence[str] = ()) -> Iterator[Stele]:
    """The master does not split or move tablets, so that all passes see the same placement."""
    with processes.cluster(binary, folder, servers, master_count=1, server_options=server_options, workers=None) as started:
        tablet_servers = {f"server {n}": server.pid for n, server in enumerate(started.servers, 1)}
        roles = {"master": started.masters[0].pid, **tablet_servers, "gateway": started.gateway.pid}
        stele = Stele(binary, started.gateway.address, roles, servers)
        wait_for(f"{servers} stage workers; see the logs in {folder}", lambda: stele.stage_workers() == servers)
        yield stele
