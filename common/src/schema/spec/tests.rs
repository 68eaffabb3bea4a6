use super::*;

fn spec(text: &str) -> Result<TableSpec> {
    let spec: TableSpec = serde_json::from_str(text).unwrap();
    spec.check().map(|()| spec)
}

#[test]
fn a_path_leads_to_a_part_or_column() {
    let s = spec(r#"{"name": "a.b", "key": [{"actor_id": "int64"}], "from": {"actor_id": "actor.id"}}"#).unwrap();
    assert_eq!(s.input_path("actor_id").unwrap().collect::<Vec<_>>(), ["actor", "id"]);
    assert!(s.input_path("actor").is_none());
    let unknown = spec(r#"{"name": "a.b", "from": {"actor_id": "actor.id"}}"#).unwrap_err();
    assert!(unknown.message.contains("'actor_id'"), "{unknown}");
    let empty = spec(r#"{"name": "a.b", "columns": {"x": "json"}, "from": {"x": "actor."}}"#).unwrap_err();
    assert!(empty.message.contains("'actor.'"), "{empty}");
}
