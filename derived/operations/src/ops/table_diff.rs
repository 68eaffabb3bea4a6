//! Table diff: compares a table in two environments, row by row and column by column.

use super::comparable::comparable_versions;
use super::content_match::match_rows;
use crate::ops::commands::required;
use boxed::boxed;
use bytes::Bytes;
use cluster_client::Cluster;
use cluster_client::rows::json::{JsonRows, Shape};
use common::ids::FamilyId;
use common::row::{ReadSpec, Row};
use common::schema::{Column, Table};
use common::value::{Value as Stored, ValueType};
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use derived::artifact::{Artifact, OutputWindow};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use protocol::catalog::Catalog;
use protocol::environment::split;
use runner::Runner;
use runner::execute::key_layout::stored_layout;
use runner::report::outbox::windows_json;
use runner::report::string_enums::DiffSide;
use runner::table::encode::{key_text, type_of};
use runner::table::snapshot::TargetSnapshot;
use runner::table::stored_row::StoredRow;
use runner::table::window_records::contains_time;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::vec::IntoIter;
use utoipa::ToSchema;

/// The maximum number of differing rows that a diff shows.
const MAX_EXAMPLES: usize = 10;

/// How the tables of one name differ between two environments.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Differences {
    /// `dataset.name`, as in production.
    pub table: String,
    /// Whether the tables differ at all.
    pub differs: bool,
    /// The number of equal rows.
    pub same: u64,
    /// The number of rows whose key is only in the first table.
    pub only_first: u64,
    /// The number of rows whose key is only in the second table.
    pub only_second: u64,
    /// The number of rows that are in both tables with different values.
    pub changed: u64,
    /// Columns that differ, with the number of those rows.
    #[schema(value_type = Object)]
    pub columns: BTreeMap<String, u64>,
    /// The privacy tags, in either environment, of columns that differ or that only one has.
    #[serde(default)]
    #[schema(value_type = Object, required = true)]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    /// Columns that only the first has, or that have another type there.
    pub columns_only_first: Vec<String>,
    /// Columns that only the second has, or that have another type there.
    pub columns_only_second: Vec<String>,
    /// Windows that were not compared, because their input versions differ or they precede a sample.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub left_out: Value,
    /// Some rows that differ.
    pub examples: Vec<Example>,
    /// `first` or `second`, if that one has no such table.
    #[schema(value_type = Option<String>)]
    pub missing_in: Option<DiffSide>,
    /// Why they cannot be compared.
    pub incomparable: Option<String>,
}

/// A row that differs.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Example {
    /// Its key.
    pub key: String,
    /// In the first environment; only if values were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<Value>,
    /// In the second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub second: Option<Value>,
}

