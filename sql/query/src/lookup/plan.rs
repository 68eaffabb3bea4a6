//! The plan of a key lookup: a parsed statement, bound to the key and the columns of one table.

use super::MAX_ROWS;
use super::columns::Output;
use super::lexer::Literal;
use super::literal::Values;
use super::syntax::{Comparison, Operand, Select};
use cluster_client::rows::key_hash::{KeyHash, inferred_key};
use cluster_client::rows::ranges::{KeyPartConstraint, key_ranges};
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::SqlType;
use common::schema::{KeyPart, Table, TableKind};
use common::value::{Value, ValueType};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use protocol::catalog::Catalog;
use std::ops::Bound;
use std::sync::{Arc, Weak};

/// How to answer the statements of one shape.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) table_name: String,
    /// The catalog replaces a table when it changes, so the address identifies its schema.
    table: Weak<Table>,
    /// The values of the leading key parts, after any salt.
    equal: Vec<Operand>,
    /// The compared columns of a table that declares no key. The plan applies if they are its inferred key.
    inferred: Vec<(String, ValueType, Operand)>,
    /// The bounds of the next part.
    lower: Bound<Operand>,
    upper: Bound<Operand>,
    reverse: bool,
    /// The number of leading parts of the stored key that decide the order of `ORDER BY`; 0 without one.
    sorted_parts: usize,
    limit: Option<Operand>,
    pub(super) output: Output,
}

impl Plan {
    /// The plan of `select`, or `None` if it is not a key lookup in `table`.
    pub(super) fn bind(select: &Select, table: &Arc<Table>) -> Option<Self> {
        // Several texts stand for one value of these types.
        let is_padded = |name: &String| matches!(table.spec.sql_types.get(name), Some(SqlType::Char(_) | SqlType::Time(_)));
        if table.kind == TableKind::System || table.spec.is_view() || select.conditions.iter().any(|found| is_padded(&found.column)) {
            return None;
        }
        let parts = table.key_schema().unsalted();
        let operand = |part: &KeyPart, comparison: Comparison| {
            let found = select.conditions.iter().find(|found| found.column == part.name && found.comparison == comparison);
            found.filter(|_| is_ordered(part)).map(|found| found.operand)
        };
        let equal: Vec<Operand> = parts.iter().map_while(|part| operand(part, Comparison::Equal)).collect();
        let next = parts.get(equal.len()).filter(|part| part.codec.ty != ValueType::Bool);
        let bound = |closed: Comparison, open: Comparison| match next.map(|part| (operand(part, closed), operand(part, open))) {
            Some((Some(value), _)) => Bound::Included(value),
            Some((None, Some(value))) => Bound::Excluded(value),
            _ => Bound::Unbounded,
        };
        let lower = bound(Comparison::Above { inclusive: true }, Comparison::Above { inclusive: false });
        let upper = bound(Comparison::Below { inclusive: true }, Comparison::Below { inclusive: false });
        let bounds = [lower, upper].iter().filter(|bound| !matches!(bound, Bound::Unbounded)).count();
        // Every condition must have found its place in the key range.
        let inferred = compared_columns(select, table).unwrap_or_default();
        if inferred.is_empty() && (equal.is_empty() || equal.len() + bounds != select.conditions.len()) {
            return None;
        }
        let (reverse, ordered) = direction(&select.order, parts, equal.len())?;
        let sorted_parts = if select.order.is_empty() { 0 } else { table.key.len() - parts.len() + ordered };
        let output = Output::of(table, select.columns.as_deref())?;
        let (table_name, table) = (select.table.clone(), Arc::downgrade(table));
        Some(Self { table_name, table, equal, inferred, lower, upper, reverse, sorted_parts, limit: select.limit, output })
    }

    pub(super) fn is_bound_to(&self, table: &Arc<Table>) -> bool {
        std::ptr::eq(self.table.as_ptr(), Arc::as_ptr(table))
    }

    /// The position of each literal, with the type that it must have.
    pub(super) fn operand_types(&self, table: &Table) -> Vec<(usize, ValueType)> {
        let parts = table.key_schema().unsalted();
        let mut types: Vec<_> = self.equal.iter().zip(parts).map(|(operand, part)| (operand.literal, part.codec.ty)).collect();
        for bound in [self.lower, self.upper] {
            if let (Bound::Included(operand) | Bound::Excluded(operand), Some(part)) = (bound, parts.get(self.equal.len())) {
                types.push((operand.literal, part.codec.ty));
            }
        }
        types.extend(self.inferred.iter().map(|(_, ty, operand)| (operand.literal, *ty)));
        types.extend(self.limit.map(|operand| (operand.literal, ValueType::Int64)));
        types
    }

