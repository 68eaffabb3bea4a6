use crate::format::{DeclaredTypes, Decoded, Decoder, Document, Part, Undecoded, connect, needs_registry};
use crate::registry::Registry;
use common::connection::Address;
use common::value::ValueType;
use connector_api::Connection;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

fn answer(path: &str) -> (u16, serde_json::Value) {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    let with_field =
        |name: &str| json!({"schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; message M {{ int32 {name} = 1; }}")});
    let with_rule = |kind: &str| json!({"schema": "\"int\"", "ruleSet": {"domainRules": [{"kind": kind, "mode": "WRITEREAD"}]}});
    match path.strip_prefix("/schemas/ids/") {
        Some("5") => (200, with_field(query.strip_prefix("subject=topic-").unwrap_or("default"))),
        Some("6") if query.is_empty() => (200, with_field("default")),
        Some("7") => (200, with_rule("TRANSFORM")),
        Some("8") => (200, with_rule("CONDITION")),
        Some("1") => (200, json!({"schema": r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "bytes"}]}"#})),
        Some("2") => (200, json!({"schemaType": "PROTOBUF", "schema": "syntax = 'proto3'; message M { int32 b = 1; }"})),
        Some("3") => (200, json!({"schema": "Undefined"})),
        Some("4") => (503, json!({})),
        _ => (404, json!({"error_code": 40403})),
    }
}

/// A decoder with a registry that serves as long as the runtime lives.
fn decoder(runtime: &Runtime) -> Decoder {
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (address, _) = Address::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    runtime.spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = Vec::with_capacity(4096);
            socket.read_buf(&mut request).await.unwrap();
            let (status, body) = answer(str::from_utf8(&request).unwrap().split(' ').nth(1).unwrap());
            socket.write_all(format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}").as_bytes()).await.unwrap();
        }
    });
    let registry = Connection { address, password: None, tls: None, locations: Vec::new(), schema_registry: None };
    let kafka = Connection { schema_registry: Some(Box::new(registry.clone())), ..registry };
    let _entered = runtime.enter();
    Decoder::new(Registry::of(&kafka).unwrap().map(Arc::new), "topic", BTreeSet::new(), false)
}

fn outcome(decoded: Decoded<Document<'_>>) -> String {
    match decoded {
        Ok(document) => document.text().unwrap().to_owned(),
        Err(Undecoded::Message(_)) => "dead letter".into(),
        Err(Undecoded::Schema(_)) => "stop".into(),
        Err(Undecoded::Outage(_)) => "retry".into(),
    }
}

#[test]
fn the_schema_id_is_in_front_of_a_message_or_in_its_header() {
    let runtime = Runtime::new().unwrap();
    let mut decoder = decoder(&runtime);
    assert_eq!(outcome(decoder.decode(Part::Value, b"\0\0\0\0\x01\x04hi", None)), r#"{"a":"aGk="}"#);
    assert_eq!(outcome(decoder.decode(Part::Value, b"\0\0\0\0\x02\0\x08\x07", None)), r#"{"b":7}"#);
    assert_eq!(outcome(decoder.decode(Part::Value, b"\x08\x07", Some(b"\0\0\0\0\x02\0"))), r#"{"b":7}"#);
    assert_eq!(outcome(decoder.decode(Part::Value, b"{}", None)), "{}");
    let mut types = DeclaredTypes::new([("a".to_owned(), ValueType::String)].into());
    assert_eq!(
        outcome(decoder.decode(Part::Value, b"\x04hi", Some(b"\0\0\0\0\x01")).and_then(|document| types.apply(document))),
        r#"{"a":"hi"}"#
    );
}

#[test]
fn a_message_is_skipped_only_for_its_own_fault() {
    let runtime = Runtime::new().unwrap();
    let mut decoder = decoder(&runtime);
    // An unknown id counts against the message only once the registry is known to have the topic's schemas.
    let outcomes = [9, 4, 3, 1, 9].map(|id| outcome(decoder.decode(Part::Value, &[0, 0, 0, 0, id], None)));
    assert_eq!(outcomes, ["retry", "retry", "stop", "dead letter", "dead letter"]);
}

#[test]
fn a_schema_comes_from_the_context_of_its_subject_and_must_need_no_rule() {
    let runtime = Runtime::new().unwrap();
    let mut decoder = decoder(&runtime);
    let found =
        [(Part::Key, 5), (Part::Value, 5), (Part::Value, 6)].map(|(part, id)| outcome(decoder.decode(part, &[0, 0, 0, 0, id, 0], None)));
    assert_eq!(found, [r#"{"key":0}"#, r#"{"value":0}"#, r#"{"default":0}"#]);
    assert_eq!([7, 8].map(|id| outcome(decoder.decode(Part::Value, &[0, 0, 0, 0, id, 2], None))), ["stop", "1"]);
}

#[test]
fn json_and_integer_keys_need_no_registry() {
    assert_eq!(outcome(Decoder::default().decode(Part::Value, b"\0\0\0\0\x01{}", None)), "{}");
    assert!(!needs_registry(b"\0\0\0\0\x01{}", None) && !needs_registry(&7_u64.to_be_bytes(), None));
    assert!(needs_registry(b"\0\0\0\0\x01\x02", None));
}

#[test]
fn the_schema_of_kafka_connect_explains_its_payload() {
    let fields = json!([
        {"field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
        {"field": "days", "type": "array", "items": {"type": "int32", "name": "io.debezium.time.Date"}},
    ]);
    let unwrapped = |payload| {
        let message = json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string();
        outcome(Decoder::default().unwrap_connect(Document::plain(message.as_bytes())))
    };
    assert_eq!(unwrapped(json!({"days": [1, null], "price": "MDk=", "n": 1})), r#"{"days":["1970-01-02",null],"price":123.45,"n":1}"#);
    assert_eq!(unwrapped(json!({"price": "?"})), "dead letter");
}

#[test]
fn declared_encodings_stand_in_for_a_schema() {
    let schema = connect::Schema::of_encodings([("at", "MicroTimestamp"), ("n", "VariableScaleDecimal")].into_iter()).unwrap();
    let decoded = schema.decode(r#"{"at": 9223372036825200000, "n": {"scale": 3, "value": "/w=="}}"#);
    assert_eq!(decoded.as_deref(), Ok(r#"{"at":"infinity","n":-0.001}"#));
    assert_eq!(connect::Schema::of_encodings([("n", "Decimal(x)")].into_iter()).err(), Some("n"));
}
