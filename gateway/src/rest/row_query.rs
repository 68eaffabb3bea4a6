//! Row query planning: the parameters of a row request go in, and a read spec with its residual filter and projection comes out.

#[cfg(test)]
mod filter_tests;
mod params;
mod plain_key;
mod value_filter;

pub use params::{BOUNDS, RowParams};
pub use plain_key::{key_spec, plain_key};

use bytes::Bytes;
use cluster_client::rows::json::{JsonRows, Shape};
use cluster_client::rows::key_hash::KeyHash;
use cluster_client::rows::projection::Projection;
use cluster_client::rows::ranges::{KeyPartConstraint, key_ranges};
use cluster_client::rows::values::{from_text, shown, stored_key_part};
use common::ids::FamilyId;
use common::key::KeyRange;
use common::row::{Columns, ReadSpec, Row};
use common::schema::{KeyPart, Table};
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::value::{Value, ValueType};
use common::{Error, Result};
use params::{decode_base64, is_option, utf8};
use std::ops::Bound;
use value_filter::ValueFilter;

/// A read as its parameters ask for it.
#[derive(Debug)]
pub struct RowQuery {
    /// The rows; its limit is not set.
    pub spec: ReadSpec,
    /// Rows at most, if it says so.
    pub limit: Option<usize>,
    /// How rows are written.
    pub shape: Shape,
    /// Where the client wants to go on.
    pub page_token: Option<String>,
    /// The earlier time to read at.
    pub as_of: Option<Micros>,
    /// The values that rows must have.
    pub values: ValueFilter,
    /// A condition on the event time that the key cannot answer.
    filter: Option<TimeFilter>,
    /// The requested columns, if `spec` asks for more.
    projection: Option<Projection>,
}

/// Rows whose event time lies in a range.
#[derive(Clone, Debug, PartialEq)]
struct TimeFilter {
    source: TimeSource,
    range: TimeRange,
}

#[derive(Clone, Debug, PartialEq)]
enum TimeSource {
    Part(usize),
    Column(FamilyId, Bytes, ValueType),
}

impl RowQuery {
    /// Reads the parameters of a range read.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the parameter, its value and what to write.
    pub fn parse(rows: &JsonRows, params: &RowParams) -> Result<Self> {
        Parser { table: rows.table(), params }.query(rows)
    }

    /// Reads the parameters of a single row: all key parts, and options.
    ///
    /// # Errors
    /// As [`Self::parse`], and for a missing key part.
    pub fn one(rows: &JsonRows, params: &RowParams) -> Result<Self> {
        let parser = Parser { table: rows.table(), params };
        let missing = rows.table().key.iter().find(|p| !p.hidden && p.role.is_declared() && params.part(&p.name).is_none());
        if let Some(part) = missing {
            return Err(Error::invalid(format!("key part '{}' is missing: one row needs all of them", part.name)));
        }
        if !params.inferred_key().is_empty() {
            parser.inferred_range()?;
        } else if !rows.table().key.is_empty() && rows.table().key.iter().all(|part| part.hidden) {
            return Err(Error::invalid(format!("table '{}' has no key: read it with SQL, or scan …/rows", rows.table().name)));
        }
        if rows.table().key.is_empty() && params.part(Table::ROW_KEY).is_none() {
            return Err(Error::invalid("'row_key' is missing"));
        }
        if let Some(option) = params.first_of(&["from", "to", "prefix", "limit", "page_token", "order"]) {
            return Err(Error::invalid(format!("'{option}' does not go with the read of one row: use …/rows")));
        }
        if let Some(name) = params.filters().keys().next() {
            return Err(Error::invalid(format!("'where.{}' does not go with the read of one row: use …/rows", shown(name))));
        }
        let mut query = parser.query(rows)?;
        // A single key is looked up, and SSTables without it are left out by their filters; a prefix is scanned in all of them.
        if rows.table().key_schema().unsalted().iter().all(|part| params.part(&part.name).is_some()) {
            query.spec.ranges.iter_mut().for_each(|range| *range = KeyRange::single(&range.start));
        }
        Ok(query)
    }

    /// A row that was read, as it is returned; `None` if it is left out.
    ///
    /// # Errors
    /// As [`Self::passes`].
    pub fn select(&self, table: &Table, row: Row) -> Result<Option<Row>> {
        Ok(match &self.projection {
            _ if !self.passes(table, &row)? => None,
            Some(projection) => projection.apply(row, self.spec.keep_empty_rows),
            None => Some(row),
        })
    }