/// Compares the tables of this name in two environments (`""`: production) as they follow from the same rows. `values`: give those of
/// the examples; they may be private.
///
/// # Errors
/// `NotFound`; `FailedPrecondition`, saying why they cannot be compared.
#[boxed]
pub async fn diff(
    cluster: &Arc<Cluster>,
    runner: Option<&Arc<Runner>>,
    name: &str,
    environments: [&str; 2],
    values: bool,
) -> Result<Differences> {
    let runner = required(runner)?;
    let catalog = cluster.catalog();
    let [first, second] = environments.map(|environment| catalog.resolve(environment, name).cloned());
    let (first, second) = match (first, second) {
        (Some(first), Some(second)) => (first, second),
        (None, None) => return Err(cluster.table(name).err().unwrap_or_else(|| Error::not_found(format!("there is no table '{name}'")))),
        (first, _) => {
            let missing_in = Some(if first.is_some() { DiffSide::Second } else { DiffSide::First });
            return Ok(Differences { table: name.to_owned(), differs: true, missing_in, ..Differences::default() });
        }
    };
    if first.spec.is_view() && second.spec.is_view() {
        return Err(Error::refused(format!("'{name}' is a view and stores no rows: compare the tables that read it")));
    }
    if first.spec.key != second.spec.key {
        return Err(Error::refused(format!("the keys of '{}' and '{}' differ: their rows cannot be matched", first.name, second.name)));
    }
    let versions = comparable_versions(cluster, runner, [&first, &second]).await?;
    let window = |table: &Table| -> Result<Option<OutputWindow>> {
        let artifact = versions.catalog.definition(&table.name).map(|d| Artifact::from_document(&d.document)).transpose()?;
        Ok(artifact.and_then(|a| a.window))
    };
    let windows = window(&first)?.zip(window(&second)?);
    let mut comparer = RowComparer::new([&first, &second], windows.as_ref().map(|(a, b)| ([a, b], &versions.moved)), values);
    comparer.found.table = name.to_owned();
    comparer.found.tags = tags(&versions.catalog, [&first, &second])?;
    comparer.found.left_out = windows_json(&versions.moved);
    let snapshots = [&first, &second].map(|table| TargetSnapshot {
        cluster,
        table,
        version: versions.catalog.published(table.id).map(|p| p.version).unwrap_or_default(),
    });
    if stored_layout(&snapshots[0]).await? != stored_layout(&snapshots[1]).await? {
        match_rows(&snapshots, |first, second| comparer.add(first, second)).await?;
        return Ok(comparer.finish());
    }
    let rows = |table: &Arc<Table>| {
        // A seed has no versions of its own: it is read as it is now.
        let version = versions.catalog.published(table.id).map(|p| VersionMap::whole(p.version));
        Rows::new(cluster.read(table, ReadSpec::range(table.key_schema().data_range()), version))
    };
    let (mut first, mut second) = (rows(&first), rows(&second));
    let (mut a, mut b) = (first.next().await?, second.next().await?);
    loop {
        let order = match (&a, &b) {
            (None, None) => break,
            (Some(a), Some(b)) => a.key.cmp(&b.key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
        };
        let left = if order.is_le() { a.take() } else { None };
        let right = if order.is_ge() { b.take() } else { None };
        if left.is_some() {
            a = first.next().await?;
        }
        if right.is_some() {
            b = second.next().await?;
        }
        comparer.add(left, right)?;
    }
    Ok(comparer.finish())
}

/// The privacy tags that columns have in one of two tables.
fn tags(catalog: &Catalog, tables: [&Arc<Table>; 2]) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for table in tables {
        let artifact = catalog.definition(&table.name).map(|d| Artifact::from_document(&d.document)).transpose()?;
        let computed = artifact.into_iter().flat_map(|a| a.columns).map(|c| (c.name, c.tags));
        let declared = table.spec.notes.iter().map(|(name, note)| (name.clone(), note.tags.clone()));
        for (name, tags) in computed.chain(declared).filter(|(_, tags)| !tags.is_empty()) {
            found.entry(name).or_default().extend(tags);
        }
    }
    Ok(found)
}

/// The rows of a table, one by one.
struct Rows {
    batches: BoxStream<'static, Result<Vec<Row>>>,
    batch: IntoIter<Row>,
}

impl Rows {
    fn new(batches: BoxStream<'static, Result<Vec<Row>>>) -> Self {
        Self { batches, batch: Vec::new().into_iter() }
    }

    async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.batch.next() {
                return Ok(Some(row));
            }
            match self.batches.try_next().await? {
                Some(batch) => self.batch = batch.into_iter(),
                None => return Ok(None),
            }
        }
    }
}

/// The family and stored qualifier of a column.
type ColumnAddress = (FamilyId, Bytes);

