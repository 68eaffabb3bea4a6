"""Debezium's change events: written by hand in each format, and by the real connector."""

import itertools
import json
import random
import time

import pytest
from confluent_kafka.schema_registry import topic_subject_name_strategy
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness.rest import wait_for
from kit.debezium import Debezium
from kit.kafka_server import Topic
from kit.kafka_sources import BY_OFFSET, capture, discover, pause, resume
from kit.sources import DEADLINE_SECONDS, Connector, deploy, query
from kit.workload import SEED

pytestmark = pytest.mark.long

TOAST = "__debezium_unavailable_value"
TABLE = {"key": [{"id": "int64"}], "columns": {"v": "int64", "big": "string"}, "options": {"envelope": "debezium"}}
POSITIONS = itertools.count(1)


def event(op, after=None, before=None, lsn=None):
    number = next(POSITIONS)
    return {"op": op, "before": before, "after": after, "ts_us": number, "source": {"connector": "postgresql", "lsn": lsn or number, "ts_ms": 1000}}


def key(number):
    return json.dumps({"id": number})


def upsert(op, number, **columns):
    return key(number), event(op, {"id": number} | columns)


def rows(source, columns="id, v, big"):
    return [list(row.values()) for row in source.rows("t", columns)]


@pytest.mark.parametrize("tombstones", [True, False])
def test_deletes_and_key_changes(stele, kafka, tombstones):
    topic, producer = kafka.create_topic(), kafka.producer()
    topic.send(*[upsert("r", n, v=n, big=f"big {n}") for n in (1, 2, 3)], (key(1), event("d", before={"id": 1, "v": 0})), *[(key(1), None)] * tombstones)
    moved = {"headers": {"__debezium.newkey": key(4)}, "producer": producer}
    topic.send((key(2), event("d", before={"id": 2}, lsn=-1)), *[(key(2), None)] * tombstones, **moved)
    topic.send((key(4), event("c", {"id": 4, "v": 4, "big": TOAST}, lsn=-1)), headers={"__debezium.oldkey": key(2)}, producer=producer)
    # Compaction has left only the tombstone of this delete.
    topic.send(upsert("c", 5, v=5), (key(5), None), (None, event("m")))
    source = capture(stele, topic, TABLE)
    assert rows(source) == [[3, 3, "big 3"], [4, 4, "big 2"]] and source.dead_letters() == []


def test_unavailable_values_keep_the_stored_ones(stele, kafka):
    topic = kafka.create_topic()
    table = TABLE | {"columns": TABLE["columns"] | {"city": {"type": "string", "from": "doc.city"}}, "exclude": ["secret"]}
    large = {"big": "x", "raw": "AP8=", "tags": ["a"], "numbers": [1], "doc": {"city": "Oslo", "zip": 1}}
    omitted = {"big": TOAST, "raw": "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==", "tags": [TOAST], "numbers": list(TOAST.encode()), "doc": TOAST}
    topic.send(upsert("c", 1, v=1, small=1, gone=1, secret="s", **large))
    source = capture(stele, topic, table)
    source.catch_up()
    topic.send(*[upsert("u", 1, v=n, small=n, secret=TOAST, **omitted) for n in (2, 3)], upsert("u", 2, v=2, secret=TOAST), upsert("u", 3, v=3, big=TOAST))
    rest = {"small": 3, "raw": "AP8=", "tags": ["a"], "numbers": [1], "doc": {"zip": 1}}
    assert rows(source, "id, v, big, city, _rest") == [[1, 3, "x", "Oslo", rest], [2, 2, None, None, {}]]
    [letter] = source.dead_letters()
    assert "REPLICA IDENTITY FULL" in letter["reason"]


@pytest.mark.parametrize("is_read_first", [True, False])
def test_a_truncate_is_ordered_across_partitions(stele, kafka, is_read_first):
    topic = kafka.create_topic(3)
    before, truncate, after = [upsert("c", n, v=n) for n in (1, 2)], (None, event("t")), [upsert("c", n, v=n) for n in (3, 4)]
    source = capture(stele, topic, TABLE)
    for step in [lambda: topic.send(truncate, partition=0), lambda: topic.send(before[0], after[0], partition=1)][:: 1 if is_read_first else -1]:
        step()
        source.catch_up()
    pause(source)
    topic.send(before[1], after[1], partition=2)
    resume(source)
    assert rows(source, "id") == [[3], [4]] and source.status()["snapshots"] == 1


