"""The workload of bench/metrics.py: seeded remote write requests from servers that report ten metrics each."""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import pyarrow
from numpy.typing import NDArray

INTERVAL_MS = 10_000
COUNTERS = ["requests_total", "errors_total", "received_bytes_total", "cpu_seconds_total"]
METRICS = [*COUNTERS, "cpu_percent", "load1", "memory_used_bytes", "open_connections", "memory_total_bytes", "up"]
# A Sample message: the value in 8 bytes, and a varint timestamp, which takes 6 bytes until the year 2109.
EMPTY_SAMPLE = b"\x09" + bytes(8) + b"\x10" + bytes(6)


@dataclass(frozen=True)
class Workload:
    hosts: int
    scrapes: int
    batch: int
    # Whether a request holds random series, as from a sender with many shards, or all series of some hosts.
    shuffled: bool
    start_ms: int

    @property
    def series(self) -> int:
        return self.hosts * len(METRICS)

    @property
    def end_ms(self) -> int:
        return self.start_ms + self.scrapes * INTERVAL_MS


def field(number: int, body: bytes) -> bytes:
    """A length-delimited protobuf field of under 16 KiB."""
    length = [len(body)] if len(body) < 128 else [len(body) & 127 | 128, len(body) >> 7]
    return bytes([number << 3 | 2, *length]) + body


def label(name: str, value: str) -> bytes:
    return field(1, field(1, name.encode()) + field(2, value.encode()))


def host_labels(host: int) -> bytes:
    labels = {
        "env": "staging" if host % 7 == 0 else "production",
        "instance": f"host-{host}:9100",
        "job": "node",
        "rack": f"rack-{host // 40}",
        "region": f"region-{host // 40 % 10}",
        "service": f"service-{host * 7919 % 101}",
    }
    return b"".join(label(*pair) for pair in labels.items())


def values(hosts: int, random: np.random.Generator) -> Iterator[NDArray[np.float64]]:
    """The values of each scrape, ordered by host and then as METRICS."""
    totals = random.integers(0, 10**7, (hosts, len(COUNTERS)))
    gauges = random.integers(0, [1000, 800, 4_000_000, 500], (hosts, 4))
    constants = np.column_stack([2 ** random.integers(34, 38, hosts), np.ones(hosts)])
    while True:
        totals += random.integers([80, 0, 90_000, 200], [120, 2, 110_000, 260], totals.shape)
        gauges = np.abs(gauges + random.integers([-20, -10, -100, -2], [21, 11, 101, 3], gauges.shape))
        yield np.hstack([totals / [1, 1, 1, 100], gauges * [1, 1, 4096, 1] / [10, 100, 1, 1], constants]).ravel()


def time_words(times: NDArray[np.int64]) -> NDArray[np.int64]:
    """The last 8 bytes of the Sample message of each time. The first of them belongs to the value."""
    varints = sum((times >> 7 * place & 127) << 8 * place for place in range(6)) | 0x80_8080_8080
    return np.asarray(varints << 16 | 0x1000)


def requests(workload: Workload) -> Iterator[list[bytes]]:
    """The compressed request bodies of each scrape. Each host has its own offset in the scrape interval."""
    random = np.random.default_rng(1)
    order = random.permutation(workload.series) if workload.shuffled else np.arange(workload.series)
    names, hosts = [label("__name__", name) for name in METRICS], [host_labels(host) for host in range(workload.hosts)]
    sample = field(2, EMPTY_SAMPLE)
    messages = [field(1, names[series % len(names)] + hosts[series // len(names)] + sample) for series in order.tolist()]
    buffer = np.frombuffer(bytearray().join(messages), np.uint8)
    ends = np.cumsum([len(message) for message in messages])
    bodies = np.split(buffer, ends[workload.batch - 1 : -1 : workload.batch])
    # Overlapping views write an unaligned word at any offset.
    words: NDArray[np.int64] = np.ndarray(len(buffer) - 7, "<i8", buffer.data, strides=(1,))
    offsets = np.repeat(random.integers(1, INTERVAL_MS, workload.hosts), len(names))[order]
    for scrape, scraped in zip(range(workload.scrapes), values(workload.hosts, random), strict=False):
        words[ends - 8] = time_words(workload.start_ms + scrape * INTERVAL_MS + offsets)
        words[ends - 15] = scraped[order].view(np.int64)
        yield [pyarrow.compress(body, "snappy", asbytes=True) for body in bodies]