    /// Whether a row passes the conditions that its key range does not answer.
    ///
    /// # Errors
    /// `Corrupt` if key or cell do not decode.
    pub fn passes(&self, table: &Table, row: &Row) -> Result<bool> {
        if !self.values.passes(table, row)? {
            return Ok(false);
        }
        let Some(filter) = &self.filter else { return Ok(true) };
        let value = match &filter.source {
            TimeSource::Part(at) => table.key_schema().decode(&row.key)?.swap_remove(*at),
            TimeSource::Column(family, stored, ty) => {
                let cell = row.cells.iter().find(|c| c.family == *family && c.qualifier == *stored);
                cell.map(|c| Value::from_cell(*ty, &c.value)).transpose()?
            }
        };
        Ok(value.as_ref().and_then(instant).is_some_and(|t| filter.range.contains(t)))
    }

    /// Whether the answer has the values that were read, and nothing else of their cells.
    #[must_use]
    pub fn returns_read_values(&self) -> bool {
        self.shape == Shape::Values && self.filter.is_none() && self.values.is_empty() && self.projection.is_none()
    }

    /// Whether rows may be left out after they were read.
    #[must_use]
    pub fn filters(&self) -> bool {
        self.filter.is_some() || !self.values.is_empty() || (self.projection.is_some() && !self.spec.keep_empty_rows)
    }
}

/// The instant that a time or date begins at.
fn instant(value: &Value) -> Option<Micros> {
    match value {
        Value::Timestamp(t) => Some(*t),
        Value::Date(d) => i64::from(*d).checked_mul(DAY_MICROS).map(Micros),
        _ => None,
    }
}

struct Parser<'a> {
    table: &'a Table,
    params: &'a RowParams,
}

