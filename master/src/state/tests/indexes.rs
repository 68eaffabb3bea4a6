//! Indexes follow specs and uses, and block no command.

use super::super::{StoreInventory, Versions, catalog, restore, upstream_state};
use super::*;
use common::schema::IndexSpec;
use common::version::VersionMap;
use protocol::catalog::RecordWrite;
use protocol::catalog::indexes::{IndexUse, RECORDS, uses_key};
use protocol::rpc::master::{InputProgress, TableAdminCommand, UndoCommand};

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

fn indexed(name: &str, lists: &[&str]) -> TableSpec {
    TableSpec { indexes: lists.iter().map(|columns| IndexSpec::on(words(columns))).collect(), ..spec(name) }
}

impl Cluster {
    fn indexes(&self) -> Vec<TableId> {
        catalog(&self.state).tables.indexes().map(|index| index.id).collect()
    }

    fn indexed_columns(&self) -> Vec<String> {
        catalog(&self.state).tables.indexes().map(|index| index.index.as_ref().unwrap().columns.join(" ")).collect()
    }

    fn uses(&mut self, reader: &str, input: &str, columns: &str) {
        let uses = [IndexUse { table: self.id(input), columns: words(columns) }];
        self.command(Command::write_records(vec![RecordWrite::put(uses_key(self.id(reader)), &uses).unwrap()])).unwrap();
    }

    fn build(&mut self, index: TableId) {
        let (fingerprint, runner) = (String::new(), "r".to_owned());
        let command =
            Command::Claim { table: index, fingerprint, windows: RangeSet::all(), whole: true, runner, short_ttl: false, cut: None };
        let Reply::Claimed { claim, .. } = self.command(command).unwrap() else { panic!("no claim") };
        let input = self.state.derived[&index].inputs[0].input;
        let inputs = vec![InputProgress {
            input,
            cursor: VersionMap::whole(Seq(7)),
            newly_dirty: RangeSet::empty(),
            late_rows: 0,
            missed: RangeSet::empty(),
        }];
        self.publish(Publish { inputs, ..publish(claim, &[(0, 1)]) }).unwrap();
    }

    fn rebuild(&mut self, index: TableId, keep_serving: bool) {
        self.command(Command::TableAdmin { action: TableAdminCommand::RebuildIndexes { indexes: vec![index], keep_serving } }).unwrap();
    }
}

/// `raw.a` with one built index.
fn declared() -> (Cluster, TableId) {
    let mut c = Cluster::default();
    c.command(Command::write_records(vec![RecordWrite::put(crate::state::log_rules::UNDO, &true).unwrap()])).unwrap();
    c.command(Command::CreateTable { spec: indexed("raw.a", &["at"]) }).unwrap();
    let index = c.indexes()[0];
    assert_eq!(catalog(&c.state).indexes_of(c.id("raw.a")).count(), 0);
    c.build(index);
    (c, index)
}

#[test]
fn an_index_is_in_no_listing_no_run_log_and_no_backup() {
    let (mut c, index) = declared();
    let (shown, name) = (catalog(&c.state), c.state.tables[&index].name.clone());
    let ready = shown.indexes_of(c.id("raw.a")).next().unwrap();
    assert_eq!((ready.name.as_str(), ready.version, ready.cursor), ("by_at", Seq(1), VersionMap::whole(Seq(7))));
    assert!(shown.table(&name).is_none() && shown.table_by_id(index).is_none() && shown.run_records.is_empty());
    assert_eq!((shown.tables.iter().count(), shown.tables.by_name().count(), shown.live_tablets().count()), (1, 1, 1));
    assert!(!Versions::of(&c.state, |_, _| Some(Seq(9))).unwrap().0.contains_key(&index));
    assert_eq!(kind(c.command(Command::ProtectTable { name, protected: true })), ErrorKind::NotFound);
}

