"""A mock of the Schema Registry's REST API on loopback. No package source of the tests has the real server."""

import base64
import json
import ssl
import threading
import uuid
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from urllib.parse import unquote, urlsplit

Reply = tuple[int, Any]


def refusal(code: int) -> Reply:
    return int(str(code)[:3]), {"error_code": code, "message": "refused by the mock"}


class SchemaRegistry:
    """With `certificates`, it has TLS and requires a client certificate."""

    def __init__(self, certificates: Path | None = None) -> None:
        self.schemas: list[dict[str, Any]] = []
        self.subjects: dict[str, list[int]] = {}
        # The reply to every request while it is set. The status 0 closes the connection.
        self.outage: Reply | None = None
        self.authorization: str | None = None
        # The subjects that refuse a new version as incompatible.
        self.frozen: set[str] = set()
        # Turns a registered schema into the text that is served, as the real server does with serialized Protobuf descriptors.
        self.normalize: Callable[[str], str] = str
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), self._handler())
        if certificates:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificates / "ca.crt")
            context.load_cert_chain(certificates / "server.crt", certificates / "server.key")
            context.verify_mode = ssl.CERT_REQUIRED
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        self.address = f"127.0.0.1:{self._server.server_address[1]}"
        self.url = f"{'https' if certificates else 'http'}://{self.address}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def client(self) -> Any:
        # The import takes a second, which only the tests with a serializer should pay.
        from confluent_kafka.schema_registry import SchemaRegistryClient

        return SchemaRegistryClient({"url": self.url})

    def require_login(self, user: str, password: str) -> None:
        self.authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    def add(self, subject: str, schema: dict[str, Any]) -> int:
        """Registers `schema`, `schemaType` and `references`, and returns the id."""
        entry = {name: schema[name] for name in ["schema", "schemaType", "references"] if schema.get(name) not in (None, [], "AVRO")}
        if entry not in self.schemas:
            self.schemas.append(entry)
        number, versions = self.schemas.index(entry) + 1, self.subjects.setdefault(subject, [])
        if number not in versions:
            versions.append(number)
        return number

    def _schema(self, number: int) -> dict[str, Any]:
        entry = self.schemas[number - 1]
        return entry | {"schema": self.normalize(entry["schema"]), "guid": str(uuid.UUID(int=number))}

    def _version(self, subject: str, number: int) -> Reply:
        return 200, self._schema(number) | {"subject": subject, "id": number, "version": self.subjects[subject].index(number) + 1}

    def _route(self, path: list[str], body: Any) -> Reply:
        match path:
            case ["schemas", "ids" | "guids" as kind, name]:
                number = int(name) if kind == "ids" else uuid.UUID(name).int
                return (200, self._schema(number)) if 1 <= number <= len(self.schemas) else refusal(40403)
            case ["subjects", subject, "versions"] if body:
                is_known = any(self.schemas[number - 1]["schema"] == body["schema"] for number in self.subjects.get(subject, []))
                return refusal(409) if subject in self.frozen and not is_known else self._version(subject, self.add(subject, body))
            case ["subjects", subject, *_] if subject not in self.subjects:
                return refusal(40401)
            case ["subjects", subject] if body:
                found = [number for number in self.subjects[subject] if self.schemas[number - 1]["schema"] == body["schema"]]
                return self._version(subject, found[0]) if found else refusal(40403)
            case ["subjects", subject, "versions", version]:
                versions = self.subjects[subject]
                index = len(versions) if version == "latest" else int(version)
                return self._version(subject, versions[index - 1]) if 1 <= index <= len(versions) else refusal(40402)
        return refusal(404)

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        registry = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "null")
                path = [unquote(part) for part in urlsplit(self.path).path.strip("/").split("/")]
                is_denied = registry.authorization not in (None, self.headers.get("authorization"))
                status, reply = registry.outage or (refusal(40101) if is_denied else registry._route(path, body))
                if status:
                    text = json.dumps(reply).encode()
                    self.send_response(status)
                    self.send_header("content-type", "application/vnd.schemaregistry.v1+json")
                    self.send_header("content-length", str(len(text)))
                    self.end_headers()
                    self.wfile.write(text)

            do_POST = do_GET

            def log_message(self, format: str, *args: Any) -> None:
                pass

        return Handler
