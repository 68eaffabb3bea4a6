//! The target of a write: a table with a list of its columns. Rows pass through REST's JSON codec, so both store the same cells.

use super::image::named_cells;
use crate::values::{Datum, assign_declared, is_rounded};
use cluster_client::rows::json::{JsonRows, ValueLayout};
use common::row::{Mutation, Row, RowMutation};
use common::schema::{ColumnConstraints, Generated, SqlType, Table};
use common::time::{Micros, TimeRange};
use common::value::text::write_string;
use common::value::{Value, ValueType};
use common::{Reason, Result};
use query::client::{PgType, Scalar};
use serde_json::value::RawValue;
use sql_dialect::client::SessionZone;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};

/// The values of a row, in the order of a target's columns.
pub(crate) type Values = Vec<Option<Value>>;

/// Whether a table has the rules of one created in SQL: `INSERT` is no upsert.
pub(crate) fn is_relational(table: &Table) -> bool {
    table.spec.strict_insert || table.spec.has_row_id()
}

enum Role {
    KeyPart {
        is_nullable: bool,
    },
    /// The key of a table without key parts.
    RowKey,
    /// A declared column, with the mutation that makes it null.
    Declared(Mutation),
    /// The map of undeclared attributes.
    Attributes,
    /// The map of a column family, in a table without key parts.
    Family,
}

struct TargetColumn {
    ty: ValueType,
    declared: Option<SqlType>,
    /// The precision of a timestamp in the key, if values are not rounded to it. That could make two keys equal.
    ignored_precision: Option<u8>,
    wire_type: PgType,
    role: Role,
    constraints: Option<ColumnConstraints>,
}

/// As in PostgreSQL, an assignment cuts a text that exceeds its length only by spaces.
fn without_surplus_spaces(mut datum: Datum, column: &TargetColumn) -> Datum {
    if let (Datum::Text(text), Some(length)) = (&mut datum, column.constraints.as_ref().and_then(|rules| rules.max_length))
        && let Some((end, _)) = text.char_indices().nth(length as usize)
        && text[end..].bytes().all(|byte| byte == b' ')
    {
        text.truncate(end);
    }
    datum
}

/// A table with the columns that a statement writes.
pub struct Target {
    codec: JsonRows,
    /// Of `names`, once they are complete.
    layout: OnceLock<ValueLayout>,
    names: Vec<String>,
    columns: Vec<TargetColumn>,
    /// The number of columns that the statement lists. An insert adds those with constraints, key parts first.
    listed: usize,
    /// About the first value that does not fit its declared type.
    pub(crate) warning: OnceLock<String>,
}

impl TargetColumn {
    fn of(table: &Table, name: &str) -> Result<Self> {
        let part = table.key_part(name).filter(|(_, part)| !part.hidden);
        let (ty, role) = match (part, table.column(name), table.family(name).filter(|family| !family.hidden)) {
            (Some((_, part)), ..) => (part.codec.ty, Role::KeyPart { is_nullable: part.codec.nullable }),
            _ if table.key.is_empty() && name == Table::ROW_KEY => (ValueType::Bytes, Role::RowKey),
            (_, Some(column), _) => {
                let clear = Mutation::DeleteColumn { family: column.family, qualifier: column.stored(), timestamps: TimeRange::ALL };
                (column.ty, Role::Declared(clear))
            }
            (.., Some(_)) if table.key.is_empty() => (ValueType::Json, Role::Family),
            (.., Some(family)) if table.undeclared == Some(family.id) => (ValueType::Json, Role::Attributes),
            _ => return Err(Reason::UndefinedColumn.error(format!("column \"{name}\" of \"{}\" does not exist", table.name))),
        };
        let mut declared = table.spec.sql_types.get(name).copied();
        let ignored_precision = match &mut declared {
            Some(SqlType::Timestamp(digits) | SqlType::Timestamptz(digits)) if part.is_some() && !table.spec.strict_types => digits.take(),
            _ => None,
        };
        let wire_type = match declared {
            Some(SqlType::Time(_)) => Scalar::Time.into(),
            Some(SqlType::Timestamp(_)) => Scalar::Timestamp.into(),
            _ => ty.into(),
        };
        Ok(Self { ty, declared, ignored_precision, wire_type, role, constraints: table.spec.constraints.get(name).cloned() })
    }
}

