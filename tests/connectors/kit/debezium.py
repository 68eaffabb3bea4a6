"""Kafka Connect in standalone mode, with Debezium's PostgreSQL connector from Maven Central."""

from collections.abc import Mapping
from pathlib import Path

from harness.server import free_port

from .daemon import Daemon
from .kafka_server import KafkaServer, java
from .postgres_server import Database


class Debezium(Daemon):
    """One connector for each entry of `connectors`, whose name is also the prefix of its topics."""

    def __init__(self, folder: Path, kafka: KafkaServer, db: Database, connectors: Mapping[str, Mapping[str, object]]) -> None:
        self.db, self.names = db, list(connectors)
        worker = {
            "bootstrap.servers": kafka.address,
            "listeners": f"http://127.0.0.1:{free_port()}",
            "key.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "offset.storage.file.filename": folder / "offsets",
            "offset.flush.interval.ms": 1000,
            "plugin.discovery": "service_load",
        }
        files = [write_properties(folder / "worker.properties", worker)]
        for name, settings in connectors.items():
            files.append(write_properties(folder / f"{name}.properties", self._defaults(name) | dict(settings)))
        super().__init__(folder, [*java("debezium"), "org.apache.kafka.connect.cli.ConnectStandalone", *files])

    def _defaults(self, name: str) -> dict[str, object]:
        return {
            "name": name,
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": self.db.server.port,
            "database.user": "postgres",
            "database.password": "unused",
            "database.dbname": self.db.name,
            "plugin.name": "pgoutput",
            "slot.name": name,
            "publication.name": name,
            "topic.prefix": name,
            "skipped.operations": "none",
            "poll.interval.ms": 50,
            "topic.creation.default.replication.factor": 1,
            "topic.creation.default.partitions": 1,
        }

    def answers(self) -> bool:
        """Whether each connector has taken its snapshot, and streams."""
        active = self.db.sql("select slot_name from pg_replication_slots join pg_stat_replication on pid = active_pid where state <> 'startup'")
        return {row["slot_name"] for row in active} >= set(self.names)


def write_properties(file: Path, settings: Mapping[str, object]) -> str:
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(file)
