"""The Kafka source, against a real broker."""

import json
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
)
from harness.rest import RestError, wait_for
from kit import kafka_server
from kit.kafka_server import PASSWORD, USER, finish
from kit.kafka_sources import (
    BY_KEY,
    BY_OFFSET,
    capture,
    numbered,
    pause,
    resume,
    values,
)
from kit.sources import Connector, apply, deploy, seconds_of, secret
from kit.workload import repeating, run_with_kills

pytestmark = pytest.mark.long


def test_discovery_keys_compacted_topics_by_key_and_others_by_offset(stele, kafka, tmp_path):
    clicks, users = kafka.create_topic(2, name="web.clicks"), kafka.create_topic(1, {"cleanup.policy": "compact"}, "web.users")
    clicks.send(("a", {"page": {"id": 2**63 - 1}}), ("a", None), partition=1, timestamp=1000)
    users.send(("a", {"age": 1}), ("a", {"age": 2}), ("b", {"age": 3}), ("b", None))
    kafka.create_topic(name="orders.v1").send((None, {"v": 1}))
    assert "name: kafka.orders_v1" in stele.cli("source", "discover", kafka.url, "--tables=orders.v1", "--out=-")
    kafka.create_topic(name="web.images").send((None, b"\xff"))
    stele.cli("source", "discover", kafka.url, "--name=web", "--tables=web.*", cwd=tmp_path)
    assert "images" not in (tmp_path / "sources/web.yaml").read_text()
    stele.cli("derived", "apply", cwd=tmp_path)
    source = Connector(stele, "web")
    assert source.rows("users", "_key, age") == [{"_key": "a", "age": 2}]
    rows = source.rows("clicks", "_offset, _partition, _timestamp, page_id")
    assert [list(row.values()) for row in rows] == [[0, 1, "1970-01-01T00:00:01Z", 2**63 - 1], [1, 1, "1970-01-01T00:00:01Z", None]]


@pytest.mark.parametrize("origin", ["_key.id", "id"])
def test_a_tombstone_deletes_by_a_json_key(stele, kafka, origin):
    topic = kafka.create_topic()
    topic.send(*[(json.dumps({"id": n}), {"id": n, "v": n}) for n in (1, 2)], ('{"id": 1}', None), ("2", None))
    source = capture(stele, topic, BY_KEY | {"columns": {"id": {"from": origin}, "v": "int64"}})
    assert values(source) == [2]
    assert len(source.dead_letters()) == 1


def test_an_unreadable_value_removes_the_row_that_its_key_names(stele, kafka):
    topic = kafka.create_topic()
    topic.send(*[('{"id": 1}', value) for value in [{"id": 1, "v": 1}, {"id": 2, "v": 2}, b"bad"]])
    source = capture(stele, topic, BY_KEY | {"columns": {"v": "int64"}})
    assert values(source) == [2]
    assert len(source.dead_letters()) == 1


def test_a_private_path_in_the_key_needs_json_keys(stele, kafka):
    topic, table = kafka.create_topic(), BY_OFFSET | {"exclude": ["_key.mail"]}
    topic.send(('{"id": 1, "mail": "PRIVATE"}', {"v": 1}))
    capture(stele, topic, table).wait_for_state("failing", "key_format=json")
    assert capture(stele, topic, table, f"{kafka.url}?key_format=json").rows("t", "v, _key") == [{"v": 1, "_key": {"id": 1}}]


def test_a_later_exclusion_warns_of_rows_whose_messages_have_expired(stele, kafka):
    topic = kafka.create_topic()
    topic.send(*[(str(n), {"mail": "a@b"}) for n in range(2)])
    assert not capture(stele, topic).catch_up()["warnings"]
    finish(kafka.admin.delete_records([TopicPartition(topic.name, 0, 1)]))
    source = capture(stele, topic, BY_KEY | {"exclude": ["mail"]})
    source.wait_until("the warning", lambda status: "now private" in str(status["warnings"]))
    assert [row["_rest"] for row in source.rows("t")] == [{"mail": "a@b"}, {}]
    source.request("resnapshot")
    assert not source.catch_up()["warnings"]


