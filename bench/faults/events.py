"""An open-loop generator of NDJSON events. It copies prepared bodies, so that it takes little CPU from the cluster."""

import asyncio
import base64
import json
import re
import statistics
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from random import Random

from harness.rest import Rest
from harness.server import AUTH_LINE

USERS = 100_000
WORDS = ["match", "ranked", "lobby", "player", "left", "joined", "while", "the", "server", "restarted", "inventory", "purchase"]
# The number of different bodies, apart from their event ids.
BODIES = 100
# An event's id is the number of its request, followed by three digits.
IDS_PER_REQUEST = 1000
KEY = [{"user_id": "string"}, {"at": "timestamp"}, {"event_id": "int64"}]
TEXTS = dict.fromkeys(("event_type", "session", "device", "country", "message"), "string")
ATTRIBUTES = TEXTS | {"price": "float64", "quantity": "int64", "paid": "bool", "received_at": "timestamp", "payload": "json"}
FIXED_TIME = b"2026-01-15T00:00:00Z"
RANDOM_LINE = b'{"user_id":"u%05d","at":"%s","event_id":%d%03d,"v":"%s"}\n'


@dataclass(frozen=True)
class Shape:
    """Events have ten attributes, as in tests/load, or 400 random bytes. Requests wait for one of `clients` connections."""

    rate: int
    batch: int = 500
    clients: int = 900
    is_random: bool = False
    # The table has time slices, and random events have the time of their request.
    has_time_column: bool = False
    split_at: tuple[str, ...] = ("u33333", "u66666")


@dataclass(frozen=True)
class Sent:
    """A request, with monotonic times. It is sent once, and `error` is empty if all its events are stored."""

    number: int
    due: float
    ended: float
    error: str


def percentiles(sent: list[Sent]) -> tuple[float, float]:
    """p50 and p99 in milliseconds, from the time at which a request was due."""
    cuts = statistics.quantiles([(one.ended - one.due) * 1000 for one in sent], n=100, method="inclusive")
    return cuts[49], cuts[98]


def _line(random: Random, position: int) -> str:
    """`#` stands for the number of the request."""
    at = time.strftime("2026-01-15T%H:%M:%SZ", time.gmtime(random.randrange(86_400)))
    event = {
        "user_id": f"u{int(USERS ** random.random()) * 61_803 % USERS:05d}",
        "at": at,
        "event_id": "#",
        "event_type": random.choice(WORDS),
        "session": f"{random.getrandbits(64):024x}",
        "device": "android-14",
        "country": "NL",
        "price": random.randrange(99, 100_000) / 100,
        "quantity": random.randrange(1, 20),
        "paid": random.random() < 0.3,
        "received_at": at,
        "message": " ".join(random.choices(WORDS, k=random.randrange(18, 34))),
        "payload": {"screen": random.randrange(1, 40), "ab": "variant-b", "latency_ms": random.randrange(1, 900)},
    }
    return json.dumps(event, separators=(",", ":")).replace('"#"', f"#{position:03d}") + "\n"


class Load:
    """Creates its table."""

    def __init__(self, rest: Rest, table: str, shape: Shape) -> None:
        self._rest, self.table, self.shape, self._random = rest, table, shape, Random(1)
        columns = {"v": "bytes"} if shape.is_random else ATTRIBUTES
        spec = {"name": table, "key": KEY, "columns": columns, "split_at": [[user] for user in shape.split_at]}
        rest.post("/v1/tables", {**spec, "time_column": "at"} if shape.has_time_column else spec)
        bodies = ("".join(_line(self._random, n) for n in range(shape.batch)) for _ in range(0 if shape.is_random else BODIES))
        self._bodies = [body.encode().split(b"#") for body in bodies]
        self._idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self.stored_events = 0
        rest.wait_for_tablets()

    async def offer(self, seconds: float) -> list[Sent]:
        began, clients, requests = time.monotonic(), asyncio.Semaphore(self.shape.clients), []

        async def send(number: int, due: float) -> Sent:
            async with clients:
                try:
                    error = await self._post(self._body(number))
                except (OSError, EOFError) as failure:
                    error = repr(failure)
            return Sent(number, due, time.monotonic(), error)

        for number, event in enumerate(range(0, int(self.shape.rate * seconds), self.shape.batch), 1):
            due = began + event / self.shape.rate
            await asyncio.sleep(due - time.monotonic())
            requests.append(asyncio.create_task(send(number, due)))
        sent = await asyncio.gather(*requests)
        while self._idle:
            self._idle.pop()[1].close()
        return sent

    def check(self, sent: list[Sent]) -> None:
        """Every acknowledged event must be stored."""
        counts = dict(self._rest.sql(f"select event_id - event_id % {IDS_PER_REQUEST}, count(*) from {self.table} group by 1"))
        lost = [one.number for one in sent if not one.error and counts.get(one.number * IDS_PER_REQUEST) != self.shape.batch]
        assert not lost, f"acknowledged requests lack events: {lost}"

    def _body(self, number: int) -> bytes:
        if self._bodies:
            return (b"%d" % number).join(self._bodies[number % BODIES])
        at = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ").encode() if self.shape.has_time_column else FIXED_TIME
        values = (base64.b64encode(self._random.randbytes(400)) for _ in range(self.shape.batch))
        return b"".join(RANDOM_LINE % (self._random.randrange(USERS), at, number, n, value) for n, value in enumerate(values))

    async def _post(self, body: bytes) -> str:
        # The gateway closes connections that stay idle.
        while self._idle and self._idle[-1][0].at_eof():
            self._idle.pop()[1].close()
        host, _, port = self._rest.address.rpartition(":")
        reader, writer = self._idle.pop() if self._idle else await asyncio.open_connection(host, port)
        head = f"POST /v1/tables/{self.table}/ingest HTTP/1.1\r\nhost: {self._rest.address}\r\n{AUTH_LINE}content-length: {len(body)}\r\n\r\n"
        writer.write(head.encode() + body)
        headers = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", headers)
        assert length, headers
        answer = await reader.readexactly(int(length[1]))
        if json.loads(answer).get("rows") != self.shape.batch:
            writer.close()
            return answer.decode()
        self.stored_events += self.shape.batch
        self._idle.append((reader, writer))
        return ""