/// Compares pairs of rows that have the same key and accumulates the differences.
struct RowComparer<'a> {
    tables: [&'a Arc<Table>; 2],
    /// Columns that both have, and where.
    columns: Vec<(String, ValueType, ColumnAddress, ColumnAddress)>,
    /// How each table is cut, and the windows.
    left_out: Option<([&'a OutputWindow; 2], &'a RangeSet)>,
    values: Option<[JsonRows; 2]>,
    found: Differences,
}

impl<'a> RowComparer<'a> {
    fn new(tables: [&'a Arc<Table>; 2], left_out: Option<([&'a OutputWindow; 2], &'a RangeSet)>, values: bool) -> Self {
        let [first, second] = tables;
        let lacks = |table: &Table, other: &Table| -> Vec<String> {
            let is_there = |c: &&Column| !other.column(&c.name).is_some_and(|o| o.ty == c.ty);
            table.columns.iter().filter(is_there).map(|c| c.name.clone()).collect()
        };
        let both = |c: &Column| {
            let other = second.column(&c.name).filter(|o| o.ty == c.ty)?;
            Some((c.name.clone(), c.ty, (c.family, c.stored()), (other.family, other.stored())))
        };
        let found =
            Differences { columns_only_first: lacks(first, second), columns_only_second: lacks(second, first), ..Differences::default() };
        let columns = first.columns.iter().filter_map(both).collect();
        let values = values.then(|| tables.map(|t| JsonRows::new(t.clone())));
        Self { tables, columns, left_out: left_out.filter(|(_, windows)| !windows.is_empty()), values, found }
    }

    /// At least one of them; both have one key.
    fn add(&mut self, first: Option<Row>, second: Option<Row>) -> Result<()> {
        if self.is_left_out(0, first.as_ref())? || self.is_left_out(1, second.as_ref())? {
            return Ok(());
        }
        let found = &mut self.found;
        match (&first, &second) {
            (Some(_), None) => found.only_first += 1,
            (None, Some(_)) => found.only_second += 1,
            (Some(a), Some(b)) => {
                let mut alike = true;
                for (name, ..) in self.columns.iter().filter(|(_, ty, left, right)| !same(*ty, value(a, left), value(b, right))) {
                    *found.columns.entry(name.clone()).or_default() += 1;
                    alike = false;
                }
                if alike {
                    found.same += 1;
                    return Ok(());
                }
                found.changed += 1;
            }
            (None, None) => return Ok(()),
        }
        if self.found.examples.len() < MAX_EXAMPLES {
            let example = self.example(first, second)?;
            self.found.examples.push(example);
        }
        Ok(())
    }

    fn is_left_out(&self, which: usize, row: Option<&Row>) -> Result<bool> {
        let (Some((cut, windows)), Some(row)) = (self.left_out, row) else { return Ok(false) };
        let table = self.tables[which];
        Ok(contains_time(windows, StoredRow::of(table, row.clone()).time(table, cut[which])?))
    }

    fn example(&self, first: Option<Row>, second: Option<Row>) -> Result<Example> {
        let key = first.as_ref().or(second.as_ref()).map(|row| key_text(self.tables[0], &row.key)).unwrap_or_default();
        let shown = |which: usize, row: Option<Row>| -> Result<Option<Value>> {
            let (Some(json), Some(row)) = (&self.values, row) else { return Ok(None) };
            let mut text = String::new();
            json[which].write(&row, Shape::Values, &mut text)?;
            let row = exact_row(self.tables[which], &text);
            row.map(Some).map_err(|e| Error::internal(format!("a row was serialized as invalid JSON: {e}")))
        };
        Ok(Example { key, first: shown(0, first)?, second: shown(1, second)? })
    }

    fn finish(mut self) -> Differences {
        let found = &mut self.found;
        let rows = found.only_first + found.only_second + found.changed;
        found.differs = rows > 0 || !found.columns_only_first.is_empty() || !found.columns_only_second.is_empty();
        let apart = [&found.columns_only_first, &found.columns_only_second];
        found.tags.retain(|name, _| found.columns.contains_key(name) || apart.iter().any(|names| names.contains(name)));
        self.found
    }
}

/// Parses a row. A value with decimals becomes a string of its JSON text, because a JSON number would be rounded to a float.
fn exact_row(table: &Table, json: &str) -> serde_json::Result<Value> {
    let mut row: Value = serde_json::from_str(json)?;
    for (name, raw) in serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(json)? {
        if raw.get() != "null" && type_of(table, &name).is_ok_and(has_decimals) {
            row[name.as_str()] = raw.get().into();
        }
    }
    Ok(row)
}

fn has_decimals(ty: ValueType) -> bool {
    match ty {
        ValueType::List(element) => has_decimals(*element),
        ValueType::Struct(members) => members.iter().any(|(_, member)| has_decimals(*member)),
        _ => matches!(ty, ValueType::Decimal { .. }),
    }
}

/// Whether two cells of a column count as the same.
fn same(ty: ValueType, a: Option<&Bytes>, b: Option<&Bytes>) -> bool {
    let float = |cell: Option<&Bytes>| match Stored::from_cell(ty, cell?) {
        Ok(Stored::Float64(number)) => Some(number),
        _ => None,
    };
    a == b || (ty == ValueType::Float64 && float(a).zip(float(b)).is_some_and(|(a, b)| derived::definition::floats::alike(a, b)))
}

fn value<'a>(row: &'a Row, (family, qualifier): &ColumnAddress) -> Option<&'a Bytes> {
    row.cells.iter().find(|c| c.family == *family && c.qualifier == *qualifier).map(|c| &c.value)
}

