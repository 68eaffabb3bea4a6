//! Uniqueness constraints: checks the rows that a run changes against each other and against the rows that it leaves unchanged.

use super::encode::{KeyHash, Output, OutputRow, TypedColumn, describe, key_text, type_of};
use super::snapshot::{MAX_KEYS, TargetSnapshot};
use super::stored_row::value_in;
use crate::run_spec::RunSpec;
use cluster_client::TabletScan;
use cluster_client::rows::ranges::{KeyPartConstraint, key_ranges};
use common::edit::EditCell;
use common::ids::Seq;
use common::key::{KeyRange, PartCodec};
use common::predicate::{Predicate, Test};
use common::row::ReadSpec;
use common::schema::Table;
use common::value::{Value, ValueType};
use common::version::VersionMap;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use derived::artifact::{Artifact, Strategy};
use derived::definition::fold::interval_micros;
use derived::definition::row_test::RowTest;
use futures::TryStreamExt;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The maximum number of values pushed down to tablets as an `IN` list. With more, the scan returns all rows.
const MAX_IN_LIST_VALUES: usize = 1_000;

/// Columns in all of which no two rows may agree.
struct Rule<'a> {
    columns: Vec<&'a str>,
    /// The test that says so, for which null is no value; `None`: it is the unique key.
    test: Option<&'a RowTest>,
}

/// The key and the constrained values of each changed row, by their [encoded](Rule::encode) values.
type ChangedValues<'a> = HashMap<Vec<u8>, (&'a [u8], Vec<Option<Value>>)>;

/// Whether [`check`] has anything to do for a definition.
#[must_use]
pub fn applies(table: &Table, artifact: &Artifact) -> bool {
    !rules(table, artifact).is_empty()
}

/// Whether a table without merges has a unique key that its row key does not enforce.
#[must_use]
pub fn is_beside_row_key(table: &Table, artifact: &Artifact) -> bool {
    let is_row_key = table.key_schema().unsalted().iter().all(|part| artifact.unique.contains(&part.name));
    matches!(artifact.strategy, Strategy::Replace | Strategy::Append { .. }) && !is_row_key && !artifact.unique.is_empty()
}

/// Checks the unique key and the `unique` tests for the `written` rows. Stored rows with a `touched` key do not count.
///
/// A delta gives the stored rows that it has `removed`. No other stored row has their values, so an update costs no scan.
///
/// # Errors
/// `InvalidArgument`, naming the rule and the keys of two rows that break it.
pub async fn check(
    base: &TargetSnapshot<'_>,
    work: &RunSpec,
    (written, touched): (&[OutputRow<'_>], &HashSet<&[u8]>),
    removed: Option<&Output>,
) -> Result<()> {
    // Unlike the encoder of other runs, a delta does not see all rows of a unique key.
    let rules = if removed.is_some() { Constraints::of(base.table, &work.artifact).rules } else { rules(base.table, &work.artifact) };
    for rule in rules {
        let mut taken = rule.taken(base.table, written)?;
        for row in removed.iter().flat_map(|rows| rows.rows()) {
            taken.remove(&Rule::encode(&rule.values(base.table, row.key, row.cells)?)?);
        }
        if !taken.is_empty() && base.version > Seq::ZERO {
            rule.against_others(base, &work.key_layout, &taken, touched).await?;
        }
    }
    Ok(())
}

/// Those that neither the row key sees to, nor the run by itself: it has all rows of a unique key unless these may lie in other windows.
fn rules<'a>(table: &Table, artifact: &'a Artifact) -> Vec<Rule<'a>> {
    let tests = artifact.tests.iter().filter(|test| matches!(test, RowTest::Unique { .. }));
    let mut rules: Vec<_> =
        tests.map(|test| Rule { columns: test.columns().iter().map(String::as_str).collect(), test: Some(test) }).collect();
    if artifact.rows_move() {
        rules.push(Rule { columns: artifact.unique.iter().map(String::as_str).collect(), test: None });
    }
    rules.retain(|rule| !table.key_schema().unsalted().iter().all(|part| rule.columns.contains(&part.name.as_str())));
    rules
}

/// The uniqueness constraints of a run whose rows are spread over partitions. The caller groups rows by their [claims](Self::claims).
pub struct Constraints<'a> {
    table: &'a Table,
    rules: Vec<Rule<'a>>,
    /// Whether rows outside the run's windows and keys can violate a constraint.
    pub span_table: bool,
}