@pytest.mark.short
def test_every_compression_is_read_and_bad_messages_become_dead_letters(stele, kafka):
    topic = kafka.create_topic()
    for number, codec in enumerate(["gzip", "snappy", "lz4", "zstd"]):
        topic.send((b"\xff", {"v": number, "pad": "x" * 500_000}), producer=kafka.producer({"compression.type": codec}))
    topic.send(*[(None, value) for value in [b"{", b"\xff", b"", {"v": "text"}, b'\0\0\0\0\7{"v": 4}']])
    source = capture(stele, topic, BY_OFFSET, f"{kafka.url}?key_format=bytes")
    assert values(source) == [0, 1, 2, 3, 4]
    assert len(source.dead_letters()) == 4


@pytest.mark.short
def test_only_committed_messages_arrive_and_a_final_marker_counts_as_read(stele, kafka):
    topic, producer = kafka.create_topic(2), kafka.transactional_producer()
    source = capture(stele, topic)
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction]):
        producer.begin_transaction()
        topic.send(*numbered(number), producer=producer, partition=0)
        end()
        assert values(source) == [0]

    producer.begin_transaction()
    topic.send(*numbered(2), producer=producer, partition=0)
    topic.send(*numbered(3), partition=0)
    blocked_at = time.time()
    for number in range(4, 10):
        topic.send(*numbered(number), partition=1)
    assert seconds_of(source.wait_until("the other partition", lambda status: status["rows"] == 7)["complete_until"]) < blocked_at
    producer.commit_transaction()
    assert values(source) == [0, *range(2, 10)]


def test_readers_see_whole_transactions_that_interleave(stele, kafka):
    topic, early, late = kafka.create_topic(2), kafka.transactional_producer(), kafka.transactional_producer()
    source = capture(stele, topic, BY_OFFSET, f"{kafka.url}?transaction_wait_seconds=20")
    source.catch_up()
    early.begin_transaction()
    topic.send(*numbered(0), producer=early, partition=0)
    late.begin_transaction()
    for partition, amount in enumerate([-5, 5]):
        topic.send(*numbered(amount), producer=late, partition=partition)
    late.commit_transaction()
    # A consumer can now read the credit, while the debit waits behind the open transaction.
    end = time.monotonic() + 1.5
    while time.monotonic() < end:
        assert stele.rest.sql(f"select v from {topic.name}.t") == []
    early.commit_transaction()
    assert values(source) == [-5, 0, 5]


def test_readers_see_whole_transactions_that_exceed_the_buffers(stele, kafka):
    topic, producer = kafka.create_topic(2), kafka.transactional_producer()
    source = capture(stele, topic, BY_OFFSET | {"exclude": ["_rest"]}, f"{kafka.url}?transaction_wait_seconds=20")
    source.catch_up()
    paddings = [500_000, 0, 500_000, *[0] * 20]
    rows = 60 * len(paddings)

    def transfer():
        if paddings:
            padding = "x" * paddings.pop(0)
            producer.begin_transaction()
            for partition, amount in enumerate([-1, 1]):
                topic.send(*[(None, {"v": amount, "pad": padding})] * 30, producer=producer, partition=partition)
            producer.commit_transaction()

    def has_all():
        [[count, total]] = stele.rest.sql(f"select count(*) as n, coalesce(sum(v), 0) as total from {topic.name}.t")
        assert (count % 60, total) == (0, 0)
        return count == rows

    with repeating(transfer):
        wait_for("all transactions", has_all, kafka_server.DEADLINE_SECONDS)


def test_the_watermark_passes_silent_partitions_and_new_ones_are_read_whole(stele, kafka):
    topic = kafka.create_topic(2)
    source = capture(stele, topic)
    assert values(source) == []
    topic.send(*numbered(1), partition=0)
    assert values(source) == [1]
    finish(kafka.admin.create_partitions([NewPartitions(topic.name, 4)]))
    topic.wait_for_partitions(4)
    topic.send(*numbered(2, 3), partition=3)
    assert values(source) == [1, 2, 3]
    assert source.status()["snapshots"] == 1


def test_a_partition_whose_end_was_compacted_away_catches_up(stele, kafka):
    topic = kafka.create_topic()
    # Compaction drops a message without a key at once, and a tombstone only in a later pass.
    topic.send(*numbered(1), (None, 123456789))
    policy = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
    finish(kafka.admin.incremental_alter_configs([ConfigResource("topic", topic.name, incremental_configs=[policy])]))
    # A broker that finds an empty last segment makes it the active one, so the cleaner can take all messages.
    folder = kafka.folder / f"data/{topic.name}-0"
    kafka.kill()
    (folder / f"{2:020}.log").touch()
    kafka.start()
    wait_for("compaction", lambda: b"123456789" not in (folder / f"{0:020}.log").read_bytes())
    assert values(capture(stele, topic)) == [1]