#[test]
fn a_dropped_table_has_no_indexes_until_it_comes_back() {
    let (mut c, index) = declared();
    let table = c.id("raw.a");
    c.command(Command::DropTable { name: "raw.a".into() }).unwrap();
    assert_eq!(c.indexes(), []);
    c.command(UndoCommand::Undrop { table, name: "raw.b".into() }.command()).unwrap();
    assert!(c.indexed_columns() == ["at"] && c.indexes() != [index]);
}

#[test]
fn an_index_is_replaced_exactly_when_its_entries_may_be_wrong() {
    let (mut c, index) = declared();
    let wider =
        TableSpec { columns: serde_json::from_str(r#"[{"name": "n", "type": "int64"}]"#).unwrap(), ..indexed("raw.a", &["at", "n"]) };
    c.command(Command::ChangeTable { spec: wider.clone() }).unwrap();
    assert!(c.indexed_columns() == ["at", "n"] && c.indexes()[0] == index);

    let families = serde_json::from_str(r#"{"data": {"gc": {"max_age_seconds": 5}}}"#).unwrap();
    c.command(Command::ChangeTable { spec: TableSpec { families, ..wider } }).unwrap();
    let expiring = c.indexes();
    assert!(expiring.len() == 2 && !expiring.contains(&index));

    restore(&mut c.state, &StoreInventory::default(), Micros(c.at));
    invariants::check(&c.state).unwrap();
    assert!(c.indexes().len() == 2 && c.indexes().iter().all(|id| !expiring.contains(id)));
}

#[test]
fn an_index_serves_until_its_successor_is_built() {
    let (mut c, old) = declared();
    c.rebuild(old, true);
    c.rebuild(old, true);
    let [serving, new] = c.indexes()[..] else { panic!("{:?}", c.indexes()) };
    assert_eq!(serving, old);
    c.build(new);
    assert_eq!(c.indexes(), [new]);
    c.rebuild(old, false);
    assert_eq!(c.indexes(), [new], "a repeated command changes nothing");
    c.rebuild(new, false);
    assert!(c.indexes().len() == 1 && c.indexes()[0] > new);
}

#[test]
fn an_automatic_index_is_shared_and_goes_with_its_last_user() {
    let mut c = chain();
    c.define(vec![put("core.d", "f1", &["core.b"])]).unwrap();
    c.uses("core.c", "core.b", "at user");
    let shared = c.indexes();
    c.uses("core.d", "core.b", "at");
    c.uses("core.b", "core.c", "at");
    assert_eq!(c.indexes(), shared, "a prefix needs no index, and neither does a table that is no input");
    assert!(upstream_state(&c.state, "core.d").tables.contains_key(&shared[0]));

    let renamed = PutDefinition { renamed_from: Some("core.b".into()), ..put("core.x", "f1", &["raw.a"]) };
    c.define(vec![renamed, put("core.c", "f2", &["core.x"]), put("core.d", "f2", &["core.x"])]).unwrap();
    assert_eq!(c.indexes(), shared);
    c.command(undefine("core.c")).unwrap();
    assert_eq!(c.indexed_columns(), ["at"]);
    c.command(undefine("core.d")).unwrap();
    assert_eq!(c.indexes(), []);

    c.command(undefine("core.x")).unwrap();
    c.at += 8 * 86_400_000_000;
    c.change(Change::ForgetRetired);
    assert_eq!(c.state.records_under(RECORDS).count(), 0);
}

#[test]
fn a_definition_gains_and_loses_indexes_in_place() {
    let mut c = chain();
    let table = c.id("core.c");
    c.define(vec![PutDefinition { spec: indexed("core.c", &["at"]), ..put("core.c", "f1", &["core.b"]) }]).unwrap();
    assert!(c.id("core.c") == table && c.state.derived[&table].forced.is_empty() && c.indexed_columns() == ["at"]);
    c.command(undefine("core.c")).unwrap();
    assert_eq!(c.indexes(), []);
}