    /// The read for these values, and the `LIMIT` or else `usize::MAX`. `None` if the planner must convert a value.
    pub(super) fn read(
        &self,
        catalog: &Catalog,
        table: &Table,
        literals: &[Literal<'_>],
        params: &[ScalarValue],
    ) -> Option<(ReadSpec, usize)> {
        let values = Values { literals, params };
        let limit = match self.limit.map(|limit| values.of(limit, ValueType::Int64)) {
            None => usize::MAX,
            Some(Some(Value::Int64(rows))) if rows > 0 => usize::try_from(rows).ok()?,
            Some(_) => return None,
        };
        // One more row shows whether the result is too large, or whether its last row ties with the next.
        let rows = if limit > MAX_ROWS { MAX_ROWS + 1 } else { limit + usize::from(self.may_tie(table)) };
        let spec = ReadSpec {
            ranges: if self.inferred.is_empty() { self.ranges(table, values)? } else { vec![self.inferred_range(catalog, table, values)?] },
            reverse: self.reverse,
            columns: self.output.stored().clone(),
            keep_empty_rows: true,
            row_limit: rows as u64,
            ..ReadSpec::default()
        };
        Some((spec, limit))
    }

    /// Whether it compares a column that is no key part.
    pub(super) fn compares(&self, column: &str) -> bool {
        self.inferred.iter().any(|(name, ..)| name == column)
    }

    fn inferred_range(&self, catalog: &Catalog, table: &Table, values: Values<'_>) -> Option<KeyRange> {
        let columns = inferred_key(catalog, table).filter(|columns| columns.len() == self.inferred.len())?;
        let key = columns.iter().map(|column| {
            let (_, ty, operand) = self.inferred.iter().find(|(name, ..)| *name == column.name)?;
            values.of(*operand, *ty).map(Some)
        });
        KeyHash::of_values(&key.collect::<Option<Vec<_>>>()?).range(table).ok()
    }

    fn ranges(&self, table: &Table, values: Values<'_>) -> Option<Vec<KeyRange>> {
        let (keys, mut allowed) = (table.key_schema(), Vec::with_capacity(self.equal.len() + 1));
        for (operand, part) in self.equal.iter().zip(keys.unsalted()) {
            allowed.push(KeyPartConstraint::OneOf(vec![Some(values.of(*operand, part.codec.ty)?)]));
        }
        let Some(next) = keys.unsalted().get(self.equal.len()) else {
            // A single key is looked up through the Bloom filters. A prefix would be scanned.
            return Some(key_ranges(keys, &allowed).ok()?.iter().map(|range| KeyRange::single(&range.start)).collect());
        };
        let bound = |bound: Bound<Operand>| match bound {
            Bound::Included(operand) => values.of(operand, next.codec.ty).map(Bound::Included),
            Bound::Excluded(operand) => values.of(operand, next.codec.ty).map(Bound::Excluded),
            Bound::Unbounded => Some(Bound::Unbounded),
        };
        match (bound(self.lower)?, bound(self.upper)?) {
            (Bound::Unbounded, Bound::Unbounded) => {}
            (lower, upper) => allowed.push(KeyPartConstraint::Between(lower, upper)),
        }
        key_ranges(keys, &allowed).ok()
    }

    /// Whether two rows can be equal in all columns of `ORDER BY`.
    fn may_tie(&self, table: &Table) -> bool {
        (1..table.key.len()).contains(&self.sorted_parts)
    }

    /// The result of the rows that [`Self::read`] has found. `None` if it is too large, has tied rows, or does not decode.
    pub(super) fn result(&self, table: &Table, rows: &[Row], limit: usize) -> Option<RecordBatch> {
        let count = rows.len().min(limit);
        if count > MAX_ROWS {
            return None;
        }
        let keys = rows.iter().map(|row| table.key_schema().decode(&row.key).ok()).collect::<Option<Vec<_>>>()?;
        // DataFusion's sort is not stable, so only DataFusion knows its order of tied rows.
        if self.may_tie(table) && keys.windows(2).any(|pair| pair[0][..self.sorted_parts] == pair[1][..self.sorted_parts]) {
            return None;
        }
        self.output.batch(&rows[..count], &keys[..count])
    }
}

/// `None` unless the table declares no key, and all conditions are equalities.
fn compared_columns(select: &Select, table: &Table) -> Option<Vec<(String, ValueType, Operand)>> {
    let is_keyless = table.kind == TableKind::Derived && table.key.iter().all(|part| part.hidden);
    let columns = select.conditions.iter().map(|condition| {
        let ty = table.column(&condition.column).filter(|_| is_keyless && condition.comparison == Comparison::Equal)?.ty;
        compares_as_stored(ty).then(|| (condition.column.clone(), ty, condition.operand))
    });
    columns.collect()
}

/// Whether SQL sees this part, and compares its values as their keys compare.
fn is_ordered(part: &KeyPart) -> bool {
    !part.hidden && compares_as_stored(part.codec.ty)
}

fn compares_as_stored(ty: ValueType) -> bool {
    use ValueType::{Bool, Date, Int64, String, Timestamp, Uuid};
    matches!(ty, Int64 | String | Bool | Timestamp | Date | Uuid)
}

/// Whether `order` is the reverse of the key's order, and how many of `parts` it decides. The first `fixed` parts are constant.
///
/// Keys have nulls last in an ascending part and first in a descending one, as SQL has by default.
fn direction(order: &[(String, bool)], parts: &[KeyPart], fixed: usize) -> Option<(bool, usize)> {
    let (mut reverse, mut ordered) = (None, fixed);
    for (position, (column, descending)) in order.iter().enumerate() {
        if order[..position].iter().any(|(earlier, _)| earlier == column) {
            return None;
        }
        if parts[..fixed].iter().any(|part| part.name == *column) {
            continue;
        }
        let part = parts.get(ordered).filter(|part| part.name == *column && is_ordered(part))?;
        let is_reversed = *descending != part.codec.descending;
        if *reverse.get_or_insert(is_reversed) != is_reversed {
            return None;
        }
        ordered += 1;
    }
    Some((reverse.unwrap_or(false), ordered))
}