impl Target {
    /// Without `names`, the columns are those of `SELECT *`.
    pub(crate) fn new(table: Arc<Table>, names: Option<&[String]>) -> Result<Self> {
        let names = names.map_or_else(|| table.arrow_schema().fields().iter().map(|field| field.name().clone()).collect(), <[_]>::to_vec);
        let mut seen = HashSet::new();
        if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
            return Err(Reason::DuplicateColumn.error(format!("column \"{name}\" specified more than once")));
        }
        let columns = names.iter().map(|name| TargetColumn::of(&table, name)).collect::<Result<_>>()?;
        Ok(Self { codec: JsonRows::new(table), layout: OnceLock::new(), warning: OnceLock::new(), listed: names.len(), names, columns })
    }

    /// The target of new rows that have `width` values, or one for each column.
    pub(crate) fn of_insert(table: Arc<Table>, names: Option<&[String]>, width: Option<usize>) -> Result<Self> {
        let mut target = Self::new(table.clone(), names)?;
        let (count, width) = (target.listed, width.unwrap_or(target.listed));
        if width > count || (width < count && names.is_some()) {
            return Err(Reason::SyntaxError.error(format!("INSERT has {width} expressions for {count} target columns")));
        }
        target.names.truncate(width);
        target.columns.truncate(width);
        let mut others: Vec<_> = table.spec.constraints.keys().filter(|name| !target.names.contains(name)).collect();
        others.sort_by_key(|name| table.key_part(name).is_none());
        for name in others {
            target.columns.push(TargetColumn::of(&table, name)?);
            target.names.push(name.clone());
        }
        Ok(Self { listed: width, ..target })
    }

    /// The listed columns.
    pub fn names(&self) -> &[String] {
        &self.names[..self.listed]
    }

    /// The number of all columns.
    pub(crate) fn width(&self) -> usize {
        self.columns.len()
    }

    /// The number of first columns that an upsert writes. The others get their defaults only in a new row.
    pub(crate) fn upsert_width(&self) -> usize {
        self.listed + self.columns[self.listed..].iter().take_while(|column| matches!(column.role, Role::KeyPart { .. })).count()
    }

    /// The positions and the names of the columns whose default is a serial number.
    pub(crate) fn serials(&self) -> Vec<(usize, &String)> {
        let is_serial = |at: usize| self.columns[at].constraints.as_ref().is_some_and(|rules| rules.generated == Some(Generated::Serial));
        self.names.iter().enumerate().filter(|(at, _)| is_serial(*at)).collect()
    }

    /// Refuses a value for a column that is `GENERATED ALWAYS`. `is_given` says whether a listed column gets one.
    pub(crate) fn check_identities(&self, is_given: impl Fn(usize) -> bool) -> Result<()> {
        let is_always = |at: &usize| self.columns[*at].constraints.as_ref().is_some_and(|rules| rules.always);
        let Some(name) = (0..self.listed).filter(is_always).find(|at| is_given(*at)).map(|at| &self.names[at]) else { return Ok(()) };
        Err(Reason::GeneratedAlways
            .error(format!("column \"{name}\" is GENERATED ALWAYS: write DEFAULT, or INSERT with OVERRIDING SYSTEM VALUE")))
    }

    /// The names of a table's visible key columns.
    pub(crate) fn key_of(table: &Table) -> Vec<String> {
        let parts = table.key.iter().filter(|part| !part.hidden).map(|part| part.name.clone());
        parts.chain(table.key.is_empty().then(|| Table::ROW_KEY.to_owned())).collect()
    }

    /// The table.
    pub fn table(&self) -> &Arc<Table> {
        self.codec.table()
    }

    /// The type in which a client sends a column.
    pub fn wire_type(&self, column: usize) -> PgType {
        self.columns[column].wire_type
    }

    /// The fields that a row of `COPY` must have. A last column of undeclared attributes may be left out.
    pub fn required_fields(&self) -> usize {
        self.listed - usize::from(self.columns[..self.listed].last().is_some_and(|column| matches!(column.role, Role::Attributes)))
    }

    /// Whether a key column can hold this value exactly. `id = 1.5` must not delete the row 2.
    pub(crate) fn can_equal(&self, column: usize, datum: &Datum, zone: SessionZone) -> bool {
        match (datum, &self.columns[column]) {
            (Datum::Null, column) => matches!(column.role, Role::KeyPart { is_nullable: true }),
            (datum, TargetColumn { ty, declared: Some(declared), .. }) if declared.precision().is_some() => {
                let exact = match declared {
                    SqlType::Time(_) => SqlType::Time(None),
                    SqlType::Timestamp(_) => SqlType::Timestamp(None),
                    _ => SqlType::Timestamptz(None),
                };
                let value = |declared| assign_declared(datum.clone(), *ty, Some(declared), zone).ok();
                value(*declared) == value(exact)
            }
            (datum, column) => !is_rounded(datum, column.ty, zone),
        }
    }

    /// The assignment cast to a column.
    pub(crate) fn value(&self, at: usize, datum: Datum, zone: SessionZone) -> Result<Option<Value>> {
        let (TargetColumn { ty, declared, ignored_precision, role, .. }, name) = (&self.columns[at], &self.names[at]);
        if matches!(declared, Some(SqlType::Numeric(_))) && is_rounded(&datum, *ty, zone) {
            self.warning.get_or_init(|| format!("column \"{name}\" is stored as {ty}, so a value is rounded: declare numeric(p, s)"));
        }
        let value = assign_declared(datum, *ty, *declared, zone).map_err(|e| e.context(format_args!("column \"{name}\"")))?;
        if let Some(wider) = declared.zip(value.as_ref()).and_then(|(declared, value)| declared.wider_for(value)) {
            self.codec.table().check_value(name, value.as_ref())?;
            self.warning
                .get_or_init(|| format!("a value is out of range for column \"{name}\", so reads can fail: ALTER its TYPE to {wider}"));
        }
        if let (Some(digits), Some(Value::Timestamp(at))) = (ignored_precision, &value)
            && at.0 % 10_i64.pow(6 - u32::from(*digits)) != 0
        {
            self.warning.get_or_init(|| format!("the key column \"{name}\" is not rounded to its precision: set the option strict_types"));
        }
        Ok(value.filter(|value| matches!(role, Role::Declared(_)) || !is_json_null(value)))
    }

    /// Casts the values of a row. `None` stands for the column's default.
    pub(crate) fn values(&self, row: Vec<Option<Datum>>, zone: SessionZone, now: Micros) -> Result<Values> {
        let value = |(at, (datum, column)): (usize, (Option<Datum>, &TargetColumn))| match datum {
            Some(datum) => self.value(at, without_surplus_spaces(datum, column), zone),
            None => match &column.constraints {
                Some(rules) if rules.generated == Some(Generated::Now) => self.value(at, Datum::Instant(now.0), zone),
                Some(rules) if rules.generated == Some(Generated::Utc) => self.value(at, Datum::WallClock(now.0), zone),
                Some(rules) => rules.default_value(column.ty, now),
                None => Ok(None),
            },
        };
        row.into_iter().zip(&self.columns).enumerate().map(value).collect()
    }

    /// The mutation that sets the first columns to `values`.
    pub(crate) fn row(&self, values: &[Option<Value>]) -> Result<RowMutation> {
        let direct = self.codec.read_values(self.layout.get_or_init(|| self.codec.layout(&self.names)), values);
        let Some(mut row) = direct.filter(|_| !values.iter().flatten().any(is_json_null)) else {
            return self.encode(String::from("{"), values);
        };
        row.mutations.splice(..0, self.check(values)?);
        Ok(row)
    }

    /// The mutation that assigns `values` to an existing row. It replaces maps, which [`Self::row`] merges. It has the new key.
    pub(crate) fn update(&self, old: &Row, values: &[Option<Value>]) -> Result<RowMutation> {
        let (table, mut row) = (self.table(), self.encode(self.unassigned_key(old)?, values)?);
        if table.spec.has_row_id() {
            row.key = old.key.clone();
        } else if row.key != old.key && !is_relational(table) {
            let (name, key) = (&table.name, Self::key_of(table).join(", "));
            let advice = "INSERT the row with its new key, and DELETE the old one";
            return Err(Reason::FeatureNotSupported.error(format!("the key ({key}) of a row of '{name}' cannot change: {advice}")));
        }
        let maps = self.names.iter().zip(&self.columns).filter(|(_, column)| matches!(column.role, Role::Attributes | Role::Family));
        let entries = maps.filter_map(|(name, _)| table.family(name)).flat_map(|family| named_cells(old, family.id));
        let cleared = entries.map(|(_, cell)| Mutation::DeleteColumn {
            family: cell.family,
            qualifier: cell.qualifier.clone(),
            timestamps: TimeRange::ALL,
        });
        row.mutations.splice(..0, cleared);
        Ok(row)
    }

    /// An open JSON object with the key columns of a row that are not among this target's.
    fn unassigned_key(&self, row: &Row) -> Result<String> {
        let (table, mut object) = (self.table(), String::from("{"));
        if table.key.is_empty() {
            if !self.names.iter().any(|name| name == Table::ROW_KEY) {
                write_row_key(&Value::Bytes(row.key.clone()), &mut object);
            }
            return Ok(object);
        }
        for (part, value) in table.key.iter().zip(table.key_schema().decode(&row.key)?) {
            if let Some(value) = value.filter(|_| !part.hidden && !self.names.contains(&part.name)) {
                value.write_json(member(&mut object, &part.name));
            }
        }
        Ok(object)
    }

    /// Checks the constraints, and returns the mutations that clear the null columns.
    fn check(&self, values: &[Option<Value>]) -> Result<Vec<Mutation>> {
        let (table, mut cleared) = (self.table(), Vec::new());
        for ((name, column), value) in self.names.iter().zip(&self.columns).zip(values) {
            if column.constraints.as_ref().is_some_and(|rules| value.is_none() || rules.max_length.is_some()) {
                table.check_value(name, value.as_ref())?;
            }
            match (value, &column.role) {
                (None, Role::Declared(clear)) if !table.spec.append_only => cleared.push(clear.clone()),
                (None, Role::KeyPart { is_nullable: false }) if !table.spec.from.contains_key(name) => {
                    return Err(Reason::NotNullViolation.error(format!("key part '{name}' of '{}' is missing or null", table.name)));
                }
                _ => {}
            }
        }
        Ok(cleared)
    }

    fn encode(&self, mut object: String, values: &[Option<Value>]) -> Result<RowMutation> {
        let cleared = self.check(values)?;
        for ((name, column), value) in self.names.iter().zip(&self.columns).zip(values) {
            match (value, &column.role) {
                (None, _) => {}
                (Some(value), Role::Attributes) => self.write_attributes(name, &value.to_text(), &mut object)?,
                (Some(value), Role::RowKey) => write_row_key(value, &mut object),
                (Some(value), _) => value.write_json(member(&mut object, name)),
            }
        }
        object.push('}');
        let mut row = self.codec.read(&object)?;
        row.mutations.splice(..0, cleared);
        // The codec takes the document `null` for a missing value.
        let nulls =
            self.names.iter().zip(values).filter_map(|(name, value)| value.as_ref().filter(|value| is_json_null(value)).zip(Some(name)));
        for (value, column) in nulls.filter_map(|(value, name)| Some((value.to_cell(), self.table().column(name)?))) {
            let timestamp = self.table().key_schema().event_time(&row.key);
            row.mutations.push(Mutation::Set { family: column.family, qualifier: column.stored(), timestamp, value });
        }
        Ok(row)
    }

    /// The codec takes undeclared attributes as members of the row itself.
    fn write_attributes(&self, column: &str, document: &str, object: &mut String) -> Result<()> {
        let invalid = |problem: &str| Reason::DataException.error(format!("column \"{column}\": {problem}"));
        let attributes: BTreeMap<String, &RawValue> = serde_json::from_str(document).map_err(|_| invalid("write a JSON object"))?;
        for (name, value) in attributes {
            if self.table().spec.type_of(&name).is_some() {
                return Err(invalid(&format!("\"{name}\" is a declared column, so give its value there")));
            }
            member(object, &name).push_str(value.get());
        }
        Ok(())
    }
}

fn is_json_null(value: &Value) -> bool {
    matches!(value, Value::Json(text) if text == "null")
}

fn write_row_key(key: &Value, object: &mut String) {
    member(object, Table::ROW_KEY).push_str(&format!("{{\"base64\":\"{}\"}}", key.to_text()));
}

/// Starts a member of an open JSON object.
fn member<'a>(object: &'a mut String, name: &str) -> &'a mut String {
    if object.len() > 1 {
        object.push(',');
    }
    write_string(name, object);
    object.push(':');
    object
}
