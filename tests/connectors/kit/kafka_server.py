"""An Apache Kafka broker from Maven Central, which is its own KRaft controller. A test can crash and restart it."""

import itertools
import json
import shutil
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from harness.rest import wait_for
from harness.server import free_port
from support import programs

from .daemon import Daemon, certificates, install

INSTALL = """pom=tests/connectors/kit/$name-pom.xml
list="$tools/kafka/$(sha256sum <$pom | cut -c1-64)"
if [ ! -f "$(cut -d: -f1 "$list")" ]; then
  mvn --batch-mode --quiet --file $pom dependency:build-classpath -Dmdep.outputFile="$list" >&2 || exit
fi
cat "$list"
"""
JVM = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
USER, PASSWORD = "stele", "hunter2"
DEADLINE_SECONDS = 120
COMPACTED = {"cleanup.policy": "compact"}
NUMBERS = itertools.count(1)
# The PLAINTEXT listener has all rights. Users of SASL_SSL, and of SSL with its client certificates, need ACLs.
SETTINGS = """
process.roles=broker,controller
node.id=1
auto.create.topics.enable=false
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners={listeners}
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL
log.dirs={folder}/data
log.cleaner.backoff.ms=500
log.cleaner.dedupe.buffer.size=4194304
num.network.threads=1
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=4000
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
ssl.keystore.type=PEM
ssl.keystore.location={folder}/server.pem
ssl.truststore.type=PEM
ssl.truststore.location={folder}/ca.crt
listener.name.ssl.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_{user}="{password}";
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
"""


def java(name: str) -> list[str]:
    """The command of a JVM with the class path of `NAME-pom.xml`."""
    return ["java", *JVM, "-cp", install("mvn", f"name={name}\n{INSTALL}")]


class KafkaServer(Daemon):
    def __init__(self, binary: str, folder: Path) -> None:
        self.ports = {name: free_port() for name in ["CONTROLLER", "PLAINTEXT", "SASL_SSL", "SSL"]}
        self.address = f"127.0.0.1:{self.ports['PLAINTEXT']}"
        self.url, file = f"kafka://{self.address}", folder / "server.properties"
        super().__init__(certificates(binary, folder), [*java("kafka"), "kafka.Kafka", str(file)])
        (folder / "server.pem").write_text((folder / "server.key").read_text() + (folder / "server.crt").read_text())
        listeners = ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.ports.items())
        controller = self.ports["CONTROLLER"]
        file.write_text(SETTINGS.format(controller=controller, listeners=listeners, folder=folder, user=USER, password=PASSWORD))
        self._client = {"bootstrap.servers": self.address, "reconnect.backoff.max.ms": 500, "log_level": 0}
        self._format("c3RlbGUtdGVzdC1rYWZrYQ")

    def _format(self, cluster_id: str) -> None:
        login, file = f"--add-scram=SCRAM-SHA-512=[name={USER},password={PASSWORD}]", self.folder / "server.properties"
        programs.run(*java("kafka"), "kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", file, login)
        self.admin = AdminClient(self._client)

    def replace(self) -> None:
        """Starts another, empty cluster at the same address."""
        self.kill()
        shutil.rmtree(self.folder / "data")
        self._format("YW5vdGhlci1rYWZrYS0wMQ")
        self.start()

    def connection(self) -> dict[str, Any]:
        return {"url": self.url}

    def rows(self, to: str) -> list[dict[str, Any]]:
        """The last JSON value of each key that has one."""
        latest = {message.key(): message.value() for message in Topic(self, to).read()}
        return [json.loads(value) for value in latest.values() if value is not None]

    def consumer(self) -> Any:
        reading = {"isolation.level": "read_committed", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        return Consumer(self._client | reading | {"group.id": "tests", "enable.auto.commit": False})

    def answers(self) -> bool:
        with socket.create_connection(("127.0.0.1", self.ports["PLAINTEXT"])):
            return True

    def producer(self, settings: dict[str, Any] | None = None) -> Any:
        return Producer(self._client | {"enable.idempotence": True, "allow.auto.create.topics": False} | (settings or {}))

    def transactional_producer(self) -> Any:
        producer = self.producer({"transactional.id": f"producer{next(NUMBERS)}", "transaction.timeout.ms": 600_000})
        producer.init_transactions(DEADLINE_SECONDS)
        return producer

    def create_topic(self, partitions: int = 1, settings: dict[str, str] | None = None, name: str = "") -> "Topic":
        """The default name is also a free name for a source."""
        topic = Topic(self, name or f"topic{next(NUMBERS)}")
        finish(self.admin.create_topics([NewTopic(topic.name, partitions, 1, config=settings or {})]))
        topic.wait_for_partitions(partitions)
        return topic


@dataclass(frozen=True)
class Topic:
    server: KafkaServer
    name: str

    def wait_for_partitions(self, count: int) -> None:
        admin, ends = self.server.admin, {TopicPartition(self.name, n): OffsetSpec.latest() for n in range(count)}

        def have_leaders() -> bool:
            try:
                # This also refreshes the client's cache, in which `list_offsets` would wait for a new partition.
                known = admin.list_topics(self.name, DEADLINE_SECONDS).topics[self.name].partitions
                return len(known) == count and bool(finish(admin.list_offsets(ends)))
            except KafkaException:
                return False

        wait_for("the partitions' leaders", have_leaders, DEADLINE_SECONDS)

    def send(self, *messages: tuple[str | bytes | None, object], producer: Any = None, **options: object) -> None:
        """Writes keys with values, and waits for the broker. Values other than bytes and None are written as JSON."""
        producer, errors = self.server.producer() if producer is None else producer, []
        for key, value in messages:
            payload = value if value is None or isinstance(value, bytes) else json.dumps(value)
            producer.produce(self.name, payload, key, on_delivery=lambda error, _: errors.append(error), **options)
        producer.flush(DEADLINE_SECONDS)
        assert errors == [None] * len(messages)

    def read(self) -> list[Any]:
        """The committed messages, in order within each partition. A missing topic has none."""
        consumer, messages = self.server.consumer(), []
        try:
            unread = set(consumer.list_topics(self.name, 10).topics[self.name].partitions)
            consumer.assign([TopicPartition(self.name, partition, OFFSET_BEGINNING) for partition in unread])
            while unread:
                message = consumer.poll(10)
                assert message is not None, "the broker does not answer"
                if not message.error():
                    messages.append(message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition())
                else:
                    raise KafkaException(message.error())
            return messages
        finally:
            consumer.close()

    def delete(self) -> None:
        finish(self.server.admin.delete_topics([self.name]))
        wait_for("the deletion", lambda: self.name not in self.server.admin.list_topics().topics)


def finish(futures: dict[Any, Any]) -> list[Any]:
    """The results of an admin call."""
    return [future.result(DEADLINE_SECONDS) for future in futures.values()]
