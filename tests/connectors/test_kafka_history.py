"""Kafka sources whose topic has lost messages or was replaced, and where a source starts."""

import json
import time
from datetime import UTC, datetime

import pytest
from harness.rest import RestError, wait_for
from kit.kafka_server import COMPACTED, KafkaServer
from kit.kafka_sources import (
    BY_KEY,
    BY_OFFSET,
    BY_VALUE,
    capture,
    numbered,
    pause,
    resume,
    values,
)
from kit.sources import deploy

pytestmark = pytest.mark.long

EAGER = COMPACTED | {"segment.ms": "200", "delete.retention.ms": "200", "min.cleanable.dirty.ratio": "0.001"}


def compact_away(topic, key):
    """Writes other keys until the topic has no message of this one."""

    def is_gone():
        topic.send((json.dumps({"id": 0}) if key.startswith("{") else "0", {"id": 0, "v": 0}))
        time.sleep(0.3)
        return key.encode() not in [message.key() for message in topic.read()]

    time.sleep(2)
    wait_for("compaction", is_gone, 120)


@pytest.mark.parametrize("table, key", [(BY_KEY, "{}"), (BY_VALUE, '{{"id": {}}}')])
def test_tombstones_that_compaction_has_removed_still_delete(stele, kafka, table, key):
    topic = kafka.create_topic(1, EAGER)
    topic.send(*[(key.format(n), {"id": n, "v": n}) for n in range(4)])
    pause(source := capture(stele, topic, table))
    topic.send((key.format(2), None))
    compact_away(topic, key.format(2))
    resume(source)
    assert values(source) == [0, 1, 3]
    assert (source.status()["snapshots"], source.status()["warnings"], source.dead_letters()) == (2, [], [])


def test_rows_that_the_topic_cannot_replace_stay_with_a_warning(stele, kafka):
    topic = kafka.create_topic(1, EAGER)
    # Two rows share a message key, so compaction removes the message of a live row.
    topic.send(*[("7", {"id": n, "v": n}) for n in (1, 2)])
    pause(source := capture(stele, topic, BY_VALUE))
    topic.send(("7", None))
    compact_away(topic, "7")
    resume(source)
    source.wait_until("the warning", lambda status: "rows of deleted keys may remain" in str(status["warnings"]))
    source.request("resnapshot")
    source.wait_until("no warning", lambda status: not status["warnings"])
    assert values(source) == [0, 1, 2]


def test_a_short_pause_of_a_compacted_topic_reads_nothing_again(stele, kafka):
    topic, producer = kafka.create_topic(1, COMPACTED), kafka.transactional_producer()
    pause(source := capture(stele, topic))
    producer.begin_transaction()
    topic.send(*numbered(1), producer=producer)
    producer.commit_transaction()
    time.sleep(2.5)
    resume(source)
    assert values(source) == [1] and source.status()["snapshots"] == 1


@pytest.mark.parametrize("is_paused", [True, False])
@pytest.mark.parametrize("settings, expected", [(COMPACTED, [3, 4, 5]), ({}, [1, 2, 3, 4, 5])])
def test_a_recreated_topic_replaces_the_table_only_if_it_is_compacted(stele, kafka, is_paused, settings, expected):
    topic = kafka.create_topic(1, settings)
    topic.send(*numbered(1, 2))
    source = capture(stele, topic)
    source.wait_until("a landmark", lambda status: "landmark" in (status["position"] or ""))
    if is_paused:
        pause(source)
    topic.delete()
    kafka.create_topic(1, settings, topic.name).send(*numbered(3, 4, 5))
    if is_paused:
        resume(source)
    wait_for("the new rows", lambda: values(source) == expected, 60)
    source.wait_until("the warnings", lambda status: ("was replaced" in str(status["warnings"])) == (not settings))


def test_a_recreated_topic_with_the_same_offsets_and_timestamps_is_noticed(stele, kafka):
    topic = kafka.create_topic(1, COMPACTED)
    topic.send(*numbered(1, 2), timestamp=1000)
    source = capture(stele, topic)
    pause(source)
    topic.delete()
    kafka.create_topic(1, COMPACTED, topic.name).send(*numbered(3, 4, 5), timestamp=1000)
    resume(source)
    wait_for("the new rows", lambda: values(source) == [3, 4, 5], 60)