def test_a_table_keyed_by_offset_has_every_event(stele, kafka):
    topic = kafka.create_topic()
    topic.send(upsert("c", 1, v=1), (key(1), event("d", before={"id": 1, "v": 1})), (key(1), None), (None, event("t")), (None, {"v": 9}))
    columns = {"v": "int64", "_op": "string", "_source_time": "timestamp"}
    source = capture(stele, topic, BY_OFFSET | {"columns": columns}, f"{kafka.url}?envelope=debezium")
    at = "1970-01-01T00:00:01Z"
    assert rows(source, "_offset, _op, v, _source_time") == [[0, "c", 1, at], [1, "d", 1, at], [3, "t", None, at]]
    assert ["not a Debezium" in letter["reason"] for letter in source.dead_letters()] == [True]


def test_decimals_and_times_without_a_schema_are_not_guessed(stele, kafka):
    topic, table = kafka.create_topic(), TABLE | {"columns": {"price": "decimal(12, 2)", "at": "timestamp"}}
    topic.send(upsert("c", 1, price="1250"), upsert("c", 2, price="BNI="), upsert("c", 3, at=1_000_000), upsert("c", 4, price=None))
    source = capture(stele, topic, table)
    assert rows(source, "id") == [[4]]
    assert sum("encoding.price" in letter["reason"] for letter in source.dead_letters()) == 1
    capture(stele, topic, table | {"options": TABLE["options"] | {"encoding.price": "Decimal(2)", "encoding.at": "MicroTimestamp"}})
    assert rows(source, "id, cast(price as varchar) as price, at") == [[1, "-26587.00", None], [2, "12.34", None], [3, None, "1970-01-01T00:00:01Z"], [4, None, None]]


def test_avro_events_have_debeziums_types(stele, kafka, registry):
    def record(name, fields):
        return {"type": "record", "name": name, "fields": [{"name": field, "type": ["null", ty], "default": None} for field, ty in fields.items()]}

    def named(base, name):
        return {"type": base, "connect.name": f"io.debezium.{name}"}

    scaled = {"type": "record", "name": "VariableScaleDecimal", "fields": [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]}
    fields = {"id": "int", "at": named("long", "time.MicroTimestamp"), "day": named("int", "time.Date"), "doc": named("string", "data.Json")}
    fields |= {"amount": scaled | {"connect.name": "io.debezium.data.VariableScaleDecimal"}, "big": "bytes"}
    envelope = record("Envelope", {"before": record("Value", fields), "after": "Value", "op": "string"})
    topic = kafka.create_topic()

    def message(number, **value):
        parts = [(record("Key", {"id": "int"}), {"id": number}, MessageField.KEY), (envelope, value, MessageField.VALUE)]
        settings = {"subject.name.strategy": topic_subject_name_strategy}
        return [AvroSerializer(registry.client(), json.dumps(schema), conf=settings)(part, SerializationContext(topic.name, field)) for schema, part, field in parts]

    row = {"at": -1, "day": 1, "doc": '{"a": 1}', "amount": {"scale": 3, "value": b"\xff"}, "big": b"\0\xff"}
    topic.send(*[message(n, op="c", after=row | {"id": n}) for n in (1, 2)], message(1, op="d"))
    topic.send(message(2, op="u", after=row | {"id": 2, "day": 2, "big": TOAST.encode()}))
    source, _ = discover(stele, topic, f"--schema-registry={registry.url}", query="?envelope=debezium")
    found = source.rows(topic.name, "id, at, day, doc, cast(amount as varchar) as amount, big")
    assert found == [{"id": 2, "at": "1969-12-31T23:59:59.999999Z", "day": "1970-01-03", "doc": {"a": 1}, "amount": "-0.001000000", "big": "AP8="}]


COLUMNS = """id int primary key, n bigint, price numeric(12, 2), amount numeric, at timestamp, zoned timestamptz, day date, noon time,
    span interval, uid uuid, doc jsonb, flag bool, single real, big text, raw bytea, tags text[]"""