/// Tables that two environments (`""`: production) do not share, by their names in production.
///
/// # Errors
/// `NotFound` for an environment that has no tables.
pub fn tables_apart(catalog: &Catalog, environments: [&str; 2]) -> Result<Vec<String>> {
    let has_definitions = |environment: &str| catalog.definitions.values().any(|d| d.environment() == environment);
    let has_tables = |e: &&str| e.is_empty() || has_definitions(e) || catalog.seeds_of(e).next().is_some();
    if let Some(missing) = environments.iter().find(|e| !has_tables(e)) {
        return Err(Error::not_found(format!("there is no environment '{missing}'")));
    }
    let id = |environment: &str, name: &str| catalog.resolve(environment, name).map(|t| t.id);
    let members = catalog.definitions.values().filter(|d| environments.contains(&d.environment())).map(|d| split(&d.name).1);
    let seeds = environments.iter().flat_map(|e| catalog.seeds_of(e)).map(|(table, _)| split(&table.name).1);
    let names: BTreeSet<String> = members.chain(seeds).collect();
    let is_view = |name: &str| environments.iter().all(|e| catalog.resolve(e, name).is_some_and(|table| table.spec.is_view()));
    Ok(names.into_iter().filter(|name| id(environments[0], name) != id(environments[1], name) && !is_view(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::row::Cell;
    use common::schema::{ColumnSpec, DATA_FAMILY, KeyPartSpec, PartRole, TableKind, TableSpec};
    use common::time::Micros;
    use derived::time::window::Windows;

    fn table(id: u64, time: &str) -> Arc<Table> {
        let spec = TableSpec {
            key: vec![KeyPartSpec {
                name: "id".into(),
                ty: ValueType::Int64,
                descending: false,
                nullable: false,
                hidden: false,
                role: PartRole::Declared,
            }],
            columns: vec![ColumnSpec { name: time.into(), ty: ValueType::Timestamp, family: DATA_FAMILY.into(), qualifier: None }],
            ..TableSpec::named("a.x")
        };
        Arc::new(Table::create(TableId(id), TableKind::Derived, spec).unwrap())
    }

    fn row(table: &Table, id: i64, at: i64) -> Row {
        let column = &table.columns[0];
        let value = Stored::Timestamp(Micros(at)).to_cell();
        let cell = Cell { family: column.family, qualifier: column.stored(), timestamp: Micros(0), value };
        Row { key: table.key_schema().encode(&[Some(Stored::Int64(id))]).unwrap(), cells: vec![cell] }
    }

    #[test]
    fn examples_keep_every_digit_of_a_decimal() {
        let mut spec = table(1, "x").spec.clone();
        spec.columns[0].ty = ValueType::decimal(30, 2).unwrap();
        let row = exact_row(&Table::create(TableId(1), TableKind::Raw, spec).unwrap(), r#"{"id":1,"x":12345678901234567890.10}"#);
        assert_eq!(row.unwrap(), serde_json::json!({ "id": 1, "x": "12345678901234567890.10" }));
    }

    #[test]
    fn each_table_says_by_its_own_time_column_what_is_left_out() {
        let (first, second) = (table(1, "day"), table(2, "at"));
        let cut = |time: &str| OutputWindow {
            windows: Windows::daily_utc(),
            time_column: time.into(),
            date: false,
            per_window: false,
            start: None,
            keep: None,
        };
        let (day, at, moved) = (cut("day"), cut("at"), RangeSet::of(Micros(0), Micros(10)));
        let mut comparer = RowComparer::new([&first, &second], Some(([&day, &at], &moved)), false);
        for (id, time) in [(1, 5), (2, 20)] {
            comparer.add(Some(row(&first, id, time)), None).unwrap();
            comparer.add(None, Some(row(&second, id, time))).unwrap();
        }
        let found = comparer.finish();
        assert_eq!((found.only_first, found.only_second), (1, 1));
    }

    #[test]
    fn floats_are_compared_with_a_tolerance_and_what_differs_has_its_tags() {
        let mut spec = table(1, "x").spec.clone();
        spec.columns[0].ty = ValueType::Float64;
        spec.notes.entry("x".into()).or_default().tags.push("money".into());
        let floats = Arc::new(Table::create(TableId(1), TableKind::Raw, spec).unwrap());
        let compared = |a: f64, b: f64| {
            let [a, b] = [a, b].map(|number| {
                let mut row = row(&floats, 1, 0);
                row.cells[0].value = Stored::Float64(number).to_cell();
                row
            });
            let mut comparer = RowComparer::new([&floats, &floats], None, false);
            comparer.found.tags = tags(&Catalog::default(), [&floats, &floats]).unwrap();
            comparer.add(Some(a), Some(b)).unwrap();
            comparer.finish()
        };
        let (near, far) = (compared(0.1 + 0.2, 0.3), compared(0.4, 0.3));
        assert!(!near.differs && near.tags.is_empty(), "{near:?}");
        assert!(far.differs && far.tags["x"].contains("money"), "{far:?}");
    }
}
