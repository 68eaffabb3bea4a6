"""The Kafka target, as a consumer sees it that reads only committed messages."""

import json
import random
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest
from confluent_kafka.admin import NewPartitions
from confluent_kafka.schema_registry import topic_subject_name_strategy
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness.rest import wait_for
from kit import target_checks as checks
from kit.exports import Exported, check_lifecycle, numbered
from kit.kafka_server import COMPACTED, Topic, finish
from kit.sources import DEADLINE_SECONDS, deploy, query
from kit.workload import run_with_kills

pytestmark = pytest.mark.long


def changes(kafka, name):
    return [(json.loads(message.key())["id"], message.value() and json.loads(message.value())) for message in Topic(kafka, name).read()]


def test_all_types_arrive_as_json(stele, kafka):
    checks.export_samples(stele, "kjson", kafka.connection())
    found = {message.key(): json.loads(message.value(), parse_float=Decimal) for message in Topic(kafka, "kjson").read()}
    numbers = {name: Decimal(str(checks.VALUES[name])) for name in ["tiny", "money"]}
    assert found == {b'{"id":%d}' % key: checks.VALUES | numbers | {"id": key} for key in (1, 2)}


@pytest.mark.short
def test_all_types_arrive_as_avro_and_return_through_a_source(stele, kafka, registry):
    connection = {"url": kafka.url, "schema_registry": registry.url}
    checks.export_samples(stele, "kavro", connection | {"options": {"format": "avro"}})
    decode = AvroDeserializer(registry.client(), conf={"subject.name.strategy": topic_subject_name_strategy})
    message = Topic(kafka, "kavro").read()[0]
    assert decode(message.key(), SerializationContext("kavro", MessageField.KEY)) == {"id": 1}
    value = decode(message.value(), SerializationContext("kavro", MessageField.VALUE))
    assert (value["money"], value["day"], value["raw"]) == (Decimal(checks.VALUES["money"]), date(1, 2, 3), b"\0\xff")
    assert (value["at"], value["Odd__name_"]) == (datetime(1969, 12, 31, 23, 59, 59, 999999, UTC), checks.VALUES["Odd 'name?"])
    columns = {name: {"type": ty, "from": "Odd__name_" if name.startswith("Odd") else name} for name, (ty, _) in checks.SAMPLES.items()}
    table = {"from": "kavro", "key": [{"id": "int64"}], "columns": columns, "exclude": ["_partition", "_offset", "_timestamp", "_key", "_rest"]}
    assert deploy(stele, "kback", connection, [table]).rows("kavro", order="id") == query(stele.rest, "select * from kavro.raw order by id")


def test_avro_follows_new_columns_and_waits_for_its_registry(stele, kafka, registry, tmp_path):
    avro = {"url": f"{kafka.url}?format=avro", "schema_registry": registry.url}
    export = Exported(stele, tmp_path, kafka, "kevolve", connection={"url": avro["url"]})
    export.wait_state("paused", "needs a registry")
    registry.outage = (503, {})
    export.deploy(connection=avro)
    export.put(numbered([1]))
    checks.wait_for_error(export.connector, "503")
    registry.outage = None
    checks.wait_for_rows(export.connector, 1)
    registry.frozen.add("kevolve-value")
    export.deploy("select id, n, note, n + 1 as more from kevolve.input")
    export.wait_state("paused", "kevolve-value")
    registry.frozen.clear()
    export.connector.request("resume")
    decode, context = AvroDeserializer(registry.client(), conf={"subject.name.strategy": topic_subject_name_strategy}), SerializationContext("kevolve", MessageField.VALUE)
    wait_for("the new column", lambda: decode(Topic(kafka, "kevolve").read()[-1].value(), context).get("more") == 2, DEADLINE_SECONDS)
    export.deploy(connection=kafka.connection())
    export.wait_state("paused", "another format")


def test_keys_land_where_java_puts_them_and_stay_there(stele, kafka, tmp_path):
    export = Exported(stele, tmp_path, kafka, "kplaces", connection={"url": f"{kafka.url}?partitions=5"})
    ids = [*range(30), *(7**n for n in range(2, 20))]
    export.put(numbered(ids))
    export.wait_equal()
    topic, twin = Topic(kafka, "kplaces"), kafka.create_topic(5)
    twin.send(*[(message.key(), b"") for message in topic.read()], producer=kafka.producer({"partitioner": "murmur2_random"}))
    finish(kafka.admin.create_partitions([NewPartitions(topic.name, 8)]))
    topic.wait_for_partitions(8)
    export.put(numbered(ids, 1))
    export.wait_equal()
    assert {(message.key(), message.partition()) for message in topic.read()} == {(message.key(), message.partition()) for message in twin.read()}


def test_invalid_settings_are_refused(stele, kafka, tmp_path):
    checks.check_refused(stele, kafka.url, "a b", "cannot be a topic")
    checks.check_refused(stele, kafka.url, "_stele.a", "are reserved")
    checks.check_refused(stele, f"{kafka.url}?format=xml", "a", "json or avro")
    checks.check_refused(stele, f"{kafka.url}?partitions=0", "a", "write 1 to")
    Exported(stele, tmp_path, kafka, kafka.create_topic().name).wait_state("paused", "cleanup.policy")