def test_messages_that_retention_deleted_are_reported(stele, kafka):
    topic = kafka.create_topic()
    topic.send(*numbered(0))
    pause(source := capture(stele, topic, on_error="stop"))
    topic.send(*numbered(1, 2, 3))
    finish(kafka.admin.delete_records([TopicPartition(topic.name, 0, 3)]))
    source.request("resume")
    source.wait_for_state("paused", "offsets 1 to 2 of partition 0")
    resume(capture(stele, topic))
    assert values(source) == [0, 3]
    [letter] = source.dead_letters()
    assert "offsets 1 to 2 of partition 0" in letter["reason"]


@pytest.mark.parametrize("later", [[3], [3, 4, 5]])
def test_a_replaced_topic_is_read_from_its_beginning(stele, kafka, later):
    topic = kafka.create_topic()
    topic.send(*numbered(1, 2))
    pause(source := capture(stele, topic))
    topic.delete()
    kafka.create_topic(name=topic.name).send(*numbered(*later))
    resume(source)
    assert values(source) == [1, 2, *later]


def test_setup_errors_name_their_cause(stele, kafka):
    topic = kafka_server.Topic(kafka, "missing")
    capture(stele, topic).wait_for_state("failing", "missing: the topic does not exist")
    for ending, message in [("/events", "has no path"), ("?sasl_mechanism=plain", "a user")]:
        capture(stele, topic, connection=kafka.url + ending).wait_for_state("paused", message)
    with pytest.raises((RestError, AssertionError), match="text, json or bytes"):
        capture(stele, topic, connection=f"{kafka.url}?key_format=avro")


def test_sasl_tls_and_acls(stele, kafka):
    topic = kafka.create_topic()
    ca, cert, key = (secret(stele, name, (kafka.folder / name).read_text()) for name in ["ca.crt", "cluster.crt", "cluster.key"])
    url = f"kafka://{USER}@127.0.0.1:{kafka.ports['SASL_SSL']}"
    plain = {"url": url, "password": secret(stele, "kafka", PASSWORD), "tls": {"ca": ca}}

    def allow(operation):
        finish(kafka.admin.create_acls([AclBinding("topic", topic.name, "literal", "User:*", "*", operation, "allow")]))

    allow("describe")
    wrong = secret(stele, "wrong", f"not {PASSWORD}")
    for change, message in [({"tls": {}}, "certificate verify failed"), ({"password": wrong}, "Authentication failed"), ({}, "to Read")]:
        capture(stele, topic, connection=plain | change).wait_for_state("failing", message)
    allow("read")
    pause(Connector(stele, topic.name))
    mutual = {"url": f"kafka://127.0.0.1:{kafka.ports['SSL']}", "tls": {"ca": ca, "cert": cert, "key": key}}
    for number, connection in enumerate([plain, plain | {"options": {"sasl_mechanism": "SCRAM-SHA-512"}}, mutual]):
        topic.send(*numbered(number))
        resume(source := capture(stele, topic, connection=connection))
        assert values(source) == list(range(number + 1))
        pause(source)
    assert PASSWORD not in stele.process.output()


class Workload:
    """Transactions that write or delete keys of one topic, and append to another. Some are aborted."""

    def __init__(self, kafka):
        self.kill, self.start, self.producer = kafka.kill, kafka.start, kafka.transactional_producer()
        self.state, self.log, self.latest, self.appended = kafka.create_topic(3), kafka.create_topic(2), {}, []

    def step(self, rng):
        changes = [(rng.randrange(100), rng.choice([None, *rng.sample(range(10**6), 3)])) for _ in range(rng.randint(1, 20))]
        self.producer.begin_transaction()
        self.state.send(*[(str(key), None if v is None else {"v": v}) for key, v in changes], producer=self.producer)
        self.log.send(*numbered(*(key for key, _ in changes)), producer=self.producer)
        if rng.random() < 0.2:
            self.producer.abort_transaction()
        else:
            self.producer.commit_transaction()
            self.latest.update(changes)
            self.appended += [[-1, key] for key, _ in changes]

    def rows(self):
        return sorted(self.appended + [[key, v] for key, v in self.latest.items() if v is not None])


