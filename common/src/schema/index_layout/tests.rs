use super::*;
use crate::key::check_key;
use crate::value::to_array;
use serde_json::json;

fn spec(indexes: serde_json::Value) -> serde_json::Result<TableSpec> {
    let columns = json!({"text": "string", "price": "decimal(9,2)", "doc": "json"});
    serde_json::from_value(json!({"name": "raw.a", "key": [{"id": "string desc"}], "columns": columns, "indexes": indexes}))
}

fn tables(columns: &[&str]) -> (Table, Table) {
    let base = Table::create(TableId(1), TableKind::Raw, spec(json!([])).unwrap()).unwrap();
    let columns: Vec<_> = columns.iter().map(ToString::to_string).collect();
    let index = IndexOf::new(&base, &columns, 0).create(TableId(2), &base).unwrap();
    (base, index)
}

fn text(text: &str) -> Value {
    Value::String(text.into())
}

fn entry(base: &Table, index: &Table, id: &str, value: Option<&str>) -> Vec<u8> {
    let column = |name, value| (name, to_array(ValueType::String, &[value]).unwrap());
    let batch = RecordBatch::try_from_iter([column("id", Some(text(id))), column("text", value.map(text))]).unwrap();
    let mut found = Vec::new();
    IndexLayout::of(index).unwrap().for_each_entry(base, &batch, |_, key| found = key.to_vec()).unwrap();
    found
}

#[test]
fn an_entry_has_stable_bytes() {
    let (base, index) = tables(&["text"]);
    assert_eq!(entry(&base, &index, "k", Some("v")), b"\x01\x01v\x00\x01\x94\xff\xfe\x00\x01");
    assert_eq!(entry(&base, &index, "k", None), b"\x01\x02\x94\xff\xfe\x00\x01");
}

#[test]
fn long_values_and_keys_fit_and_lead_to_their_rows() {
    let (base, index) = tables(&["text", "id"]);
    let (layout, value) = (IndexLayout::of(&index).unwrap(), "\0é".repeat(5_000));
    let ids = ["k".to_owned(), "x".repeat(4_000) + "a", "x".repeat(4_000) + "b"];
    let entries = ids.each_ref().map(|id| entry(&base, &index, id, Some(&value)));
    assert_ne!(entries[1], entries[2]);
    for (id, entry) in ids.iter().zip(&entries) {
        check_key(entry).unwrap();
        assert!(layout.prefix(&[Some(text(&value)), Some(text(id))]).unwrap().contains(entry));
        let Some(Some(Value::Bytes(key))) = index.key_schema().decode(entry).unwrap().pop() else { panic!("no base key") };
        assert!(IndexLayout::base_range(&key).contains(&base.key_schema().encode(&[Some(text(id))]).unwrap()));
    }
}

#[test]
fn a_range_includes_its_bounds_and_no_null() {
    let (base, index) = tables(&["text"]);
    let found = |low: Option<&str>, high: Option<&str>| {
        let range = IndexLayout::of(&index).unwrap().range(&[], low.map(text).as_ref(), high.map(text).as_ref()).unwrap();
        [Some(""), Some("a"), Some("ab"), Some("b"), None].map(|value| u8::from(range.contains(&entry(&base, &index, "k", value))))
    };
    assert_eq!(found(Some("a"), Some("ab")), [0, 1, 1, 0, 0]);
    assert_eq!(found(None, Some("a")), [1, 1, 0, 0, 0]);
    assert_eq!(found(Some("ab"), None), [0, 0, 1, 1, 0]);
}

#[test]
fn a_decimal_column_can_gain_precision() {
    let (_, index) = tables(&["price"]);
    let large = Value::Decimal { units: 10_i128.pow(30), precision: 38, scale: 2 };
    IndexLayout::of(&index).unwrap().prefix(&[Some(large)]).unwrap();
}

#[test]
fn declarations_have_three_forms_and_clear_errors() {
    let declared = spec(json!(["text", ["price", "id"], {"name": "mine", "columns": ["id", "text"]}])).unwrap();
    declared.check().unwrap();
    assert_eq!(declared.indexes.iter().map(|index| index.name.as_str()).collect::<Vec<_>>(), ["by_text", "by_price_id", "mine"]);
    assert_eq!(serde_json::from_value::<TableSpec>(json!(declared)).unwrap(), declared);
    assert!(spec(json!([{"columns": ["text"], "unique": true}])).unwrap_err().to_string().contains("cannot be unique"));
    for (indexes, says) in [
        (json!(["nothing"]), "neither a key part nor a declared column"),
        (json!(["doc"]), "type json"),
        (json!([[]]), "0 columns"),
        (json!([["text", "text"]]), "twice"),
        (json!(["text", {"name": "again", "columns": ["text"]}]), "same columns"),
        (json!(["text", {"name": "by_text", "columns": ["price"]}]), "two indexes are named"),
        (json!([{"name": "A b", "columns": ["text"]}]), "not an index name"),
        (json!([{"name": "auto_by_text", "columns": ["text"]}]), "reserved for automatic indexes"),
    ] {
        let error = spec(indexes).unwrap().check().unwrap_err();
        assert!(error.message.contains(says) && error.subject.as_deref() == Some("indexes"), "{error}");
    }
}