@pytest.mark.parametrize("is_paused", [True, False])
def test_a_recreated_topic_with_the_same_last_message_is_noticed_by_its_id(stele, kafka, is_paused):
    topic = kafka.create_topic(1, COMPACTED)
    topic.send(*numbered(1, 5), timestamp=1000)
    source = capture(stele, topic)
    source.wait_until("the topic's id", lambda status: '"id"' in (status["position"] or ""))
    assert values(source) == [1, 5]
    if is_paused:
        pause(source)
    topic.delete()
    kafka.create_topic(1, COMPACTED, topic.name).send(*numbered(3, 5), timestamp=1000)
    if is_paused:
        resume(source)
    wait_for("the new rows", lambda: values(source) == [3, 5], 60)


def test_another_cluster_at_the_same_address_is_read_from_its_beginning(stele, binary, tmp_path):
    with KafkaServer(binary, tmp_path) as kafka:
        state, log = kafka.create_topic(1, COMPACTED), kafka.create_topic()
        for topic in [state, log]:
            topic.send(*numbered(1, 2), timestamp=1000)
        source = deploy(stele, "moved", kafka.url, [BY_KEY | {"from": state.name, "name": "moved.t"}, BY_KEY | {"from": log.name, "name": "moved.log"}])
        assert values(source) == [1, 2]
        kafka.replace()
        # The offsets and timestamps are those of the old cluster.
        for topic, settings in [(state, COMPACTED), (log, {})]:
            kafka.create_topic(1, settings, topic.name).send(*numbered(3, 4), timestamp=1000)
        wait_for("the new rows", lambda: values(source) == [3, 4] and len(source.rows("log")) == 4, 120)
        source.wait_until("the warning", lambda status: [warning.split(":")[0] for warning in status["warnings"]] == [log.name])


def test_a_deleted_topic_stops_no_other(stele, kafka):
    kept, deleted = kafka.create_topic(), kafka.create_topic()
    tables = [BY_KEY | {"from": topic.name, "name": f"pair.{name}"} for topic, name in [(kept, "t"), (deleted, "other")]]
    source = deploy(stele, "pair", kafka.url, tables)
    source.catch_up()
    deleted.delete()
    source.wait_for_state("failing", "does not exist")
    kept.send(*numbered(1))
    wait_for("the row", lambda: stele.rest.sql("select v from pair.t") == [[1]], 60)
    kafka.create_topic(name=deleted.name).send(*numbered(2))
    assert source.rows("other", "v") == [{"v": 2}]


def test_an_open_transaction_is_named_in_the_status(stele, kafka):
    topic, producer = kafka.create_topic(), kafka.transactional_producer()
    source = capture(stele, topic)
    producer.begin_transaction()
    topic.send(*numbered(1), producer=producer)
    source.wait_until("the warning", lambda status: "open transaction holds partition 0 at offset 0" in str(status["warnings"]))
    producer.commit_transaction()
    assert values(source) == [1]


def test_a_source_starts_at_an_offset_a_time_or_the_end(stele, kafka):
    topic = kafka.create_topic(2)
    for number in range(6):
        topic.send(*numbered(number), partition=number % 2, timestamp=int(time.time() - 600 + number) * 1000)
    time_of_3 = datetime.fromtimestamp(sorted(message.timestamp()[1] for message in topic.read())[3] / 1000, UTC).isoformat()
    starts = {"offset": (2, [4, 5]), "offsets": ("1=2", [0, 2, 4, 5]), "time": (time_of_3, [3, 4, 5]), "latest": ("latest", [])}
    sources = {}
    for name, (start, expected) in starts.items():
        table = BY_OFFSET | {"from": topic.name, "name": f"from_{name}.t", "options": {"start": start}}
        sources[name] = deploy(stele, f"from_{name}", kafka.url, [table])
        assert values(sources[name]) == expected
    # A snapshot returns to where `latest` was, and so skips nothing that is unread.
    pause(sources["latest"])
    topic.send(*numbered(6))
    sources["latest"].request("resnapshot")
    resume(sources["latest"])
    assert values(sources["latest"]) == [6]
    capture(stele, topic, BY_OFFSET | {"options": {"start": "0=99"}}).wait_for_state("failing", "partition 0 has no offset 99")


@pytest.mark.parametrize("options, message", [({"start": "soon"}, "earliest, latest"), ({"begin": 1}, "no option 'begin'"), ({"encoding.v": "x"}, "Decimal")])
def test_a_plan_refuses_wrong_options(stele, kafka, options, message):
    with pytest.raises((RestError, AssertionError), match=message):
        deploy(stele, "wrong", kafka.url, [BY_KEY | {"from": "t", "options": options}])