impl<'a> Constraints<'a> {
    /// The constraints that the row key does not enforce.
    #[must_use]
    pub fn of(table: &'a Table, artifact: &'a Artifact) -> Self {
        let mut rules = rules(table, artifact);
        let span_table = !rules.is_empty();
        // In one process, the encoder checks this rule. A merge and an `scd2` table enforce their own keys.
        if is_beside_row_key(table, artifact) && !artifact.rows_move() {
            rules.push(Rule { columns: artifact.unique.iter().map(String::as_str).collect(), test: None });
        }
        Self { table, rules, span_table }
    }

    /// Whether there is nothing to check.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The claims of a row: byte strings that no other row may have. Each comes with the packed cells that [`Self::violation`] needs.
    ///
    /// # Errors
    /// `Corrupt` if the row does not decode.
    pub fn claims(&self, key: &[u8], cells: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let mut claims = Vec::with_capacity(self.rules.len());
        for (number, rule) in (0u32..).zip(&self.rules) {
            let values = rule.values(self.table, key, cells)?;
            if rule.test.is_some() && values.contains(&None) {
                continue;
            }
            let claim = claim_of(number, &values)?;
            // The error of a test shows no values.
            let shown = rule.columns.iter().filter(|_| rule.test.is_none()).filter_map(|name| self.table.column(name));
            let mut kept = Vec::new();
            for column in shown {
                let is_of_column = |cell: &EditCell<'_>| cell.family == column.family && cell.qualifier == column.stored();
                EditCell::unpack(cells).flatten().filter(is_of_column).for_each(|cell| cell.pack(&mut kept));
            }
            claims.push((claim, kept));
        }
        Ok(claims)
    }

    /// The error for two rows with the same claim. `cells` came with the claim of the first row.
    #[must_use]
    pub fn violation(&self, claim: &[u8], keys: [&[u8]; 2], cells: &[u8]) -> Error {
        let rule = claim.first_chunk::<4>().and_then(|number| self.rules.get(u32::from_be_bytes(*number) as usize));
        let Some(rule) = rule else { return Error::internal("a row claims a value of an unknown uniqueness constraint") };
        match rule.values(self.table, keys[0], cells) {
            Ok(values) => rule.broken(self.table, keys, &values),
            Err(error) => error,
        }
    }
}

/// The claim of some values under the constraint or test with this number.
///
/// # Errors
/// A value cannot be encoded as a key part.
pub fn claim_of(number: u32, values: &[Option<Value>]) -> Result<Vec<u8>> {
    Ok([number.to_be_bytes().to_vec(), Rule::encode(values)?].concat())
}

/// Whether tablets can look for this value in an `IN` list.
fn is_listable(value: &Value) -> bool {
    value.ty().is_comparable() && value.ty() != ValueType::Float64
}

