"""Transfers between accounts, views of them that must always be zero, and subscribers that see every version of a table."""

import http.client
import itertools
import json
import random
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from typing import Any, Self

from .rest import DEADLINE_SECONDS, Rest, RestError

ACCOUNTS, BATCHES_PER_SECOND = 100, 20
FAULTS = (RestError, OSError, http.client.HTTPException)
RECENT = "where at > now() - interval '5 seconds'"


def _difference(left: str, right: str) -> str:
    return f"as select (select coalesce(sum(cents), 0) from {left}) - (select coalesce(sum(cents), 0) from {right}) as cents"


# What follows each name in CREATE MATERIALIZED VIEW. The last view of each group is zero in every state of the table.
DIAMOND = {
    "credits": "as select payee as account, sum(cents) as cents from transfers group by 1",
    "debits": "as select payer as account, sum(cents) as cents from transfers group by 1",
    "balance": "as select account, coalesce(c.cents, 0) - coalesce(d.cents, 0) as cents from credits c full join debits d using (account)",
    "total": "as select coalesce(sum(cents), 0) as cents, sum(cents * account) as checksum from balance",
}
UNEQUAL = {"banks": "as select account % 7 as bank, sum(cents) as cents from credits group by 1", "unequal": _difference("banks", "debits")}
WITH_RAW = {"unbooked": _difference("transfers", "credits")}
WITH_CLOCK = {
    "recent_credits": f"as select payee, sum(cents) as cents from transfers {RECENT} group by 1",
    "recent_debits": f"as select payer, sum(cents) as cents from transfers {RECENT} group by 1",
    "recent": _difference("recent_credits", "recent_debits"),
}
WITH_WINDOWS = {
    "minutes": "with (window = '{every: 1m}', time_column = minute, eager = true) as "
    "select date_trunc('minute', at) as minute, sum(cents) as cents from transfers group by 1",
    "windowed": _difference("minutes", "debits"),
}


def execute(rest: Rest, statement: str) -> Any:
    return rest.post("/v1/sql", {"query": statement, "write": True})


class Bank:
    """The table of transfers and some groups of views. `zeros` names the views whose `cents` must be zero."""

    def __init__(self, rest: Rest, groups: Sequence[dict[str, str]], history: int = 100, options: str = "") -> None:
        self.rest, self._ids, self.zeros = rest, itertools.count(), [list(group)[-1] for group in groups]
        columns = "id bigint, at timestamptz, payer bigint, payee bigint, cents bigint, primary key (id, at)"
        execute(rest, f"create table transfers ({columns}) with (time_column = at{options})")
        self.write(history)
        for name, definition in itertools.chain.from_iterable(group.items() for group in groups):
            execute(rest, f"create materialized view {name} {definition}")

    def write(self, count: int) -> None:
        """Every tenth transfer is up to five minutes late."""

        def transfer(key: int) -> dict[str, object]:
            at = datetime.fromtimestamp(time.time() - (0 if key % 10 else random.uniform(0, 300)), UTC).isoformat()
            return {"id": key, "at": at, "payer": random.randrange(ACCOUNTS), "payee": random.randrange(ACCOUNTS), "cents": 1 + key % 97}

        self.rest.ingest("public.transfers", map(transfer, itertools.islice(self._ids, count)))

    @contextmanager
    def streaming(self, rate: int) -> Iterator[None]:
        stop, began = threading.Event(), time.monotonic()

        def stream() -> None:
            for batch in itertools.count():
                if stop.wait(max(0, began + batch / BATCHES_PER_SECOND - time.monotonic())):
                    return
                with suppress(*FAULTS):
                    self.write(rate // BATCHES_PER_SECOND)

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(stream)
            try:
                yield
            finally:
                stop.set()
            writer.result()


def events(rest: Rest, table: str, query: str = "", last_id: str = "") -> Iterator[tuple[str, str, Any]]:
    """The name, the id and the data of each server-sent event of a feed."""
    headers = {"accept": "text/event-stream", "last-event-id": last_id} | ({"authorization": f"Bearer {rest.token}"} if rest.token else {})
    with closing(http.client.HTTPConnection(rest.address, timeout=DEADLINE_SECONDS)) as connection:
        connection.request("GET", f"/v1/tables/{table}/feed?{query}", headers=headers)
        response, fields = connection.getresponse(), {}
        if response.status != 200:
            raise RestError(response.read().decode(), response.status)
        for line in response:
            name, _, value = line.decode().rstrip("\n").partition(": ")
            fields[name] = value
            if line == b"\n" and "event" in fields:
                yield fields.pop("event"), fields.pop("id", ""), json.loads(fields.pop("data"))


class Subscriber(threading.Thread):
    """Keeps a copy of a table. It reconnects after a fault, and after each event with the probability `drops`."""

    def __init__(self, gateways: Sequence[Rest], table: str, query: str = "", drops: float = 0) -> None:
        super().__init__(daemon=True)
        self._feed, self._drops, self._is_over = (gateways, table, query), drops, False
        # The arrival, the data and the copy's rows of each progress mark.
        self.marks: list[tuple[float, Any, list[Any]]] = []

    def run(self) -> None:
        (gateways, table, query), cursor = self._feed, ""
        rows: dict[str, Any] = {}
        while not self._is_over:
            with suppress(*FAULTS):
                for name, position, data in events(random.choice(gateways), table, query, cursor):
                    cursor = position or cursor
                    rows |= {change["id"]: change["op"] == "upsert" and change["row"] for change in data.get("changes", [])}
                    if name == "progress":
                        self.marks.append((time.time(), data, [row for row in rows.values() if row]))
                    if self._is_over or random.random() < self._drops:
                        break
            time.sleep(0.01)

    def time(self) -> float:
        """The latest time that its copy has stood for."""
        return max((datetime.fromisoformat(data["time"]).timestamp() for _, data, _ in self.marks if data["time"]), default=0)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over = True
