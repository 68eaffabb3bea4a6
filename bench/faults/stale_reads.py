"""The read replica cases of `wal.py`: reads that allow staleness, while their tablet's owner is killed or frozen."""

import http.client
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random

from harness.processes import Cluster
from harness.read_replicas import request, wait_for_replicas
from harness.replicated import owner
from harness.rest import Rest, RestError

from .events import Sent, percentiles
from .ingest import report

CASES = {"stale-kill": signal.SIGKILL, "stale-frozen": signal.SIGSTOP}
ROWS, READS_PER_SECOND, MAX_P99_MS = 100_000, 200, 100
# The time before the fault, and the measured time after it. The latter includes the failover.
WARM_SECONDS, FAULT_SECONDS = 5, 10
WRITES_PER_SECOND, ROWS_PER_WRITE = 10, 100
ERRORS = (RestError, OSError, http.client.HTTPException)


def _rows(keys: list[int]) -> list[dict[str, object]]:
    return [{"id": key, "v": f"{key:0100d}"} for key in keys]


def _write(rest: Rest, table: str, until: float) -> None:
    random = Random(2)
    while (began := time.monotonic()) < until:
        with suppress(*ERRORS):
            rest.ingest(table, _rows(random.sample(range(ROWS), ROWS_PER_WRITE)))
        time.sleep(max(0, began + 1 / WRITES_PER_SECOND - time.monotonic()))


def _read(rest: Rest, table: str, key: int, due: float) -> tuple[Sent, float]:
    """The outcome and the staleness of one read."""
    try:
        answer = request(rest, "GET", f"/v1/tables/{table}/row?id={key}", staleness="10s")
    except ERRORS as error:
        return Sent(key, due, time.monotonic(), repr(error)), 0
    return Sent(key, due, time.monotonic(), "" if [answer.body] == _rows([key]) else f"wrong row: {answer.body}"), answer.staleness or 0


def run(name: str, cluster: Cluster, table: str, replicas: int) -> bool:
    """An open loop: latency counts from the time at which a read was due."""
    rest, random, reads = cluster.rest, Random(1), []
    rest.post("/v1/tables", {"name": table, "key": [{"id": "int64"}], "columns": {"v": "string"}, "read_replicas": replicas})
    rest.ingest(table, _rows(list(range(ROWS))))
    rest.ended(rest.post("/v1/admin/procedures", {"procedure": "flush", "table": table})["id"])
    wait_for_replicas(rest, table, replicas)
    victim, began = cluster.servers[owner(cluster, table)], time.monotonic()
    with ThreadPoolExecutor(64) as pool:
        writer = pool.submit(_write, rest, table, began + WARM_SECONDS + FAULT_SECONDS)
        for number in range((WARM_SECONDS + FAULT_SECONDS) * READS_PER_SECOND):
            due = began + number / READS_PER_SECOND
            time.sleep(max(0, due - time.monotonic()))
            if number == WARM_SECONDS * READS_PER_SECOND:
                victim.signal(CASES[name])
            reads.append(pool.submit(_read, rest, table, random.randrange(ROWS), due))
        writer.result()
    victim.kill()
    sent, ages = zip(*(read.result() for read in reads[WARM_SECONDS * READS_PER_SECOND :]), strict=True)
    (p50, p99), errors = percentiles(list(sent)), [one.error for one in sent if one.error]
    times = f"p50 {p50:.1f} ms, p99 {p99:.1f} ms, slowest {max(one.ended - one.due for one in sent) * 1000:.0f} ms"
    figures = f"{len(errors)} of {len(sent)} reads failed, {times}, staleness up to {max(ages):.1f} s"
    return report(not errors and p99 <= MAX_P99_MS, " ".join([figures, *errors[:1]]))
