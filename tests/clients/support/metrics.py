"""A client of the Prometheus HTTP APIs, for Stele and for Prometheus itself."""

import http.client
import json
import ssl
import struct
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa
from harness.rest import REQUEST_TIMEOUT_SECONDS, wait_for

from .servers import Stele

# A list of pairs can repeat a label. Times are in milliseconds.
Labels = Mapping[str, str] | Sequence[tuple[str, str | bytes]]
Samples = Sequence[tuple[int, float]]
Series = tuple[Labels, Samples]
Matcher = tuple[str, str, str]

STALE: float = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
V1_HEADERS = {"content-type": "application/x-protobuf", "content-encoding": "snappy"}
V2_HEADERS = V1_HEADERS | {
    "content-type": "application/x-protobuf;proto=io.prometheus.write.v2.Request"
}


def varint(number: int) -> bytes:
    number, encoded = number % 2**64, bytearray()
    while number > 127:
        encoded.append(number & 127 | 128)
        number >>= 7
    return bytes([*encoded, number])


def read_varint(data: bytes, at: int = 0) -> tuple[int, int]:
    """Returns the signed number and its end."""
    end = next(index for index in range(at, len(data)) if data[index] < 128) + 1
    number = sum((byte & 127) << 7 * index for index, byte in enumerate(data[at:end]))
    return (number + 2**63) % 2**64 - 2**63, end


def field(number: int, value: float | str | bytes) -> bytes:
    """A protobuf field. Zero is omitted, as real encoders do."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value) if value else b""
    if isinstance(value, float):
        packed = struct.pack("<d", value)
        return varint(number << 3 | 1) + packed if any(packed) else b""
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def fields(message: bytes) -> dict[int, list[Any]]:
    found: dict[int, list[Any]] = defaultdict(list)
    value: Any
    at = 0
    while at < len(message):
        tag, at = read_varint(message, at)
        if tag & 7 == 1:
            value, at = struct.unpack_from("<d", message, at)[0], at + 8
        else:
            value, at = read_varint(message, at)
        if tag & 7 == 2:
            end = at + value
            value, at = message[at:end], end
        found[tag >> 3].append(value)
    return found


def snappy(data: bytes) -> bytes:
    return bytes(pa.compress(data, "snappy", asbytes=True))


def _pairs(labels: Labels) -> Sequence[tuple[str, str | bytes]]:
    return sorted(labels.items()) if isinstance(labels, Mapping) else labels


def _samples(samples: Samples) -> bytes:
    return b"".join(
        field(2, field(1, float(value)) + field(2, time)) for time, value in samples
    )


def encode_v1(series: Iterable[Series], extra: bytes = b"") -> bytes:
    """An uncompressed request of remote write 1.0. `extra` is appended to each series."""

    def encode(labels: Labels) -> bytes:
        return b"".join(
            field(1, field(1, name) + field(2, value)) for name, value in _pairs(labels)
        )

    return b"".join(
        field(1, encode(labels) + _samples(samples) + extra)
        for labels, samples in series
    )


def encode_v2(series: Iterable[Series], extra: bytes = b"") -> bytes:
    """As `encode_v1`, for remote write 2.0."""
    symbols: dict[str | bytes, int] = {"": 0}

    def encode(labels: Labels) -> bytes:
        return field(
            1,
            b"".join(
                varint(symbols.setdefault(text, len(symbols)))
                for pair in _pairs(labels)
                for text in pair
            ),
        )

    encoded = b"".join(
        field(5, encode(labels) + _samples(samples) + extra)
        for labels, samples in series
    )
    return b"".join(field(4, symbol) for symbol in symbols) + encoded


def encode_query(matchers: Iterable[Matcher], start: int, end: int) -> bytes:
    """An uncompressed remote read request with one query."""
    encoded = (
        field(
            3,
            field(1, ["=", "!=", "=~", "!~"].index(op))
            + field(2, name)
            + field(3, value),
        )
        for name, op, value in matchers
    )
    return field(1, field(1, start) + field(2, end) + b"".join(encoded))


def _decode_series(message: bytes) -> tuple[dict[str, str], Samples]:
    series = fields(message)
    labels = {
        label[1][0].decode(): label[2][0].decode() for label in map(fields, series[1])
    }
    return labels, [
        (sample.get(2, [0])[0], sample.get(1, [0.0])[0])
        for sample in map(fields, series[2])
    ]


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode(errors="replace")

    @property
    def json(self) -> Any:
        return json.loads(self.body)


@dataclass(frozen=True)
class Metrics:
    """A client of one table. Without `table` it uses the default table, or a Prometheus."""

    address: str
    table: str | None = None
    token: str | None = None
    ca_file: Path | None = None

    @staticmethod
    def of(
        server: Stele, table: str | None = None, token: str | None = None
    ) -> "Metrics":
        return Metrics(
            server.address, table, token or server.admin_token, server.ca_file
        )

    @staticmethod
    def create(server: Stele, table: str, **settings: object) -> "Metrics":
        server.rest.post("/v1/tables", {"name": table, "metrics": settings})
        return Metrics.of(server, table)

    @property
    def prefix(self) -> str:
        return f"/timeseries/{self.table}" if self.table else ""

    @property
    def url(self) -> str:
        return f"{'https' if self.ca_file else 'http'}://{self.address}{self.prefix}"

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        connection = http.client.HTTPConnection(
            self.address, timeout=REQUEST_TIMEOUT_SECONDS
        )
        if self.ca_file:
            context = ssl.create_default_context(cafile=self.ca_file)
            connection = http.client.HTTPSConnection(
                self.address, timeout=REQUEST_TIMEOUT_SECONDS, context=context
            )
        try:
            credential = {"authorization": f"Bearer {self.token}"} if self.token else {}
            connection.request(
                method, self.prefix + path, body, credential | dict(headers or {})
            )
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def send(
        self, series: Iterable[Series], version: int = 1, extra: bytes = b""
    ) -> Response:
        """Makes one remote write request."""
        encode, headers = (
            (encode_v1, V1_HEADERS) if version == 1 else (encode_v2, V2_HEADERS)
        )
        return self.request(
            "POST", "/api/v1/write", snappy(encode(series, extra)), headers
        )

    def write(self, series: Iterable[Series], version: int = 1) -> None:
        """Stores all samples, and retries as a sender does."""
        batch = list(series)

        def attempt() -> Response | None:
            response = self.send(batch, version)
            return None if response.status == 503 else response

        response = wait_for("a remote write", attempt)
        assert response.status == 204, response.text

    def read(
        self, matchers: Iterable[Matcher], start: int = -(2**63), end: int = 2**63 - 1, options: str = ""
    ) -> list[tuple[dict[str, str], Samples]]:
        """Reads raw samples by remote read."""
        response = self.request(
            "POST",
            "/api/v1/read" + options,
            snappy(encode_query(matchers, start, end)),
            V1_HEADERS,
        )
        assert response.status == 200, response.text
        (result,) = fields(
            pa.decompress(
                response.body, read_varint(response.body)[0], "snappy", asbytes=True
            )
        )[1]
        return [_decode_series(series) for series in fields(result)[1]]

    def get(self, route: str, **parameters: object) -> Any:
        """The `data` of a route of the query API, such as `query`."""
        response = self.request(
            "GET", f"/api/v1/{route}?{urlencode(parameters, doseq=True)}"
        )
        assert response.status == 200, response.text
        return response.json["data"]