impl Parser<'_> {
    fn is_bounded(&self) -> bool {
        self.params.first_of(&["from", "to"]).is_some()
    }

    fn query(&self, rows: &JsonRows) -> Result<RowQuery> {
        let (mut allowed, parts) = (Vec::new(), self.given_parts()?);
        allowed.extend(parts);
        let (mut filter, mut event_time) = (None, None);
        let ranges = if self.table.key.is_empty() {
            self.raw_ranges()?
        } else {
            let next = allowed.len();
            match self.bounds(next)? {
                Some(Bounds::Key(bounds)) => allowed.push(bounds),
                Some(Bounds::Time(found)) => {
                    event_time = Some(found.range);
                    filter = Some(found);
                }
                None => {}
            }
            match self.params.text("prefix")? {
                Some(prefix) => self.prefix_ranges(&allowed[..next], prefix)?,
                None if !self.params.inferred_key().is_empty() && self.params.part_count() > 0 => vec![self.inferred_range()?],
                None => key_ranges(self.table.key_schema(), &allowed)?,
            }
        };
        let cells = self.flag("cells")?;
        let values = self.value_filter()?;
        let (columns, projection) = Projection::with_extra(self.columns(rows, filter.as_ref())?, values.columns(self.table));
        let spec = ReadSpec {
            ranges,
            reverse: self.reverse()?,
            columns,
            keep_empty_rows: !self.table.key.is_empty(),
            timestamps: self.time_range("cells_from", "cells_to")?,
            cells_per_column: u32::from(!cells),
            event_time,
            ..ReadSpec::default()
        };
        let shape = if cells { Shape::Cells } else { Shape::Values };
        Ok(RowQuery {
            spec,
            limit: self.limit()?,
            shape,
            page_token: self.params.text("page_token")?.map(str::to_owned),
            as_of: self.params.text("as_of")?.map(Micros::parse).transpose().map_err(|e| Error::invalid(format!("as_of: {e}")))?,
            values,
            filter,
            projection,
        })
    }

    fn visible(&self) -> impl Iterator<Item = &KeyPart> {
        self.table.key.iter().filter(|p| !p.hidden)
    }

    fn value_filter(&self) -> Result<ValueFilter> {
        let mut values = Vec::new();
        for (name, value) in self.params.filters() {
            let parameter = format!("where.{}", shown(name));
            if let Some(option) = self.params.first_of(&["cells_from", "cells_to"]) {
                return Err(Error::invalid(format!("'{parameter}' tests the newest value, so it cannot be combined with '{option}'")));
            }
            let part = self.visible().find(|part| part.name == *name).map(|part| part.codec.ty);
            let ty = part.or_else(|| self.table.column(name).map(|column| column.ty));
            let ty = ty.ok_or_else(|| Error::invalid(format!("{parameter}: there is no such key part or declared column")))?;
            if !ty.is_comparable() || ty == ValueType::Json {
                return Err(Error::invalid(format!("{parameter}: values of type {ty} cannot be compared here: use SQL, POST /v1/sql")));
            }
            values.push((name.clone(), typed_value(ty, &parameter, value)?));
        }
        Ok(ValueFilter(values))
    }

    /// The leading key parts that are given, each by its value.
    fn given_parts(&self) -> Result<Vec<KeyPartConstraint>> {
        let mut values = Vec::new();
        let mut gap: Option<&str> = None;
        for part in self.visible() {
            match (self.params.part(&part.name), gap) {
                (Some(value), None) => values
                    .push(KeyPartConstraint::OneOf(vec![value.map(|value| part_value(self.table, part, &part.name, value)).transpose()?])),
                (Some(_), Some(missing)) => return Err(missing_predecessor(&part.name, missing)),
                (None, _) => gap = gap.or(Some(&part.name)),
            }
        }
        Ok(values)
    }

    fn inferred_range(&self) -> Result<KeyRange> {
        let values = self.params.inferred_key().iter().map(|(name, ty)| match self.params.part(name) {
            Some(value) => value.map(|value| typed_value(*ty, name, value)).transpose(),
            None => Err(Error::invalid(format!(
                "key part '{name}' is missing: an inferred key needs all its parts; declare `key` to read by a prefix"
            ))),
        });
        KeyHash::of_values(&values.collect::<Result<Vec<_>>>()?).range(self.table)
    }

    /// What `from` and `to` bound: the next key part, or the event time.
    fn bounds(&self, next: usize) -> Result<Option<Bounds>> {
        if !self.is_bounded() {
            return Ok(None);
        }
        if let Some(source) = self.time_behind(next) {
            let range = self.time_range("from", "to")?;
            return Ok(Some(Bounds::Time(TimeFilter { source, range })));
        }
        let Some(part) = self.visible().nth(next) else {
            return Err(Error::invalid("'from' and 'to' have nothing to bound: all key parts are given"));
        };
        // An empty bound of a nullable part is no bound.
        let bound = |name: &str| self.params.option(name).filter(|value| !value.is_empty() || !part.codec.nullable);
        let at = |name: &str| bound(name).map(|value| part_value(self.table, part, name, value)).transpose();
        let lower = at("from")?.map_or(Bound::Unbounded, Bound::Included);
        let upper = at("to")?.map_or(Bound::Unbounded, Bound::Excluded);
        Ok(Some(Bounds::Key(KeyPartConstraint::Between(lower, upper))))
    }

    /// The table's time column, if it is not the key part number `next` nor one in front of it.
    fn time_behind(&self, next: usize) -> Option<TimeSource> {
        let name = self.table.time_column.as_deref()?;
        match self.table.key_part(name) {
            Some((at, _)) => self.visible().skip(next + 1).any(|part| part.name == name).then_some(TimeSource::Part(at)),
            None => self.table.column(name).map(|c| TimeSource::Column(c.family, c.stored(), c.ty)),
        }
    }

    fn time_range(&self, from: &str, to: &str) -> Result<TimeRange> {
        let at = |name: &str, open| match self.params.text(name)? {
            Some(text) => Micros::parse(text).map_err(|e| invalid_value(name, text, &e)),
            None => Ok(open),
        };
        Ok(TimeRange { start: at(from, Micros::MIN)?, end: at(to, Micros::MAX)? })
    }

    /// The keys whose next part, a text, begins with `prefix`.
    fn prefix_ranges(&self, given: &[KeyPartConstraint], prefix: &str) -> Result<Vec<KeyRange>> {
        if self.is_bounded() {
            return Err(Error::invalid("'prefix' cannot be combined with 'from' or 'to'"));
        }
        let values: Vec<_> = given.iter().map(|a| if let KeyPartConstraint::OneOf(v) = a { v[0].clone() } else { None }).collect();
        let part = self.visible().nth(given.len()).filter(|p| matches!(p.codec.ty, ValueType::String | ValueType::Json));
        let Some(part) = part else {
            return Err(Error::invalid("'prefix' needs a next key part of type string"));
        };
        let value = if part.codec.ty == ValueType::Json { Value::Json(prefix.into()) } else { Value::String(prefix.into()) };
        let range = |mut key: Vec<u8>| {
            part.codec.encode(Some(&value), &mut key)?;
            // Without the two bytes that end a text, this is where all longer ones begin.
            Ok(KeyRange::prefix(&key[..key.len() - 2]))
        };
        self.table.key_schema().prefixes(&values)?.into_iter().map(range).collect()
    }

    /// Ranges of a table without key parts, whose keys are the bytes of the parameters.
    fn raw_ranges(&self) -> Result<Vec<KeyRange>> {
        let bound = |name: &str| self.params.option(name).map(Bytes::copy_from_slice);
        match (self.params.part(Table::ROW_KEY).flatten(), self.params.option("prefix"), self.is_bounded()) {
            (None, None, _) => Ok(vec![KeyRange { start: bound("from").unwrap_or_default(), end: bound("to") }]),
            (Some(key), None, false) => Ok(vec![KeyRange::single(key)]),
            (None, Some(prefix), false) => Ok(vec![KeyRange::prefix(prefix)]),
            _ => Err(Error::invalid("give one of 'row_key', 'prefix', or 'from' and 'to'")),
        }
    }

    fn columns(&self, rows: &JsonRows, filter: Option<&TimeFilter>) -> Result<Columns> {
        let Some(names) = self.params.text("columns")? else { return Ok(Columns::All) };
        let mut columns = rows.columns(names.split(',').map(str::trim).filter(|n| !n.is_empty()))?;
        if let (Columns::Some(list), Some(TimeSource::Column(family, stored, _))) = (&mut columns, filter.map(|f| &f.source)) {
            list.push((*family, Some(stored.clone())));
        }
        Ok(columns)
    }

    /// Whether the asked order is against the key's. It is that of the first part which is not given.
    fn reverse(&self) -> Result<bool> {
        let given = self.visible().take_while(|p| self.params.part(&p.name).is_some()).count();
        let descending = self.visible().nth(given).is_some_and(|p| p.codec.descending);
        match self.params.text("order")? {
            None => Ok(false),
            Some("asc") => Ok(descending),
            Some("desc") => Ok(!descending),
            Some(other) => Err(Error::invalid(format!("order: '{}' is invalid: write asc or desc", shown(other)))),
        }
    }

    fn flag(&self, name: &str) -> Result<bool> {
        match self.params.text(name)? {
            None | Some("false") => Ok(false),
            Some("true" | "") => Ok(true),
            Some(other) => Err(Error::invalid(format!("{name}: '{}' is neither true nor false", shown(other)))),
        }
    }

    fn limit(&self) -> Result<Option<usize>> {
        let Some(text) = self.params.text("limit")? else { return Ok(None) };
        match text.parse() {
            Ok(n) if n > 0 => Ok(Some(n)),
            _ => Err(Error::invalid(format!("limit: '{}' is not a positive number of rows", shown(text)))),
        }
    }
}

