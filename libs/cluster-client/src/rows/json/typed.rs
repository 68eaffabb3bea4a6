//! Rows of typed values: they become the mutation that their JSON object would give, without that object.

use super::{JsonRows, Role};
use crate::rows::values::from_json;
use bytes::Bytes;
use common::row::RowMutation;
use common::value::{Value, ValueType};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::ops::RangeInclusive;

/// The years 1 to 9999, in days from 1970. Their dates and times are read back as they were written.
const PLAIN_DAYS: RangeInclusive<i64> = -719_162..=2_932_896;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Where the values of a row go.
#[derive(Debug, Default)]
pub struct ValueLayout {
    /// The position of a key part, and that of its value.
    parts: Vec<(usize, usize)>,
    /// The same for declared columns, in their order, with the stored qualifier.
    columns: Vec<(usize, usize, Bytes)>,
    /// The values that are neither.
    others: Vec<usize>,
}

impl JsonRows {
    /// The layout of rows with a value for each of these distinct names.
    #[must_use]
    pub fn layout(&self, names: &[String]) -> ValueLayout {
        let mut layout = ValueLayout::default();
        for (at, name) in names.iter().enumerate() {
            match self.roles.get(name) {
                Some(&Role::Part(part)) => layout.parts.push((part, at)),
                Some(&Role::Column(column)) => layout.columns.push((column, at, self.table.columns[column].stored())),
                None => layout.others.push(at),
            }
        }
        layout.columns.sort_unstable();
        layout
    }

    /// The result of [`Self::read`] for the object of these values. Missing last values are null.
    ///
    /// `None` if the row needs that function, which also reports all errors.
    #[must_use]
    pub fn read_values(&self, layout: &ValueLayout, values: &[Option<Value>]) -> Option<RowMutation> {
        let (table, value_at) = (&self.table, |at: usize| values.get(at).and_then(Option::as_ref));
        if table.key.is_empty() || !table.spec.from.is_empty() || layout.others.iter().any(|at| value_at(*at).is_some()) {
            return None;
        }
        let (mut parts, mut sets) = (vec![None; table.key.len()], Vec::with_capacity(layout.columns.len()));
        for (part, at) in &layout.parts {
            if let Some(value) = value_at(*at) {
                parts[*part] = Some(read_back(value, table.key[*part].codec.ty)?.into_owned());
            }
        }
        for (column, at, qualifier) in &layout.columns {
            if let Some(value) = value_at(*at) {
                let column = &table.columns[*column];
                sets.push((column.family, qualifier.clone(), read_back(value, column.ty)?.to_cell()));
            }
        }
        self.mutation(parts, sets).ok().filter(|row| row.check().is_ok())
    }
}

/// The value of type `ty` that the JSON form of `value` gives.
fn read_back(value: &Value, ty: ValueType) -> Option<Cow<'_, Value>> {
    let is_unchanged = match value {
        Value::Int64(_) | Value::String(_) | Value::Bool(_) | Value::Bytes(_) | Value::Uuid(_) | Value::Decimal { .. } => true,
        Value::Float64(number) => !number.is_nan(),
        Value::Date(days) => PLAIN_DAYS.contains(&i64::from(*days)),
        Value::Timestamp(time) => PLAIN_DAYS.contains(&time.0.div_euclid(MICROS_PER_DAY)),
        Value::Json(_) | Value::Interval { .. } | Value::List(..) | Value::Struct(..) => false,
    };
    if is_unchanged && value.ty() == ty {
        return Some(Cow::Borrowed(value));
    }
    let mut json = String::new();
    value.write_json(&mut json);
    from_json(ty, serde_json::from_str::<&RawValue>(&json).ok()?).ok()?.map(Cow::Owned)
}
