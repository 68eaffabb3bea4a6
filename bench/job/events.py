"""Events of the table `hits` as NDJSON.

No row is formatted on its own. A batch joins independent random slices of prepared fragments of lines.
"""

import math
import random
import time
from collections.abc import Iterator
from datetime import UTC, datetime

from harness.whole_job import DAY_SECONDS, HISTORY_DAYS, ROWS_PER_VISITOR

# An id is the number of its batch's first event, followed by the five digits of a fragment.
MAX_BATCH_ROWS = 100_000
# Visitor 0 has this share of the events.
HOT_SHARE = 0.1
HISTORY_MINUTES = HISTORY_DAYS * DAY_SECONDS // 60
HISTORY_BATCH_ROWS = 10_000


class Events:
    def __init__(self, history: int) -> None:
        self.visitors = max(1, history // ROWS_PER_VISITOR)
        self._history, self._random = history, random.Random(history)
        draw = self._random.randrange
        self._values = [f'{n:05d},"page":{draw(100)},"millis":{draw(9000)},' for n in range(MAX_BATCH_ROWS)]
        visitors = [*range(self.visitors)] * math.ceil(MAX_BATCH_ROWS / self.visitors)
        visitors += [0] * round(len(visitors) * HOT_SHARE / (1 - HOT_SHARE))
        self._random.shuffle(visitors)
        self._visitors = [f'"visitor":{visitor},"ts":"' for visitor in visitors]

    def current(self, numbers: range) -> str:
        """Events that all have the present time."""
        end = f'{datetime.now(UTC).isoformat()}"}}\n'
        return self._render(numbers, [end] * len(numbers))

    def history(self) -> Iterator[str]:
        """Batches of the events before the present minute, oldest first. Their numbers start at 0."""
        # Events are spread over their minute, so that they leave the rolling windows one by one.
        seconds = [f'{self._random.uniform(0, 59.999):09.6f}Z"}}\n' for _ in range(MAX_BATCH_ROWS)]
        start, batch, batch_start = time.time() - HISTORY_MINUTES * 60, [], 0
        for minute in range(HISTORY_MINUTES):
            first, end = (self._history * n // HISTORY_MINUTES for n in (minute, minute + 1))
            if first == end:
                continue
            at, count = (time.strftime("%Y-%m-%dT%H:%M:", time.gmtime(start + minute * 60)), end - first)
            batch.append(self._render(range(first, end), [at] * count, self._slice(seconds, count)))
            if end - batch_start >= HISTORY_BATCH_ROWS or end == self._history:
                yield "".join(batch)
                batch, batch_start = [], end

    def _render(self, numbers: range, *times: list[str]) -> str:
        """`times` are the fragments of the timestamps, with which the lines end."""
        count = len(numbers)
        if count > MAX_BATCH_ROWS:
            raise ValueError(f"a batch of {count} events is too large: lower the rate")
        # JSON allows no leading zero.
        starts = [f'{{"id":{numbers.start + 1}'] * count
        columns = [starts, self._slice(self._values, count), self._slice(self._visitors, count), *times]
        fragments = [""] * (count * len(columns))
        for position, column in enumerate(columns):
            fragments[position :: len(columns)] = column
        return "".join(fragments)

    def _slice(self, ring: list[str], count: int) -> list[str]:
        first = self._random.randrange(len(ring))
        return ring[first : first + count] + ring[: max(0, first + count - len(ring))]
