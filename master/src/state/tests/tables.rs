use super::*;
use crate::state::outdated_system_tables;
use common::schema::Table;
use protocol::catalog::system_tables;
use serde_json::json;

fn create(c: &mut Cluster, spec: serde_json::Value) -> Result<Reply> {
    c.command(Command::CreateTable { spec: serde_json::from_value(spec).unwrap() })
}

#[test]
fn the_same_spec_again_gives_the_same_table() {
    let mut c = Cluster::default();
    let first = c.command(Command::CreateTable { spec: spec("raw.a") }).unwrap();
    assert_eq!(c.command(Command::CreateTable { spec: spec("raw.a") }).unwrap(), first);
    let other = TableSpec { append_only: true, ..spec("raw.a") };
    assert_eq!(kind(c.command(Command::CreateTable { spec: other })), ErrorKind::AlreadyExists);
}

#[test]
fn a_raw_table_takes_another_spec_and_keeps_its_rows() {
    let mut c = Cluster::default();
    let first = c.raw("raw.a");
    let tablets = c.state.tablets.clone();
    c.define(vec![put("core.b", "f1", &["raw.a"])]).unwrap();
    let columns = serde_json::from_value::<TableSpec>(json!({"name": "raw.a", "columns": {"x": "int64"}})).unwrap().columns;
    let wanted = TableSpec { columns, lateness: Some("1h".into()), ..spec("raw.a") };
    let base = c.state.definitions_version;
    c.command(Command::ChangeTable { spec: wanted.clone() }).unwrap();
    let changed = c.state.table_named("raw.a").unwrap().clone();
    assert!(changed.id == first && changed.spec == wanted && changed.column("x").is_some());
    assert!(tablets.iter().all(|(id, tablet)| c.state.tablets.get(id) == Some(tablet)));
    assert!(c.state.definitions_version > base, "who has planned on the old one plans again");
    let (version, noted) = (c.state.version, c.state.changes.len());
    c.command(Command::ChangeTable { spec: wanted }).unwrap();
    assert_eq!((c.state.version, c.state.changes.len()), (version, noted), "the same again is no change");
    for (name, refusal) in [("core.b", ErrorKind::FailedPrecondition), ("raw.none", ErrorKind::NotFound)] {
        assert_eq!(kind(c.command(Command::ChangeTable { spec: spec(name) })), refusal);
    }
}

#[test]
fn names_in_the_system_dataset_are_refused_and_its_tables_stay() {
    let mut c = Cluster::default();
    assert_eq!(kind(c.command(Command::CreateTable { spec: spec("system.mine") })), ErrorKind::InvalidArgument);
    c.change(Change::CreateSystemTables);
    let version = c.state.version;
    c.change(Change::CreateSystemTables);
    assert_eq!(c.state.version, version, "nothing changed");
    assert_eq!(kind(c.command(Command::DropTable { name: "system.runs".into() })), ErrorKind::InvalidArgument);
}

#[test]
fn system_tables_get_what_a_newer_build_has_and_keep_what_they_have() {
    let mut c = Cluster::default();
    let mut older = system_tables();
    older.pop();
    let new = older[0].columns.remove(3);
    let follow = |c: &mut Cluster, specs: &[TableSpec]| {
        c.change(Change::SystemTables(AsJson(specs.to_vec())));
        (c.state.version, Table::clone(c.state.table_named("system.runs").unwrap()))
    };
    let (first, before) = follow(&mut c, &older);
    let lacking = outdated_system_tables(&c.state, &Default::default());
    assert_eq!(lacking.iter().map(|s| s.name.as_str()).collect::<Vec<_>>(), ["system.runs", "system.changes"]);
    let (second, after) = follow(&mut c, &lacking);
    assert!(second > first && outdated_system_tables(&c.state, &Default::default()).is_empty());
    let (added, kept) = after.columns.split_last().unwrap();
    assert_eq!((after.id, kept), (before.id, before.columns.as_slice()), "files hold the ids of columns");
    assert!(added.name == new.name && kept.iter().all(|c| c.id < added.id));
    for specs in [&lacking, &older] {
        assert_eq!(follow(&mut c, specs), (second, after.clone()), "it comes twice, or from a leader of an older build");
    }
}

#[test]
fn ids_are_never_reused() {
    let mut c = Cluster::default();
    let first = c.raw("raw.a");
    let tablets: Vec<_> = c.state.tablets.keys().copied().collect();
    c.command(Command::DropTable { name: "raw.a".into() }).unwrap();
    assert_eq!(kind(c.command(Command::DropTable { name: "raw.a".into() })), ErrorKind::NotFound);
    assert!(c.raw("raw.a") > first);
    assert!(c.state.tablets.keys().all(|id| !tablets.contains(id)));
}

#[test]
fn a_new_table_is_cut_at_its_split_points() {
    let mut c = Cluster::default();
    let splits = json!([["m"], ["f"], ["m", "2026-01-01"]]);
    create(&mut c, json!({"name": "raw.a", "key": [{"user": "string"}, {"at": "timestamp desc"}], "split_at": splits})).unwrap();
    assert_eq!(c.state.tablets.len(), 4);
    let table = c.state.table_named("raw.a").unwrap();
    let start = table.key_schema().encode_prefix(&[Some(common::value::Value::String("f".into()))]).unwrap();
    assert!(c.state.tablets.values().any(|t| t.range.start == start));
    create(&mut c, json!({"name": "raw.bytes", "key": [{"k": "bytes"}], "split_at": [["AP8="]]})).unwrap();
    create(&mut c, json!({"name": "raw.plain", "split_at": [["m"]]})).unwrap();
}

#[test]
fn bad_split_points_are_refused() {
    let mut c = Cluster::default();
    let key = json!([{"user": "string"}, {"at": "timestamp"}]);
    for bad in [json!([[1]]), json!([["a", "noon"]]), json!([[]]), json!([["a"], ["a"]]), json!([["a", "2026-01-01", 3]]), json!([[null]])]
    {
        let e = create(&mut c, json!({"name": "raw.a", "key": key, "split_at": bad})).unwrap_err();
        assert_eq!(e.kind, ErrorKind::InvalidArgument, "{bad}: {e}");
        assert!(e.message.contains("raw.a") && e.message.contains("split_at"), "{e}");
    }
}

#[test]
fn a_watermark_never_goes_back() {
    let mut c = Cluster::default();
    let id = c.raw("raw.a");
    for at in [5, 9, 7] {
        c.command(Command::SetWatermark { name: "raw.a".into(), at: Micros(at) }).unwrap();
    }
    assert_eq!(c.state.watermarks[&id], Micros(9));
    assert_eq!(kind(c.command(Command::SetWatermark { name: "raw.b".into(), at: Micros(1) })), ErrorKind::NotFound);
}