NEW_ROW = """({id}, {n}, {n} / -7.0, {n} / 8.0, timestamp '1969-12-31' + {n} * interval '1.000001 s', now(), date '2026-01-01' - {n}, '12:00:01.5',
    {n} * interval '1.5 s', gen_random_uuid(), jsonb_build_object('n', {n}), {n} % 2 = 0, 0.1, repeat('{n} ', {size}),
    repeat('{n}', {size})::bytea, array[repeat('{n}', {size})])"""
ENCODINGS = {"price": "Decimal(2)", "amount": "VariableScaleDecimal", "at": "MicroTimestamp", "day": "Date", "noon": "MicroTime", "span": "MicroDuration", "doc": "Json"}


def random_statement(rng):
    number, other, n = rng.randrange(20), rng.randrange(20), rng.randrange(1, 10**5)
    insert = f"insert into items values {NEW_ROW.format(id=number, n=n, size=rng.choice([1, 3000]))} on conflict do nothing"
    move = f"update items set id = {other} where id = {number} and not exists (select from items where id = {other})"
    statements = [insert, f"update items set n = {n} where id % 5 = {number}", move, f"delete from items where id = {number}", "truncate items"]
    return rng.choices(statements, [40, 40, 10, 10, 1])[0]


def test_a_real_connector_gives_the_same_table_as_the_database(stele, kafka, upstream, tmp_path):
    """The reference is Stele's own PostgreSQL source, so that all values have one form. Stele is killed on the way."""
    rng = random.Random(SEED)
    with upstream.temporary_database() as db:
        # Large values leave the row whatever their content, so that updates omit them.
        db.sql(f"create table items ({COLUMNS}); alter table items alter big set storage external, alter raw set storage external, alter tags set storage external")
        db.sql(f"insert into items values {NEW_ROW.format(id=0, n=1, size=300_000)}")
        plain = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false", "tombstones.on.delete": "false"}
        plain |= {f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ["key", "value"]}
        large = {"producer.override.max.request.size": 8 << 20, "topic.creation.default.max.message.bytes": 8 << 20}
        with Debezium(tmp_path, kafka, db, {"typed": large, "plain": plain | large}):
            wait_for("the topics", lambda: {"typed.public.items", "plain.public.items"} <= set(kafka.admin.list_topics().topics), DEADLINE_SECONDS)
            # A topic exists before its first message, from which discovery takes the key.
            first = Topic(kafka, "typed.public.items")
            first.wait_for_partitions(1)
            wait_for("the first message", first.read, DEADLINE_SECONDS)
            stele.cli("source", "discover", f"{kafka.url}?envelope=debezium", "--name=typed", "--tables=typed.*", cwd=tmp_path)
            stele.cli("derived", "apply", cwd=tmp_path)
            types = {"n": "int64", "price": "decimal(12, 2)", "amount": "decimal(38, 9)", "at": "timestamp", "zoned": "timestamp", "day": "date"}
            types |= {"noon": "string", "span": "interval", "uid": "uuid", "doc": "json", "flag": "bool", "single": "float64", "big": "string", "raw": "bytes"}
            table = {"key": [{"id": "int64"}], "columns": types}
            options = {"envelope": "debezium"} | {f"encoding.{name}": encoding for name, encoding in ENCODINGS.items()}
            sources = [Connector(stele, "typed"), deploy(stele, "plain", kafka.url, [table | {"from": "plain.public.items", "options": options}])]
            reference = deploy(stele, "reference", db.url, [table | {"from": "public.items"}])
            db.sql("update items set n = 2")
            for step in range(1, 301):
                db.sql(random_statement(rng))
                if step % 100 == 0:
                    expected = reference.rows("items", f"id, {', '.join(types)}")
                    for name in ["typed.public_items", "plain.items"]:
                        read = f"select id, {', '.join(types)} from {name} order by id"
                        end = time.monotonic() + 60
                        while (found := query(stele.rest, read)) != expected and time.monotonic() < end:
                            time.sleep(0.2)
                        assert found == expected
                if step == 150:
                    stele.process.kill()
                    stele.process.start()
            tags = db.sql("select id, tags from items order by id")
            assert tags and sources[0].rows("public_items", "id, tags") == tags
            assert [source.dead_letters() for source in sources] == [[], []]
            stele.rest.call("DELETE", reference.path)
