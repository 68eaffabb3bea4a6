//! Schema evolution and row mapping, without a database or a cluster.

use super::buffer::Edit;
use super::evolution::{Evolution, KnownColumns, Schemas, changes_private, check_renames};
use super::mapper::Mapper;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::value::ValueType;
use connector_api::{Change, Datum, Layout, Row, SourceColumn};
use protocol::connectors::source::{ColumnRule, NewColumns, TableRules};
use ring::hmac;
use serde_json::json;
use std::sync::Arc;

/// A source table `(id, age, name, ssn)` whose file excludes `ssn`.
struct Source {
    table: Arc<Table>,
    rules: TableRules,
    layout: Layout,
    new_columns: NewColumns,
    hash_key: hmac::Key,
    known: KnownColumns,
}

impl Source {
    fn new() -> Self {
        let spec = json!({"name": "a.users", "key": [{"id": "int64"}], "columns": {"age": "int64", "name": "string"}});
        let declared = ["id", "age", "name"].map(|name| (name.to_owned(), ColumnRule::plain(name)));
        let columns = [("id", ValueType::Int64), ("age", ValueType::Int64), ("name", ValueType::String), ("ssn", ValueType::String)];
        let mut source = Self {
            table: Arc::new(Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap()),
            rules: TableRules { columns: declared.into(), exclude: vec!["ssn".into()], ..TableRules::default() },
            layout: Layout {
                columns: columns.map(|(name, ty)| SourceColumn::new(name, ty)).into(),
                key: vec!["id".into()],
                deferred_key: false,
            },
            new_columns: NewColumns::Add,
            hash_key: hmac::Key::new(hmac::HMAC_SHA256, b"first"),
            known: KnownColumns::new(),
        };
        source.known = source.evolve().unwrap().columns;
        source
    }

    fn after(change: impl FnOnce(&mut Self)) -> Self {
        let mut source = Self::new();
        change(&mut source);
        source
    }

    fn rule(&mut self, name: &str) -> &mut ColumnRule {
        self.rules.columns.get_mut(name).unwrap()
    }

    fn evolve(&self) -> connector_api::Result<Evolution> {
        let Self { table, rules, layout, new_columns, hash_key, known } = self;
        let evolution = Schemas { table, rules, layout, new_columns: *new_columns, hash_key: Some(hash_key) }.evolve(known)?;
        check_renames(known, &evolution.columns).map(|()| evolution)
    }

    fn mapper(&self) -> Arc<Mapper> {
        Arc::new(Mapper::new(self.table.clone(), self.rules.clone(), self.layout.clone(), Some(self.hash_key.clone())))
    }

    fn stored(&self, row: &Row) -> String {
        let mapper = self.mapper();
        String::from_utf8_lossy(mapper.cells(&mut mapper.fields(row), 0).unwrap().as_bytes()).into_owned()
    }
}

fn row(id: &str, age: &str) -> Row {
    let mut row = Row::default();
    [id, age, "Annabel", "SECRET"].into_iter().for_each(|text| row.push(Datum::Text(text)));
    row
}

#[test]
fn a_new_column_is_added_ignored_or_refused() {
    let outcome = |new_columns, backfilled| {
        let mut source = Source { new_columns, ..Source::new() };
        source.layout.columns.push(SourceColumn { backfilled, ..SourceColumn::new("new", ValueType::Bool) });
        source.evolve().ok().map(|evolution| (evolution.spec.type_of("new"), evolution.needs_copy))
    };
    assert_eq!(outcome(NewColumns::Add, false), Some((Some(ValueType::Bool), false)));
    assert_eq!(outcome(NewColumns::Add, true), Some((Some(ValueType::Bool), true)));
    assert_eq!(outcome(NewColumns::Ignore, true), Some((None, false)));
    assert_eq!(outcome(NewColumns::Pause, false), None);
}

#[test]
fn only_a_change_of_stored_values_needs_a_new_copy() {
    let needs_copy = |change: fn(&mut Source)| Source::after(change).evolve().unwrap().needs_copy;
    assert!(!needs_copy(|_| {}));
    assert!(!needs_copy(|source| source.layout.columns[3].revision = "rewritten".into()));
    assert!(!needs_copy(|source| source.layout.columns.truncate(3)));
    assert!(needs_copy(|source| source.layout.columns[1].revision = "rewritten".into()));
    assert!(needs_copy(|source| source.layout.columns[2].ty = ValueType::Uuid));
    assert!(needs_copy(|source| source.rule("name").hash = true));
}

#[test]
fn a_change_that_would_lose_or_expose_values_stops_the_table() {
    let stops = |words: &str, change: fn(&mut Layout)| {
        let message = Source::after(|source| change(&mut source.layout)).evolve().err().expect(words).message;
        assert!(message.contains(words), "{message}");
    };
    stops("has no column 'age'", |layout| drop(layout.columns.remove(1)));
    stops("declare 'age' as string", |layout| layout.columns[1].ty = ValueType::String);
    stops("under a new table name", |layout| layout.columns[0].ty = ValueType::Uuid);
    stops("the key is (id, age)", |layout| layout.key.push("age".into()));
    stops("`exclude` has 'ssn'", |layout| layout.columns[3].name = "tax_id".into());
    stops("may be a renamed private one", |layout| layout.columns.insert(3, SourceColumn::new("old_ssn", ValueType::String)));
    stops("taken the place of the private column 'ssn'", |layout| layout.columns.swap(2, 3));
}

#[test]
fn a_column_that_leaves_the_file_is_not_added_again() {
    let evolution = Source::after(|source| drop(source.rules.columns.remove("name"))).evolve().unwrap();
    assert!(!evolution.rules.columns.contains_key("name"));
}

#[test]
fn private_values_are_not_stored_and_hashes_depend_on_the_key() {
    let (mut source, row) = (Source::new(), row("1", "30"));
    assert!(source.stored(&row).contains("Annabel") && !source.stored(&row).contains("SECRET"));
    source.rule("name").hash = true;
    let (hashed, columns) = (source.stored(&row), source.evolve().unwrap().columns);
    source.hash_key = hmac::Key::new(hmac::HMAC_SHA256, b"second");
    assert!(!hashed.contains("Annabel") && hashed != source.stored(&row));
    assert!(changes_private(&columns, &source.evolve().unwrap().columns));
}

#[test]
fn a_bad_value_becomes_a_dead_letter_without_private_values_or_null() {
    let mut source = Source::after(|source| source.rule("name").hash = true);
    let (edit, letter) = Edit::of(&source.mapper(), Change::Insert(row("1", "thirty")));
    let letter = letter.unwrap();
    assert!(letter.reason.contains("age") && !letter.reason.contains("thirty"), "{}", letter.reason);
    assert!(letter.row.contains("thirty") && !letter.row.contains("Annabel") && !letter.row.contains("SECRET"), "{}", letter.row);
    assert_eq!(edit.keys().count(), 1, "the earlier row of its key is removed");
    source.rule("age").conversion.sets_null = true;
    let (edit, letter) = Edit::of(&source.mapper(), Change::Insert(row("1", "thirty")));
    assert!(edit.null_values == 1 && letter.is_none());
}

#[test]
fn an_update_of_the_key_changes_both_rows() {
    let mapper = Source::new().mapper();
    let keys = |change| Vec::from_iter(Edit::of(&mapper, change).0.keys().cloned());
    let moved = keys(Change::Update { old: Some(row("1", "30")), new: row("2", "30") });
    assert_eq!(moved, [keys(Change::Delete(row("1", "30"))), keys(Change::Insert(row("2", "30")))].concat());
    assert!(moved[0] < moved[1]);
}