def test_a_random_workload_arrives_exactly_once_through_kills(cluster, kafka):
    work = Workload(kafka)
    tables = [BY_KEY | {"from": work.state.name, "name": "bus.state"}, BY_OFFSET | {"from": work.log.name, "name": "bus.log"}]
    source = deploy(cluster, "bus", kafka.url, tables, runner="pod")
    query = "select id, v from bus.state union all select -1, v from bus.log order by 1, 2"
    run_with_kills(cluster, source, work, lambda: cluster.rest.sql(query))
    assert source.status()["snapshots"] == 1


def test_keys_and_headers_do_not_repeat_private_values(stele, kafka):
    topic, value = kafka.create_topic(), {"v": 1, "mail": "PRIVATE"}
    messages = [('{"id":1,"mail":"PRIVATE"}', value), ("PRIVATE", value), ("PRIVATE", None), ("public", value), ("PRIVATE", value | {"v": "bad"})]
    topic.send(*messages, headers=[("old", '{"mail":"PRIVATE"}'), ("try", "1")])
    source = capture(stele, topic, BY_OFFSET | {"columns": {"v": "int64", "_headers": "json"}, "exclude": ["mail"]})
    expected = [[key, {"try": "1"}] for key in ['{"id":1}', None, None, "public"]]
    assert [[row["_key"], row["_headers"]] for row in source.rows("t", "_offset, _key, _headers")] == expected
    [letter] = source.dead_letters()
    assert letter["payload"]["_offset"] == 4 and "PRIVATE" not in str(letter)


def test_a_row_key_with_a_private_member_warns_or_is_refused(stele, kafka):
    plain, wrapped, table = kafka.create_topic(), kafka.create_topic(), {"key": [{"_key": "string"}], "exclude": ["mail"]}
    for topic in [plain, wrapped]:
        topic.send(('{"mail":"IN_THE_KEY"}', {"mail": "IN_THE_KEY"}))
    source = capture(stele, plain, table)
    assert len(source.rows("t")) == 1
    source.wait_until("the warning", lambda status: "row key repeats" in str(status["warnings"]))
    source = capture(stele, wrapped, table | {"options": {"envelope": "connect"}})
    assert source.rows("t") == []
    [letter] = source.dead_letters()
    assert "hash or tag '_key'" in letter["reason"] and "IN_THE_KEY" not in str(letter)


def test_the_row_of_a_tombstone_has_its_subject_or_no_key(stele, kafka):
    topic = kafka.create_topic()
    topic.send(("u1", {"uid": "u1"}), ("u1", None), ('{"uid":"u2"}', None))
    source = capture(stele, topic, BY_OFFSET | {"columns": {"uid": "string"}, "subject": {"column": "uid", "kind": "ktombstone"}})
    assert [[row["uid"], row["_key"]] for row in source.rows("t", "_offset, uid, _key")] == [["u1", "u1"], [None, None], ["u2", '{"uid":"u2"}']]


def test_the_first_apply_reads_the_columns_that_every_topic_has(stele, kafka):
    topic = kafka.create_topic()
    topic.send(*numbered(1))
    file = {"name": topic.name, "connection": kafka.url, "tables": [BY_KEY | {"from": topic.name, "name": f"{topic.name}.t"}]}
    derived = {"name": f"{topic.name}.mirror", "sql": f"select id, _offset, _timestamp, _rest from {topic.name}.t"}
    apply(stele, {f"sources/{topic.name}.yaml": file, f"derived/{topic.name}.yaml": derived})
    assert Connector(stele, topic.name).rows("t", "id, _offset, _rest") == [{"id": 1, "_offset": 0, "_rest": {}}]


def test_sources_that_add_columns_at_once_do_not_fail(stele, kafka):
    topic = kafka.create_topic()
    names = [f"{topic.name}_{number}" for number in range(8)]

    def file(name, table):
        return {"name": name, "connection": kafka.url, "tables": [table | {"from": topic.name, "name": f"{name}.t"}]}

    def has_column(name):
        assert "plan again" not in (Connector(stele, name).status()["error"] or "")
        return any(column["name"] == "_key" for column in stele.rest.post("/v1/sql", {"query": f"select * from {name}.t"})["columns"])

    # Without the exclusion, each source adds the column itself.
    for table in [BY_OFFSET | {"exclude": ["_key"]}, BY_OFFSET]:
        apply(stele, {f"sources/{name}.yaml": file(name, table) for name in names})
    wait_for("the columns", lambda: sum(map(has_column, names)) == len(names), 60)
