"""Avro and Protobuf from the serializers of confluent-kafka, the Schema Registry's faults, and headers."""

import base64
import importlib
import json
import time
import uuid
from datetime import UTC, date, datetime
from datetime import time as time_of_day
from decimal import Decimal
from pathlib import Path

import grpc_tools.protoc
import pytest
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    header_schema_id_serializer,
    topic_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from harness.rest import wait_for
from kit.kafka_server import COMPACTED
from kit.kafka_sources import BY_KEY, BY_OFFSET, BY_VALUE, capture, discover, values
from kit.schema_registry import SchemaRegistry, refusal
from kit.sources import secret
from kit.target_checks import mutual_tls

pytestmark = pytest.mark.long

BY_TOPIC = {"subject.name.strategy": topic_subject_name_strategy}
AT = datetime(1969, 12, 31, 23, 59, 59, 999999, UTC)
UID = "01020304-0506-4708-890a-0b0c0d0e0fff"


def record(name="R", **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": ty} for field, ty in fields.items()]}


def logical(name, base, **attributes):
    return {"type": base, "logicalType": name, **attributes}


def avro(registry, topic, schema, value, field=MessageField.VALUE, references=(), headers=None):
    settings = BY_TOPIC | ({} if headers is None else {"schema.id.serializer": header_schema_id_serializer})
    serializer = AvroSerializer(registry.client(), Schema(json.dumps(schema), "AVRO", list(references)), conf=settings)
    return serializer(value, SerializationContext(topic.name, field, headers))


def connection(kafka, registry):
    return {"url": kafka.url, "schema_registry": registry.url}


def test_avro_types_are_discovered_and_exact(stele, kafka, registry):
    topic = kafka.create_topic()
    place = record("shop.Place", city="string")
    version = SchemaReference("shop.Place", "places/all", 1)
    registry.add("places/all", {"schema": json.dumps(place)})
    wide = f"-{'9' * 50}.01"
    # The type, the value that is sent, and the value of the column.
    samples = {
        "least": ("long", -(2**63), -(2**63)),
        "single": ("float", 0.1, 0.1),
        "endless": ("double", float("-inf"), "-Infinity"),
        "flag": ("boolean", True, True),
        "note": (["null", "string"], "a'\"\n😀", "a'\"\n😀"),
        "absent": (["null", "long"], None, None),
        "raw": ("bytes", b"\0\xff", "AP8="),
        "pair": ({"type": "fixed", "name": "Pair", "size": 2}, b"\0\xff", "AP8="),
        "color": ({"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}, "BLUE", "BLUE"),
        "money": (logical("decimal", "bytes", precision=20, scale=2), Decimal("-123456789012345678.91"), "-123456789012345678.91"),
        "wide": (logical("decimal", "bytes", precision=60, scale=2), Decimal(wide), wide),
        "born": (logical("date", "int"), date(1, 2, 3), "0001-02-03"),
        "micros": (logical("timestamp-micros", "long"), AT, "1969-12-31T23:59:59.999999Z"),
        "millis": (logical("timestamp-millis", "long"), 1500, "1970-01-01T00:00:01.500Z"),
        "nanos": (logical("timestamp-nanos", "long"), 1_000_001_999, "1970-01-01T00:00:01.000001Z"),
        "noon": (logical("time-micros", "long"), time_of_day(12, 0, 1, 500), "12:00:01.0005"),
        "uid": (logical("uuid", "string"), uuid.UUID(UID), UID),
        "either": (["long", "string"], "x", "x"),
        "items": ({"type": "array", "items": ["null", "long"]}, [1, None], [1, None]),
        "counts": ({"type": "map", "values": "int"}, {"a": 1}, {"a": 1}),
    }
    schema = record(place="shop.Place", **{name: ty for name, (ty, _, _) in samples.items()})
    value = {name: sent for name, (_, sent, _) in samples.items()} | {"place": {"city": "Oslo"}}
    topic.send((None, avro(registry, topic, schema, value, references=[version])))
    with pytest.raises(AssertionError, match="--schema-registry"):
        discover(stele, topic)
    source, text = discover(stele, topic, f"--schema-registry={registry.url}")
    assert all(line in text for line in ['money: "decimal(20,2)"', "born: date", "nanos: timestamp", "uid: uuid", "raw: bytes"]), text
    columns = ", ".join("cast(money as varchar) as money" if name == "money" else f'"{name}"' for name in samples)
    expected = {name: stored for name, (_, _, stored) in samples.items()}
    assert source.rows(topic.name, f"{columns}, place_city, _rest") == [expected | {"place_city": "Oslo", "_rest": {"place": {}}}]


def test_each_message_is_read_with_its_own_schema(stele, kafka, registry):
    topic, renamed = kafka.create_topic(), record(email="string", w="long", id="long", v="long")
    renamed["fields"][0]["aliases"] = ["mail"]
    versions = [record(id="long", v="int", mail="string"), record(v="long", extra="string", id="long", mail="string", w="long"), renamed]
    row = {"extra": "x", "mail": "PRIVATE", "email": "PRIVATE"}
    topic.send(*[(None, avro(registry, topic, versions[n % 3], row | {"id": n, "v": 10 * n, "w": -n})) for n in range(6)])
    table = BY_VALUE | {"columns": {"v": "int64", "w": "int64"}, "exclude": ["mail"]}
    source = capture(stele, topic, table, connection(kafka, registry))
    expected = [{"id": n, "v": 10 * n, "w": -n if n % 3 else None, "_rest": {"extra": "x"} if n % 3 == 1 else {}} for n in range(6)]
    assert source.rows("t", "id, v, w, _rest") == expected


@pytest.mark.parametrize("table, schema, key", [(BY_VALUE, record("K", id="long"), lambda n: {"id": n}), (BY_KEY, {"type": "string"}, str), (BY_KEY, {"type": "long"}, int)])
def test_avro_keys_name_rows_also_with_ids_in_headers(stele, kafka, registry, table, schema, key):
    topic, headers = kafka.create_topic(1, COMPACTED), []
    topic.send(*[(avro(registry, topic, schema, key(n), MessageField.KEY), avro(registry, topic, record(id="long", v="long"), {"id": n, "v": n})) for n in (1, 2)])
    topic.send((avro(registry, topic, schema, key(1), MessageField.KEY), None))
    parts = avro(registry, topic, schema, key(3), MessageField.KEY, headers=headers), avro(registry, topic, record(id="long", v="long"), {"id": 3, "v": 3}, headers=headers)
    assert len(headers) == 2
    topic.send(parts, headers=headers)
    source = capture(stele, topic, table, connection(kafka, registry))
    assert values(source) == [2, 3] and source.dead_letters() == []


def test_bad_avro_becomes_dead_letters(stele, kafka, registry):
    topic = kafka.create_topic()
    good = avro(registry, topic, record(v="long"), {"v": 1})

    def framed(schema, body):
        return b"\0" + registry.add("hostile", {"schema": json.dumps(schema)}).to_bytes(4, "big") + body

    bad = {
        good[:-1]: "does not match",
        good + b"\0": "does not match",
        b"\0\0\0\xff\xff\2": "no schema 65535",
        framed(record(next=["null", "R"]), b"\2" * 100_000): "too deeply",
        framed(record(v="string"), b"\xfe\xff\xff\xff\xff\x7f"): "does not match",
        framed(record(v={"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["x" * 10_000]}}), b"\x80\x80\x02" + b"\0" * 16_385): "64 MiB",
    }
    topic.send(*[(None, value) for value in [good, *bad, {"v": 2}]])
    source = capture(stele, topic, BY_OFFSET, connection(kafka, registry))
    assert values(source) == [1, 2]
    letters = sorted(source.dead_letters(), key=lambda letter: letter["payload"]["_offset"])
    assert [reason in letter["reason"] for letter, reason in zip(letters, bad.values(), strict=True)] == [True] * len(bad), letters


def test_a_registry_outage_stalls_the_source_and_loses_nothing(stele, kafka, registry):
    topic = kafka.create_topic()
    source = capture(stele, topic, BY_OFFSET, connection(kafka, registry))
    outages = [((0, None), "schema registry"), (refusal(50001), "500"), (refusal(40301), "403"), (refusal(404), "404"), ((200, "<html>"), "check the url")]
    for number, (outage, error) in enumerate([*outages, (refusal(40403), "restore its schemas")]):
        source.catch_up()
        message = avro(registry, topic, record(f"R{number}", v="long"), {"v": number})
        registry.outage = outage
        topic.send((None, message))
        source.wait_for_state("failing", error)
        end = time.monotonic() + 2
        while time.monotonic() < end:
            assert source.status()["state"] == "failing"
        registry.outage = None
        assert values(source) == list(range(number + 1))
    assert source.dead_letters() == [] and source.status()["snapshots"] == 1


def test_a_registry_that_is_restored_between_two_requests_loses_no_message(stele, kafka, registry, monkeypatch):
    topic = kafka.create_topic()
    registry.add("other", {"schema": json.dumps(record("Other", v="long"))})
    message = avro(registry, topic, record(v="long"), {"v": 1})
    source = capture(stele, topic, BY_OFFSET, connection(kafka, registry))
    source.catch_up()
    route, misses = registry._route, [refusal(40403)] * 4
    monkeypatch.setattr(registry, "_route", lambda path, body: misses.pop() if misses and path[-2:] == ["ids", "2"] else route(path, body))
    topic.send((None, message))
    assert (values(source), source.dead_letters(), misses) == ([1], [], [])


def test_a_schema_that_cannot_be_used_stops_its_table(stele, kafka, registry):
    topic = kafka.create_topic()
    topic.send((None, b"\0" + registry.add("broken", {"schema": json.dumps(record(v="Missing"))}).to_bytes(4, "big")), (None, {"v": 1}))
    source = capture(stele, topic, BY_OFFSET, connection(kafka, registry))
    source.wait_until("the error", lambda status: '"Missing" is not defined' in (status["error"] or ""))
    capture(stele, topic, BY_OFFSET | {"options": {"start": 1}}, connection(kafka, registry))
    wait_for("the row", lambda: stele.rest.sql(f"select v from {topic.name}.t") == [[1]], 60)


def test_the_registry_takes_tls_a_login_a_token_and_several_hosts(stele, kafka):
    topic = kafka.create_topic()
    with SchemaRegistry(kafka.folder) as registry, SchemaRegistry(kafka.folder) as down:
        down.outage = refusal(50001)
        registry.require_login("reader", "open sesame")
        tls, password = mutual_tls(stele, kafka.folder), secret(stele, "registry", "open sesame")
        valid = {"url": f"https://reader@{down.address},{registry.address}", "password": password, "tls": tls}

        def read(number, settings):
            schema = registry.add("numbers", {"schema": json.dumps(record(f"R{number}", v="long"))})
            source = capture(stele, topic, BY_OFFSET, {"url": kafka.url, "schema_registry": settings})
            topic.send((None, b"\0" + schema.to_bytes(4, "big") + bytes([2 * number])))
            return source

        read(0, valid | {"tls": {}}).wait_for_state("failing", "certificate")
        read(1, valid | {"password": secret(stele, "wrong", "not the password")}).wait_for_state("failing", "401")
        assert values(read(2, valid)) == [0, 1, 2]
        registry.authorization = "Bearer open sesame"
        assert values(read(3, valid | {"url": registry.url})) == [0, 1, 2, 3]
    assert "open sesame" not in stele.process.output()


PROTOS = {
    "place.proto": 'syntax = "proto3"; package geo; message Place { string city = 1; }',
    "old.proto": 'syntax = "proto3"; package old; message Order { int64 id = 1; string note = 2; }',
    "new.proto": """syntax = "proto3"; package new;
        import "place.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
        import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";
        message First { bool unused = 1; }
        message Outer {
          message Other { bool unused = 1; }
          message Order {
            enum State { NEW = 0; PAID = 1; }
            int64 id = 1; string note = 2; geo.Place place = 3; google.protobuf.Timestamp at = 4; State state = 5; uint64 big = 6;
            bytes raw = 7; repeated sint32 items = 8; map<int32, string> names = 9; google.protobuf.DoubleValue score = 10;
            optional int32 unset = 11; google.protobuf.Duration wait = 12; google.protobuf.Struct doc = 13;
            oneof choice { string text = 14; float single = 15; }
          }
        }""",
}


@pytest.fixture(scope="module")
def protos(tmp_path_factory):
    folder = tmp_path_factory.mktemp("protos")
    for name, text in PROTOS.items():
        (folder / name).write_text(text)
    built_in = Path(grpc_tools.protoc.__file__).parent / "_proto"
    assert grpc_tools.protoc.main(["protoc", f"-I{folder}", f"-I{built_in}", f"--python_out={folder}", *PROTOS]) == 0
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        return importlib.import_module("old_pb2").Order, importlib.import_module("new_pb2").Outer.Order


@pytest.mark.parametrize("serves_text", [True, False])
def test_protobuf_with_nested_and_imported_types_and_versions(stele, kafka, registry, protos, serves_text):
    topic, (old, new) = kafka.create_topic(), protos
    if serves_text:
        registry.normalize = lambda schema: PROTOS[FileDescriptorProto.FromString(base64.b64decode(schema)).name]
    full = new(id=2, place={"city": "Oslo"}, at=AT, state=1, big=2**64 - 1, raw=b"\0\xff", items=[-1], names={7: "a"}, single=0.1)
    full.score.value, full.wait.seconds, full.doc["a"] = 0.0, 90, [None, "b"]
    context = SerializationContext(topic.name, MessageField.VALUE)
    sent = [ProtobufSerializer(type(message), registry.client(), BY_TOPIC)(message, context) for message in [old(id=1, note="a"), full, new(id=3), old(id=4)]]
    topic.send(*[(None, value) for value in [*sent, sent[1][:-1]]])
    source, _ = discover(stele, topic, f"--schema-registry={registry.url}")
    columns = "id, note, place_city, at, state, cast(big as varchar) as big, raw, items, names, score, unset, wait, doc, text, single"
    assert [list(row.values()) for row in source.rows(topic.name, columns)] == [
        [1, "a", *[None] * 13],
        [2, "", "Oslo", "1969-12-31T23:59:59.999999Z", "PAID", str(2**64 - 1), "AP8=", [-1], {"7": "a"}, 0.0, None, "PT1M30S", {"a": [None, "b"]}, None, 0.1],
        [3, "", None, None, "NEW", "0", "", [], {}, *[None] * 6],
        [4, "", *[None] * 13],
    ]
    assert len(source.dead_letters()) == 1


def test_protobuf_may_import_the_types_that_a_registry_has_built_in(stele, kafka, registry):
    text = """syntax = "proto3"; import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
        message Sale {
          confluent.type.Decimal price = 1 [(confluent.field_meta) = {params: [{key: "scale", value: "2"}]}];
          google.type.Date day = 2;
        }"""
    topic, schema = kafka.create_topic(), registry.add("sales", {"schema": text, "schemaType": "PROTOBUF"})
    topic.send((None, b"\0" + schema.to_bytes(4, "big") + bytes.fromhex("00 0a05 0a0185 1802 1207 08ea0f 1001 181f")))
    source = capture(stele, topic, BY_OFFSET | {"columns": {"price": "decimal(5, 2)", "day": "date"}}, connection(kafka, registry))
    assert source.rows("t", "cast(price as varchar) as price, day") == [{"price": "-1.23", "day": "2026-01-31"}]


ENTRY = "repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }"


@pytest.mark.parametrize("tags, index", [("map<string, string> tags = 1;", 1), (ENTRY, 2)])
def test_the_entry_type_of_a_map_counts_only_if_the_schema_spells_it_out(stele, kafka, registry, tags, index):
    text = f'syntax = "proto3"; message Outer {{ {tags} message A {{ int64 a = 1; }} message B {{ int64 v = 1; }} }}'
    topic, schema = kafka.create_topic(), registry.add("maps", {"schema": text, "schemaType": "PROTOBUF"})
    topic.send((None, b"\0" + schema.to_bytes(4, "big") + bytes([4, 0, 2 * index, 8, 7])))
    assert values(capture(stele, topic, BY_OFFSET, connection(kafka, registry))) == [7]


def test_headers_become_columns_only_if_the_file_names_them(stele, kafka):
    topic = kafka.create_topic()
    topic.send(("1", {"v": 1}), headers=[("try", "1"), ("try", "2"), ("trace.id", b"\xff"), ("auth", "PRIVATE"), ("none", None)])
    topic.send(("2", {"v": 2}))
    assert "_headers" not in capture(stele, topic).rows("t")[0]
    named = BY_KEY["columns"] | {"try": {"type": "int64", "from": "_headers.try"}, "trace": {"type": "bytes", "from": "_headers.trace.id"}}
    expected = [{"try": 2, "trace": "/w=="}, {"try": None, "trace": None}]
    source = capture(stele, topic, BY_KEY | {"columns": named})
    assert source.rows("t", '"try", trace', "id") == expected and "_headers" not in source.rows("t")[0]
    source = capture(stele, topic, BY_KEY | {"columns": named | {"_headers": "json"}, "exclude": ["_headers.auth"]})
    assert source.rows("t", '"try", trace', "id") == expected
    assert [sorted(row["_headers"]) for row in source.rows("t", "_headers", "id")] == [["none", "trace.id", "try"], []]


def test_older_messages_follow_a_later_alias(stele, kafka, registry):
    topic, renamed = kafka.create_topic(), record(mail="string", pan="string")
    for field, alias in zip(renamed["fields"], ["email", "card"], strict=True):
        field["aliases"] = [alias]
    row = {"email": "a", "mail": "b", "card": "PRIVATE", "pan": "PRIVATE"}
    # The last version has no aliases.
    versions = [record(email="string", card="string"), renamed, record(mail="string", pan="string")]
    topic.send(*[(None, avro(registry, topic, schema, row)) for schema in versions])
    source = capture(stele, topic, BY_OFFSET | {"columns": {"mail": "string"}, "exclude": ["pan"]}, connection(kafka, registry))
    assert source.rows("t", "mail, _rest") == [{"mail": mail, "_rest": {}} for mail in "abb"]
    text = stele.cli("source", "discover", kafka.url, f"--tables={topic.name}", f"--schema-registry={registry.url}", "--out=-")
    assert "pan: string" in text and "card" not in text, text


@pytest.mark.parametrize("kind", ["AVRO", "PROTOBUF"])
def test_a_private_field_that_is_renamed_without_an_alias_stops_its_table(stele, kafka, registry, kind):
    topic, ids = kafka.create_topic(), []
    for name in "card", "pan":
        schema = json.dumps(record(**{name: "string"})) if kind == "AVRO" else f'syntax = "proto3"; message R {{ string {name} = 1; }}'
        ids.append(registry.add(f"{topic.name}-value", {"schema": schema, "schemaType": kind}))
    # Only the registry still has the old name.
    topic.send((None, b"\0" + ids[1].to_bytes(4, "big") + (b"\x0e" if kind == "AVRO" else b"\0\x0a\7") + b"PRIVATE"))
    source = capture(stele, topic, BY_OFFSET | {"exclude": ["card"]}, connection(kafka, registry))
    source.wait_for_state("paused", "'pan' may be the private field 'card'")
    source = capture(stele, topic, BY_OFFSET | {"exclude": ["card", "pan"]}, connection(kafka, registry))
    source.wait_for_state("streaming")
    assert source.rows("t", "_rest") == [{"_rest": {}}]


def test_a_private_field_that_is_renamed_in_an_array_stops_its_table(stele, kafka, registry):
    topic = kafka.create_topic()
    for name in "card", "pan":
        schema = record(items=["null", {"type": "array", "items": record("Item", **{name: "string"})}])
        topic.send((None, avro(registry, topic, schema, {"items": [{name: "PRIVATE"}]})))
    source = capture(stele, topic, BY_OFFSET | {"exclude": ["items.card"]}, connection(kafka, registry))
    source.wait_for_state("paused", "'pan' may be the private field 'items.card'")


@pytest.mark.parametrize("kind", ["AVRO", "PROTOBUF"])
def test_strings_and_bytes_are_promoted_to_each_other(stele, kafka, registry, kind):
    topic = kafka.create_topic()
    for s, b, text in [("string", "bytes", b"abcd"), ("bytes", "string", b"abcd"), ("bytes", "string", b"abc\xff")]:
        if kind == "AVRO":
            schema, body = json.dumps(record(s=s, b=b)), b"\x08" + text + b"\x08abcd"
        else:
            schema, body = f'syntax = "proto3"; message R {{ {s} s = 1; {b} b = 2; }}', b"\0\x0a\4" + text + b"\x12\4abcd"
        topic.send((None, b"\0" + registry.add("promoted", {"schema": schema, "schemaType": kind}).to_bytes(4, "big") + body))
    source = capture(stele, topic, BY_OFFSET | {"columns": {"s": "string", "b": "bytes"}}, connection(kafka, registry))
    assert source.rows("t", "s, b") == [{"s": "abcd", "b": "YWJjZA=="}] * 2
    assert ["not UTF-8" in letter["reason"] for letter in source.dead_letters()] == [True]


def test_the_order_of_a_keys_fields_does_not_change_the_key(stele, kafka, registry):
    topic = kafka.create_topic(1, COMPACTED)
    for number, schema in enumerate([record("K", b="int", a="int"), record("K", a="int", b="int")]):
        topic.send((avro(registry, topic, schema, {"a": 1, "b": 2}, MessageField.KEY), avro(registry, topic, record(v="long"), {"v": number})))
    source = capture(stele, topic, {"key": [{"_key": "string"}], "columns": {"v": "int64"}}, connection(kafka, registry))
    assert source.rows("t", "_key, v") == [{"_key": '{"a":1,"b":2}', "v": 1}]


def test_reasons_name_a_missing_registry_and_no_epoch_unit(stele, kafka, registry):
    table, topics = BY_OFFSET | {"columns": {"at": "timestamp"}}, [kafka.create_topic(), kafka.create_topic()]
    for topic in topics:
        topic.send((None, avro(registry, topic, record(at=logical("timestamp-millis", "long")), {"at": 2**63 - 1})))
    without, complete = capture(stele, topics[0], table), capture(stele, topics[1], table, connection(kafka, registry))
    assert "schema_registry" in str(without.catch_up()["warnings"]) and not complete.catch_up()["warnings"]
    assert ["schema_registry" in letter["reason"] for letter in without.dead_letters()] == [True]
    assert [letter["reason"] for letter in complete.dead_letters()] == ["the value of 'at' does not fit the type timestamp"]


def test_common_types_need_no_reference_and_an_encryption_rule_stops_the_table(stele, kafka, registry):
    topic = kafka.create_topic()
    files = ["datetime", "dayofweek", "interval", "month", "postal_address", "phone_number", "color", "expr", "fraction", "quaternion"]
    imports = "".join(f"import 'google/type/{name}.proto';" for name in [*files, "calendar_period"])
    number = registry.add("common", {"schemaType": "PROTOBUF", "schema": f"syntax = 'proto3'; {imports} message M {{ int64 v = 1; }}"})
    topic.send((None, b"\0" + number.to_bytes(4, "big") + b"\0\x08\x07"))
    source = capture(stele, topic, BY_OFFSET, connection(kafka, registry))
    assert values(source) == [7]
    message = avro(registry, topic, record(v="long"), {"v": 1})
    registry.schemas[-1]["ruleSet"] = {"domainRules": [{"kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"}]}
    topic.send((None, message))
    source.wait_until("the error", lambda status: "ENCRYPT" in (status["error"] or ""))