impl Rule<'_> {
    fn values(&self, table: &Table, key: &[u8], cells: &[u8]) -> Result<Vec<Option<Value>>> {
        self.columns.iter().map(|column| value_in(table, column, key, cells)).collect()
    }

    fn taken<'a>(&self, table: &Table, written: &[OutputRow<'a>]) -> Result<ChangedValues<'a>> {
        let mut taken = ChangedValues::new();
        for row in written {
            let values = self.values(table, row.key, row.cells)?;
            if self.test.is_some() && values.contains(&None) {
                continue;
            }
            if let Some((other, values)) = taken.insert(Self::encode(&values)?, (row.key, values)) {
                return Err(self.broken(table, [row.key, other], &values));
            }
        }
        Ok(taken)
    }

    /// Looks for rows with such values among those that are not `touched`.
    async fn against_others(
        &self,
        base: &TargetSnapshot<'_>,
        layout: &[String],
        taken: &ChangedValues<'_>,
        touched: &HashSet<&[u8]>,
    ) -> Result<()> {
        let (table, mut wanted) = (base.table, self.scan(base.table, taken)?);
        if let Some(ranges) = self.ranges_by_layout(table, layout, taken)? {
            wanted.spec.ranges = ranges;
        }
        for tablet in base.cluster.tablets_in(table, &wanted.spec.ranges)? {
            let mut batches = base.cluster.scan_tablet(table, &tablet, wanted.clone(), Some(VersionMap::whole(base.version)));
            while let Some(batch) = batches.try_next().await? {
                self.check_batch(table, &batch, taken, touched)?;
            }
        }
        Ok(())
    }

    /// The rows with the taken values, if the table is [laid out](RunSpec::key_layout) by some of the rule's columns.
    fn ranges_by_layout(&self, table: &Table, layout: &[String], taken: &ChangedValues<'_>) -> Result<Option<Vec<KeyRange>>> {
        let positions: Option<Vec<_>> = layout.iter().map(|name| self.columns.iter().position(|column| column == name)).collect();
        let Some(positions) = positions.filter(|positions| !positions.is_empty() && taken.len() <= MAX_KEYS) else { return Ok(None) };
        let hash = |(_, values): &(&[u8], Vec<Option<Value>>)| {
            let cells: Vec<_> = positions.iter().map(|at| values[*at].as_ref().map(Value::to_cell)).collect();
            KeyHash::of_cells(cells.iter().map(|cell| cell.as_deref()))
        };
        taken.values().map(hash).collect::<BTreeSet<_>>().into_iter().map(|hash| hash.range(table)).collect::<Result<_>>().map(Some)
    }

    fn check_batch(&self, table: &Table, batch: &RecordBatch, taken: &ChangedValues<'_>, touched: &HashSet<&[u8]>) -> Result<()> {
        let typed = |name: &str| TypedColumn::of(batch, name, type_of(table, name)?, 1);
        let columns = self.columns.iter().map(|name| typed(name)).collect::<Result<Vec<_>>>()?;
        let parts = table.key.iter().map(|part| typed(&part.name)).collect::<Result<Vec<_>>>()?;
        for row in 0..batch.num_rows() {
            let values_in = |columns: &[TypedColumn]| columns.iter().map(|column| column.value(row)).collect::<Vec<_>>();
            let Some((other, values)) = taken.get(&Self::encode(&values_in(&columns))?) else { continue };
            let key = table.key_schema().encode(&values_in(&parts))?;
            if !touched.contains(key.as_ref()) {
                return Err(self.broken(table, [&key, other], values));
            }
        }
        Ok(())
    }

    /// The keys and values of all rows that may have one of the taken values, and of few others where these are few.
    fn scan(&self, table: &Table, taken: &ChangedValues<'_>) -> Result<TabletScan> {
        let listed = |(at, column): (usize, &&str)| {
            let values = taken.values().map(|(_, values)| values[at].clone().filter(is_listable));
            Some(Predicate { column: (*column).to_owned(), test: Test::In(values.collect::<Option<_>>()?) })
        };
        let predicates: Vec<_> = self.columns.iter().enumerate().filter(|_| taken.len() <= MAX_IN_LIST_VALUES).filter_map(listed).collect();
        let keys = table.key_schema();
        let leading = predicates.iter().find(|p| keys.unsalted().first().is_some_and(|part| part.name == p.column));
        let ranges = match leading.map(|p| &p.test) {
            Some(Test::In(values)) => key_ranges(keys, &[KeyPartConstraint::OneOf(values.iter().cloned().map(Some).collect())])?,
            _ => vec![keys.data_range()],
        };
        let others = self.columns.iter().copied().filter(|column| table.key_part(column).is_none());
        let columns = table.key.iter().map(|part| part.name.as_str()).chain(others).map(str::to_owned).collect();
        Ok(TabletScan { columns, spec: ReadSpec { ranges, ..ReadSpec::default() }, predicates, any_order: true, ..TabletScan::default() })
    }

    fn encode(values: &[Option<Value>]) -> Result<Vec<u8>> {
        let mut encoded = Vec::new();
        for value in values {
            let bytes = match value {
                Some(Value::Interval { months, days, micros }) => {
                    Some(Value::Bytes(interval_micros(*months, *days, *micros).to_be_bytes().to_vec().into()))
                }
                Some(nested @ (Value::List(..) | Value::Struct(..))) => Some(Value::Bytes(nested.to_cell())),
                _ => None,
            };
            let value = bytes.as_ref().or(value.as_ref());
            PartCodec { ty: value.map_or(ValueType::Bytes, Value::ty), descending: false, nullable: true }.encode(value, &mut encoded)?;
        }
        Ok(encoded)
    }

    fn broken(&self, table: &Table, keys: [&[u8]; 2], values: &[Option<Value>]) -> Error {
        let (name, [a, b]) = (&table.name, keys.map(|key| key_text(table, key)));
        match self.test {
            Some(test) => test.violation(name, &format!(": the rows ({a}) and ({b}) have the same value")),
            None => Error::invalid(format!(
                "table '{name}': the rows ({a}) and ({b}) have the same unique key: {}; make the query return one row for it, or declare \
                 another unique key",
                describe(&self.columns, values)
            )),
        }
    }
}
