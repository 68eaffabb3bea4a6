use super::mutations;
use crate::format::avro::Input;
use crate::format::protobuf::{columns, compile, decode, message_type};
use common::value::ValueType;
use common::value::text::is_json;
use prost_reflect::MessageDescriptor;

fn message(fields: &str) -> MessageDescriptor {
    let files = ["google/protobuf/timestamp", "google/protobuf/wrappers", "google/type/date", "confluent/type/decimal"];
    let imports = files.map(|file| format!("import '{file}.proto';")).concat();
    let schema = compile(&format!("syntax = 'proto3'; {imports} message M {{ {fields} }} enum E {{ A = 0; B = 1; }}"), &[]);
    message_type(&schema.unwrap(), &mut Input(&[0])).unwrap()
}

const EXAMPLES: [(&str, &[u8], &str); 11] = [
    ("int32 a = 1;", b"\x08\x96\x01", r#"{"a":150}"#),
    ("int32 a = 1; optional int32 b = 2; M c = 3;", b"", r#"{"a":0}"#),
    ("sint32 snake_case = 1;", b"\x08\x03\x10\x01", r#"{"snake_case":-2}"#),
    ("fixed64 a = 1;", b"\x09\xff\xff\xff\xff\xff\xff\xff\xff", r#"{"a":18446744073709551615}"#),
    ("float a = 1;", b"\x0d\xcd\xcc\xcc\x3d", r#"{"a":0.1}"#),
    ("repeated E a = 1;", b"\x0a\x02\x01\x07", r#"{"a":["B",7]}"#),
    ("map<string, bool> a = 1;", b"\x0a\x05\x0a\x01z\x10\x01\x0a\x03\x0a\x01y", r#"{"a":{"y":false,"z":true}}"#),
    ("google.protobuf.Timestamp a = 1;", b"\x0a\x04\x08\x3c\x10\x01", r#"{"a":"1970-01-01T00:01:00.000000001Z"}"#),
    ("google.protobuf.StringValue a = 1;", b"\x0a\x00", r#"{"a":""}"#),
    ("google.type.Date a = 1;", b"\x0a\x07\x08\xe8\x0f\x10\x02\x18\x1d", r#"{"a":"2024-02-29"}"#),
    ("confluent.type.Decimal a = 1;", b"\x0a\x06\x0a\x02\x30\x39\x18\x02", r#"{"a":123.45}"#),
];

#[test]
fn fields_become_exact_json_and_damaged_ones_json_or_an_error() {
    for (fields, bytes, expected) in EXAMPLES {
        let message = message(fields);
        assert_eq!(decode(&message, bytes).as_deref(), Ok(expected), "{fields}");
        for json in mutations(bytes).filter_map(|damaged| decode(&message, &damaged).ok()) {
            assert!(is_json(&json), "{fields}: {json}");
        }
    }
}

#[test]
fn message_indexes_skip_the_entries_of_maps() {
    let schema = compile("syntax = 'proto3'; message A {} message B { map<string, string> m = 1; message C {} }", &[]).unwrap();
    let name = |indexes: &[u8]| message_type(&schema, &mut Input(indexes)).map_or(String::new(), |found| found.full_name().to_owned());
    assert_eq!([name(&[0]), name(&[2, 2]), name(&[4, 2, 0]), name(&[2, 4]), name(&[4, 2])], ["A", "B", "B.C", "", ""]);
}

#[test]
fn imports_come_only_from_references_and_depth_is_bounded() {
    let text = "syntax = 'proto3'; import 'other.proto'; message M { Other o = 1; }";
    assert!(compile(text, &[]).is_err_and(|why| why.contains("other.proto")));
    assert!(compile(text, &[("other.proto".into(), "syntax = 'proto3'; message Other {}".into())]).is_ok());
    assert!(compile(&"message M {".repeat(100_000), &[]).is_err_and(|why| why.contains("64 levels")));
}

#[test]
fn proposed_columns_hold_every_value() {
    let found = columns(&message("uint64 a = 1; repeated int32 b = 2; google.protobuf.Timestamp c = 3;"), None);
    let types = Vec::from_iter(found.into_iter().map(|(_, ty)| ty));
    assert_eq!(types, [ValueType::Decimal { precision: 20, scale: 0 }, ValueType::Json, ValueType::Timestamp]);
}

#[test]
fn built_in_imports_need_no_reference() {
    let imports = crate::format::protobuf_imports::BUILT_IN.map(|(path, ..)| format!("import '{path}';")).concat();
    let text = format!("syntax = 'proto3'; {imports} message M {{ google.type.DayOfWeek a = 1; google.type.DateTime b = 2; }}");
    let descriptor = message_type(&compile(&text, &[]).unwrap(), &mut Input(&[0])).unwrap();
    assert_eq!(decode(&descriptor, b"\x08\x01").unwrap(), r#"{"a":"MONDAY"}"#);
}
