"""Native histograms in remote write and remote read, and the comparison of query results."""

import dataclasses
import struct
from collections.abc import Iterable, Mapping
from typing import Any

import pyarrow as pa
import pytest
from harness.rest import wait_for

from .metrics import (
    V1_HEADERS,
    Metrics,
    Response,
    encode_query,
    field,
    fields,
    read_varint,
    snappy,
    varint,
)


def zigzag(number: int) -> int:
    return number << 1 ^ number >> 63


def _signed(message: Mapping[int, list[int]], number: int) -> int:
    value = message.get(number, [0])[0]
    return value >> 1 ^ -(value & 1)


def _doubles(packed: Iterable[bytes]) -> tuple[float, ...]:
    return tuple(value for (value,) in struct.iter_unpack("<d", b"".join(packed)))


def bucket_fields(spans_field: int, buckets: Mapping[int, float]) -> bytes:
    """One span for each bucket, and then integer deltas or float counts."""
    indexes = sorted(buckets)
    counts = [buckets[index] for index in indexes]
    gaps = (
        index - before - 1
        for before, index in zip([-1, *indexes], indexes, strict=False)
    )
    spans = b"".join(
        field(spans_field, field(1, zigzag(gap)) + field(2, 1)) for gap in gaps
    )
    if any(isinstance(count, float) for count in counts):
        return spans + field(spans_field + 2, struct.pack(f"<{len(counts)}d", *counts))
    deltas = (
        int(count - before) for before, count in zip([0, *counts], counts, strict=False)
    )
    return spans + field(
        spans_field + 1, b"".join(varint(zigzag(delta)) for delta in deltas)
    )


def _buckets(message: Mapping[int, list[Any]], spans_field: int) -> dict[int, float]:
    indexes: list[int] = []
    for span in map(fields, message[spans_field]):
        start = (indexes[-1] + 1 if indexes else 0) + _signed(span, 1)
        indexes += range(start, start + span[2][0])
    return dict(zip(indexes, _doubles(message[spans_field + 2]), strict=True))


@dataclasses.dataclass(frozen=True)
class Histogram:
    """Buckets map indexes to counts, which are either all integers or all floats."""

    positive: Mapping[int, float]
    sum: float = 1.5
    schema: int = 0
    negative: Mapping[int, float] = dataclasses.field(default_factory=dict)
    bounds: tuple[float, ...] = ()
    hint: int = 0

    @property
    def count(self) -> float:
        return sum([*self.positive.values(), *self.negative.values()])

    def encode(self, time: int) -> bytes:
        header = (
            field(2 if isinstance(self.count, float) else 1, self.count)
            + field(3, self.sum)
            + field(4, zigzag(self.schema))
        )
        buckets = bucket_fields(8, self.negative) + bucket_fields(11, self.positive)
        return (
            header
            + buckets
            + field(14, self.hint)
            + field(15, time)
            + field(16, struct.pack(f"<{len(self.bounds)}d", *self.bounds))
        )

    @staticmethod
    def decode(encoded: bytes) -> tuple[int, "Histogram"]:
        found = fields(encoded)
        histogram = Histogram(
            _buckets(found, 11),
            found[3][0],
            _signed(found, 4),
            _buckets(found, 8),
            _doubles(found[16]),
            found[14][0],
        )
        assert found[2] == [histogram.count]
        return found[15][0], histogram


Mixed = Mapping[int, float | Histogram]


def write_mixed(
    metrics: Metrics, labels: Mapping[str, str], samples: Mixed, version: int = 1
) -> Response:
    """Stores the floats and histograms of one series, by their time in milliseconds."""
    floats = [
        (time, value)
        for time, value in samples.items()
        if not isinstance(value, Histogram)
    ]
    extra = b"".join(
        field(4 if version == 1 else 3, value.encode(time))
        for time, value in samples.items()
        if isinstance(value, Histogram)
    )

    def attempt() -> Response | None:
        response = metrics.send([(labels, floats)], version, extra)
        return None if response.status == 503 else response

    response = wait_for("a remote write", attempt)
    assert response.status == 204, response.text
    return response


def read_mixed(metrics: Metrics, name: str) -> Mixed:
    """The samples of the only series of a metric."""
    response = metrics.request(
        "POST",
        "/api/v1/read",
        snappy(encode_query([("__name__", "=", name)], 0, 2**62)),
        V1_HEADERS,
    )
    assert response.status == 200, response.text
    (result,) = fields(
        pa.decompress(
            response.body, read_varint(response.body)[0], "snappy", asbytes=True
        )
    )[1]
    (series,) = map(fields, fields(result)[1] or [b""])
    return {sample[2][0]: sample[1][0] for sample in map(fields, series[2])} | dict(
        map(Histogram.decode, series[4])
    )


def _flattened(value: object) -> list[float]:
    if isinstance(value, dict):
        return _flattened([value[key] for key in sorted(value) if key != "metric"])
    return (
        [number for item in value for number in _flattened(item)]
        if isinstance(value, list)
        else [float(str(value))]
    )


def assert_same_answer(ours: Metrics, theirs: Metrics, query: str, time: float) -> None:
    """Both servers return the same series and numbers, and at least one series."""
    found, expected = (
        {
            str(sorted(series["metric"].items())): _flattened(series)
            for series in server.get("query", query=query, time=time)["result"]
        }
        for server in (ours, theirs)
    )
    assert expected, query
    assert sorted(found) == sorted(expected), (
        f"{query}: {sorted(found.keys() ^ expected.keys())}"
    )
    for labels, numbers in expected.items():
        assert found[labels] == pytest.approx(numbers, rel=1e-9, abs=0, nan_ok=True), (
            f"{query}: {labels}: {found[labels]} != {numbers}"
        )