@pytest.mark.parametrize("check", [check_lifecycle, checks.check_takeover])
def test_delivery(stele, kafka, tmp_path, check):
    check(stele, tmp_path, kafka, f"k{check.__name__}")


def test_the_messages_of_others_need_overwrite_and_large_rows_are_refused(stele, kafka, tmp_path):
    topic = kafka.create_topic(2, COMPACTED | {"max.message.bytes": "2000"})
    topic.send(("theirs", {"id": -1}))
    export = Exported(stele, tmp_path, kafka, topic.name)
    export.put(numbered(range(200)))
    export.wait_state("paused", "has data")
    export.deploy(overwrite=True)
    export.wait_state("streaming")
    export.wait_equal()
    export.put([{"id": 1, "note": "x" * 1800}, {"id": 2, "note": "x" * 2000}])
    [letter] = wait_for("the dead letter", export.connector.dead_letters)
    assert "max.message.bytes" in letter["reason"]
    wait_for("the delete", lambda: [len(row["note"]) for row in kafka.rows(topic.name) if row["id"] in (1, 2)] == [1800])


@pytest.mark.parametrize("deleted", ["{}", "_stele.{}"])
def test_a_deleted_topic_is_filled_again(stele, kafka, tmp_path, deleted):
    export = Exported(stele, tmp_path, kafka, f"klost{len(deleted)}", overwrite=True)
    export.put(numbered(range(5)))
    export.settle()
    finish(kafka.admin.delete_topics([deleted.format(export.name)]))
    export.delete([1])
    export.connector.wait_until("another snapshot", lambda status: status["snapshots"] > 1)
    export.wait_equal()


def test_a_target_that_is_ahead_of_its_cluster_gets_a_snapshot(stele, kafka, tmp_path):
    """The topic is set to what it would hold after Stele was restored to an earlier version."""
    export = Exported(stele, tmp_path, kafka, "kahead")
    export.put(numbered(range(3)))
    export.settle()
    export.connector.request("pause")
    export.wait_state("paused")
    markers = Topic(kafka, "_stele.kahead")
    marker = json.loads(markers.read()[-1].value())
    checkpoint = json.loads(marker["checkpoint"])
    markers.send(("marker", marker | {"checkpoint": json.dumps(checkpoint | {"version": checkpoint["version"] + 1000})}))
    Topic(kafka, "kahead").send(('{"id":0}', None), ('{"id":1}', {"id": 1, "n": 99}), ('{"id":9}', {"id": 9}))
    export.connector.request("resume")
    export.wait_state("streaming")
    assert export.settle()["snapshots"] == 2


def test_masks_apply_and_an_erasure_sends_a_tombstone_and_names_the_topic(stele, kafka, tmp_path):
    class Tagged(Exported):
        def files(self):
            files = super().files()
            files["sources/input.yaml"]["columns"]["note"] = {"type": "string", "tags": ["pii"]}
            files["derived/output.yaml"]["columns"] = {"note": {"tags": ["pii"]}}
            return files

    export = Tagged(stele, tmp_path, kafka, "kerase")
    export.put(numbered(range(2)))
    checks.wait_for_rows(export.connector, 2)
    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["1"], "kind": "kerase"})
    remains = wait_for("the receipt", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure['id']}")["remains"], 300)
    assert [(entry["kind"], "_stele.kerase" in entry["detail"]) for entry in remains if entry["name"] == export.connector.name] == [("topic", True)]
    found = changes(kafka, "kerase")
    assert found[:2] == [(n, {"id": n, "n": n, "note": None}) for n in range(2)] and dict(found)[1] is None


class Counters:
    """Each write gives a key a value that it never had, so a repeated or late message shows in the topic."""

    def __init__(self, export, kafka):
        self.export, self.rows, self.kill, self.start, self.count = export, export.delivered, kafka.kill, kafka.start, 0

    def step(self, rng):
        def write():
            self.count += 1
            if rng.random() < 0.2:
                self.export.delete([rng.randrange(300)])
            else:
                self.export.put([{"id": key, "n": self.count} for key in rng.sample(range(300), 5)])
            return True

        wait_for("a write", write, DEADLINE_SECONDS)


def assert_no_repetition(kafka, name):
    last, highest = {}, {}
    for key, row in changes(kafka, name):
        assert (row["n"] > highest.get(key, -1)) if row else last.get(key), (key, row, last.get(key))
        last[key], highest[key] = row, row["n"] if row else highest[key]


def test_each_change_arrives_once_through_kills(cluster, kafka, tmp_path):
    connection = {"url": f"{kafka.url}?partitions=3"}
    export = Exported(cluster, tmp_path, kafka, "konce", connection=connection, runner="pod", max_rows_per_second=200)
    export.put([{"id": key, "n": 0} for key in random.Random(1).sample(range(300), 250)])
    run_with_kills(cluster, export.connector, Counters(export, kafka), export.expected)
    assert_no_repetition(kafka, "konce")


def test_a_frozen_writer_is_fenced(cluster, kafka, tmp_path):
    checks.check_frozen_writer(cluster, tmp_path, kafka, "kfrozen")
