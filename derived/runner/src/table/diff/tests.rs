//! Tests of delta computation.

use super::*;
use common::edit::EditCell;
use common::ids::TableId;
use common::row::Cell;
use common::schema::{ColumnSpec, DATA_FAMILY, KeyPartSpec, PartRole, TableKind, TableSpec};
use common::value::{Value, ValueType};
use derived::time::window::Windows;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Key → (time, value).
type Model = BTreeMap<i64, (i64, i64)>;

fn by_time() -> OutputWindow {
    OutputWindow { windows: Windows::daily_utc(), time_column: "at".into(), date: false, per_window: false, start: None, keep: None }
}

fn table() -> Table {
    let part = |name: &str| KeyPartSpec {
        name: name.into(),
        ty: ValueType::Int64,
        descending: false,
        nullable: false,
        hidden: false,
        role: PartRole::Declared,
    };
    let column = |name: &str, ty| ColumnSpec { name: name.into(), ty, family: DATA_FAMILY.into(), qualifier: None };
    let spec = TableSpec {
        key: vec![part("id")],
        columns: vec![column("at", ValueType::Timestamp), column("n", ValueType::Int64)],
        time_column: Some("at".into()),
        undeclared: Some("none".into()),
        ..TableSpec::named("test.table")
    };
    Table::create(TableId(1), TableKind::Derived, spec).unwrap()
}

fn stored(table: &Table, id: i64, (at, n): (i64, i64)) -> Row {
    let cell = |name: &str, value: Value| {
        let column = table.column(name).unwrap();
        Cell { family: column.family, qualifier: column.stored(), timestamp: Micros(5), value: value.to_cell() }
    };
    let key = table.key_schema().encode(&[Some(Value::Int64(id))]).unwrap();
    Row { key, cells: vec![cell("at", Value::Timestamp(Micros(at))), cell("n", Value::Int64(n))] }
}

fn compare(scope: Scope, base: &Model, new: &Model) -> Result<Diff> {
    let (table, mut output) = (table(), Output::default());
    for (id, values) in new {
        let row = StoredRow::of(&table, stored(&table, *id, *values));
        output.push(OutputRow { key: &row.key, cells: &OutputCell::pack(&row.shown), time: Micros(values.0) });
    }
    let mut comparison = DiffBuilder::new(&table, scope, &output, Micros(9));
    base.iter().try_for_each(|(id, v)| comparison.stored(stored(&table, *id, *v)))?;
    Ok(comparison.finish())
}

fn edits(found: &Diff) -> Vec<RowEdit<'_>> {
    RowEdit::unpack(&found.edits).map(Result::unwrap).collect()
}

/// What a table holds after edits that each insert, replace or delete a row.
fn apply(base: &Model, found: &Diff) -> Model {
    let mut rows = base.clone();
    for edit in edits(found) {
        let Some(Value::Int64(id)) = table().key_schema().decode(edit.key).unwrap()[0] else { panic!("key") };
        let old = rows.remove(&id);
        assert_eq!(edit.clears, old.is_some(), "what is there is deleted, and nothing else");
        let values: Vec<_> = EditCell::unpack(edit.sets).map(|cell| i64::from_be_bytes(cell.unwrap().value.try_into().unwrap())).collect();
        if let [at, n] = values[..] {
            rows.insert(id, (at, n));
        }
        assert_ne!(old.as_ref(), rows.get(&id), "an edit changes something");
    }
    rows
}

fn models() -> impl Strategy<Value = Model> {
    proptest::collection::btree_map(0i64..12, (0i64..30, 0i64..3), 0..10)
}

proptest! {
    #[test]
    fn applying_the_difference_gives_the_output(base in models(), new in models()) {
        let found = compare(Scope::Whole, &base, &new).unwrap();
        prop_assert!(edits(&found).is_sorted_by(|a, b| a.key < b.key));
        prop_assert_eq!(apply(&base, &found), new);
    }

    #[test]
    fn rows_outside_the_windows_stay(base in models(), new in models()) {
        let windows: RangeSet = [(Micros(0), Micros(10)), (Micros(20), Micros(30))].into_iter().collect();
        let inside = |(_, (at, _)): &(&i64, &(i64, i64))| contains_time(&windows, Micros(*at));
        let outside: Model = base.iter().filter(|r| !inside(r)).map(|(k, v)| (*k, *v)).collect();
        let new: Model = new.iter().filter(inside).filter(|(k, _)| !outside.contains_key(k)).map(|(k, v)| (*k, *v)).collect();
        let found = compare(Scope::Windows(&windows, &by_time()), &base, &new).unwrap();
        let mut want = outside;
        want.extend(new.clone());
        prop_assert_eq!(apply(&base, &found), want);
        prop_assert_eq!(found.after.len(), new.len());
    }
}

#[test]
fn an_equal_output_stages_nothing() {
    let rows: Model = [(1, (5, 2)), (2, (6, 0))].into();
    let found = compare(Scope::Whole, &rows, &rows).unwrap();
    assert!(found.edits.is_empty());
    assert_eq!(found.before.iter().map(|i| i.checksum).collect::<Vec<_>>(), found.after.iter().map(|i| i.checksum).collect::<Vec<_>>());
}

#[test]
fn a_key_of_another_window_is_not_taken_over() {
    let windows = RangeSet::of(Micros(0), Micros(10));
    let error = compare(Scope::Windows(&windows, &by_time()), &[(1, (20, 0))].into(), &[(1, (5, 0))].into()).unwrap_err();
    assert!(error.message.contains("already taken"), "{error}");
}

#[test]
fn rows_that_go_by_their_age_are_as_old_as_their_time() {
    let windows = RangeSet::of(Micros(0), Micros(10));
    let aging = OutputWindow { keep: Some(std::time::Duration::from_secs(1)), ..by_time() };
    for (window, want) in [(by_time(), 9), (aging, 5)] {
        let found = compare(Scope::Windows(&windows, &window), &Model::new(), &[(1, (5, 0))].into()).unwrap();
        assert_eq!(edits(&found)[0].timestamp, Micros(want));
    }
}