/// The value of a key part, or a bound of it, in the parameter `name`.
fn part_value(table: &Table, part: &KeyPart, name: &str, value: &[u8]) -> Result<Value> {
    stored_key_part(table, typed_value(part.codec.ty, name, value)?)
}

fn typed_value(ty: ValueType, name: &str, value: &[u8]) -> Result<Value> {
    if ty == ValueType::Bytes {
        return Ok(Value::Bytes(decode_base64(name, value)?.into()));
    }
    let text = utf8(name, value)?;
    from_text(ty, text).map_err(|e| invalid_value(name, text, &e))
}

fn invalid_value(name: &str, text: &str, reason: &str) -> Error {
    let hint = if text.contains(' ') { " (+ in a URL is a space: write a plus sign as %2B)" } else { "" };
    Error::invalid(format!("{name}: {reason}{hint}"))
}

fn missing_predecessor(name: &str, missing: &str) -> Error {
    let hint = if is_option(name) { format!("; for the option of this name write 'option.{name}'") } else { String::new() };
    Error::invalid(format!("'{name}' is given without '{missing}', which comes before it in the key{hint}"))
}

/// What `from` and `to` mean in a read.
enum Bounds {
    Key(KeyPartConstraint),
    Time(TimeFilter),
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::TableKind;

    #[test]
    fn one_row_is_a_single_key_unless_a_hidden_part_follows() {
        let spec = serde_json::from_str(r#"{"name": "app.rows", "key": [{"id": "int64"}]}"#).unwrap();
        let mut table = Table::create(TableId(1), TableKind::Raw, spec).unwrap();
        let key = table.key_schema().encode(&[Some(Value::Int64(7))]).unwrap();
        let params = RowParams::parse(&table, "id=7").unwrap();
        let ranges = |table: &Table| RowQuery::one(&JsonRows::new(table.clone().into()), &params).unwrap().spec.ranges;
        assert_eq!(ranges(&table), [KeyRange::single(&key)]);
        table.key.push(KeyPart { name: "tie".into(), hidden: true, ..table.key[0].clone() });
        assert_eq!(ranges(&table), [KeyRange::prefix(&key)]);
    }
}
