//! The target of a write: a table with a list of its columns. Rows pass through REST's JSON codec, so both store the same cells.

use super::image::named_cells;
use crate::values::{Datum, assign};
use cluster_client::rows::json::{JsonRows, ValueLayout};
use common::row::{Mutation, Row, RowMutation};
use common::schema::{ColumnConstraints, Generated, Table};
use common::time::{Micros, TimeRange};
use common::value::text::write_string;
use common::value::{Value, ValueType};
use common::{Reason, Result};
use query::client::PgType;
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
    wire_type: PgType,
    role: Role,
    constraints: Option<ColumnConstraints>,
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
        Ok(Self { ty, wire_type: ty.into(), role, constraints: table.spec.constraints.get(name).cloned() })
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
        Ok(Self { codec: JsonRows::new(table), layout: OnceLock::new(), listed: names.len(), names, columns })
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
            (datum, column) => !crate::values::is_rounded(datum, column.ty, zone),
        }
    }

    /// The assignment cast to a column.
    pub(crate) fn value(&self, at: usize, datum: Datum, zone: SessionZone) -> Result<Option<Value>> {
        let value = assign(datum, self.columns[at].ty, zone).map_err(|e| e.context(format_args!("column \"{}\"", self.names[at])))?;
        Ok(value.filter(|value| !matches!(value, Value::Json(text) if text == "null")))
    }

    /// Casts the values of a row. `None` stands for the column's default.
    pub(crate) fn values(&self, row: Vec<Option<Datum>>, zone: SessionZone, now: Micros) -> Result<Values> {
        let value = |(at, (datum, column)): (usize, (Option<Datum>, &TargetColumn))| match datum {
            Some(datum) => self.value(at, datum, zone),
            None => column.constraints.as_ref().map_or(Ok(None), |rules| rules.default_value(column.ty, now)),
        };
        row.into_iter().zip(&self.columns).enumerate().map(value).collect()
    }

    /// The mutation that sets the first columns to `values`.
    pub(crate) fn row(&self, values: &[Option<Value>]) -> Result<RowMutation> {
        let Some(mut row) = self.codec.read_values(self.layout.get_or_init(|| self.codec.layout(&self.names)), values) else {
            return self.encode(String::from("{"), values);
        };
        row.mutations.splice(..0, self.check(values)?);
        Ok(row)
    }

    /// The mutation that assigns `values` to an existing row. It replaces maps, which [`Self::row`] merges.
    pub(crate) fn update(&self, old: &Row, values: &[Option<Value>]) -> Result<RowMutation> {
        let (table, mut row) = (self.table(), self.encode(self.unassigned_key(old)?, values)?);
        if row.key != old.key && !table.spec.has_row_id() {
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
        Ok(RowMutation { key: old.key.clone(), ..row })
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
