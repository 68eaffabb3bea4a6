//! Table specs from DDL: applies the actions of `CREATE TABLE` and `ALTER TABLE`, with PostgreSQL's errors.

use super::cursor::unsupported;
use super::syntax::{Action, ColumnDefinition, ColumnType, DefaultValue};
use super::table_constraints;
use common::schema::{ColumnConstraints, ColumnSpec, DATA_FAMILY, Generated, KeyPartSpec, Origin, PartRole, ROW_ID, SqlType, TableSpec};
use common::value::ValueType;
use common::{Error, Reason, Result};

/// The most columns that DDL gives a table. It is PostgreSQL's limit.
const MAX_COLUMNS: usize = 1_600;

/// A table without columns and without a primary key.
#[must_use]
pub fn new_spec(name: &str) -> TableSpec {
    let (key, origin) = (TableSpec::row_id_key(), Some(Origin::Sql));
    TableSpec { key, origin, undeclared: Some("none".into()), strict_insert: true, ..TableSpec::named(name) }
}

/// The key parts and declared columns, in the order of `SELECT *`.
#[must_use]
pub fn visible_columns(spec: &TableSpec) -> Vec<String> {
    let stored = spec.key.iter().filter(|part| !part.hidden).map(|part| &part.name).chain(spec.columns.iter().map(|column| &column.name));
    spec.column_order.iter().chain(stored.filter(|name| !spec.column_order.contains(name))).cloned().collect()
}

/// The error for a column that a table lacks.
#[must_use]
pub fn no_column(spec: &TableSpec, column: &str) -> Error {
    Reason::UndefinedColumn.error(format!("column \"{column}\" of relation \"{}\" does not exist", spec.name))
}

fn duplicate(spec: &TableSpec, column: &str) -> Error {
    Reason::DuplicateColumn.error(format!("column \"{column}\" of relation \"{}\" already exists", spec.name))
}

/// Applies an action on columns or on the key. Returns a notice if it is skipped. Defaults must have been evaluated.
///
/// # Errors
/// `InvalidArgument` with PostgreSQL's reason.
pub fn alter_spec(spec: &mut TableSpec, action: &Action) -> Result<Option<String>> {
    match action {
        Action::AddColumn { column, if_not_exists: true } if spec.type_of(&column.name).is_some() => {
            return Ok(Some(format!("{}, skipping", duplicate(spec, &column.name))));
        }
        Action::DropColumn { name, if_exists: true, .. } if spec.type_of(name).is_none() => {
            return Ok(Some(format!("{}, skipping", no_column(spec, name))));
        }
        Action::AddColumn { column, .. } => add_column(spec, column)?,
        Action::DropColumn { name, .. } => change_column(spec, name, None)?,
        Action::RenameColumn { from, to } => change_column(spec, from, Some(to))?,
        Action::SetDefault { column, default } => set_default(spec, column, default.as_ref())?,
        Action::SetNotNull { column, not_null } => set_not_null(spec, column, *not_null)?,
        Action::DropIdentity(column) if spec.constraints.get(column).is_some_and(|rule| rule.generated == Some(Generated::Serial)) => {
            set_default(spec, column, None)?;
        }
        Action::DropIdentity(column) => {
            return type_of(spec, column).map(|_| Some(format!("column \"{column}\" is not an identity column, skipping")));
        }
        Action::AddConstraint { name, columns, rule, time_zone, .. } => {
            columns.iter().try_for_each(|column| type_of(spec, column).map(drop))?;
            table_constraints::add(spec, name.as_ref(), columns.clone(), rule, time_zone.clone())?;
        }
        Action::DropConstraint { name, if_exists } => return table_constraints::remove(spec, name, *if_exists),
        Action::Like { .. } => return Err(Reason::SyntaxError.error("LIKE belongs in CREATE TABLE")),
        Action::SetType { column, ty, .. } => set_type(spec, column, *ty)?,
        Action::AddPrimaryKey(columns) => add_key(spec, columns)?,
        Action::SetOptions(_) | Action::ResetOptions(_) => return Err(Error::internal("the executor applies the options of a table")),
    }
    spec.constraints.retain(|_, constraints| *constraints != ColumnConstraints::default());
    Ok(None)
}

fn type_of(spec: &TableSpec, column: &str) -> Result<ValueType> {
    spec.type_of(column).ok_or_else(|| no_column(spec, column))
}

fn check_free(spec: &TableSpec, column: &str) -> Result<()> {
    if column == ROW_ID {
        return Err(Reason::DuplicateColumn.error(format!("column name \"{ROW_ID}\" conflicts with a system column name")));
    }
    if spec.type_of(column).is_some() { Err(duplicate(spec, column)) } else { Ok(()) }
}

fn add_column(spec: &mut TableSpec, ColumnDefinition { name, ty, not_null, default }: &ColumnDefinition) -> Result<()> {
    check_free(spec, name)?;
    if spec.columns.len() >= MAX_COLUMNS {
        return Err(Reason::TooManyColumns.error(format!("tables can have at most {MAX_COLUMNS} columns")));
    }
    if spec.dropped_columns.contains(name) {
        return Err(unsupported(&format!("dropping and adding \"{name}\" in one statement"), "use two statements"));
    }
    spec.columns.push(ColumnSpec { name: name.clone(), ty: ty.stored, family: DATA_FAMILY.into(), qualifier: None });
    spec.constraints
        .insert(name.clone(), ColumnConstraints { not_null: *not_null, max_length: ty.max_length, ..ColumnConstraints::default() });
    set_sql_type(spec, name, ty.sql);
    set_default(spec, name, default.as_ref())
}

fn change_column(spec: &mut TableSpec, old: &str, new: Option<&str>) -> Result<()> {
    type_of(spec, old)?;
    new.map_or(Ok(()), |new| check_free(spec, new))?;
    spec.check_column_change(old, new)?;
    if let Some(new) = new {
        table_constraints::rename_column(spec, old, new);
    }
    spec.change_column(old, new);
    match new {
        Some(new) => drop(spec.renamed_columns.insert(new.to_owned(), old.to_owned())),
        None => spec.dropped_columns.push(old.to_owned()),
    }
    Ok(())
}

fn set_default(spec: &mut TableSpec, column: &str, default: Option<&DefaultValue>) -> Result<()> {
    let ty = type_of(spec, column)?;
    let constraints = spec.constraints.entry(column.to_owned()).or_default();
    (constraints.always, constraints.start) =
        if let Some(DefaultValue::Identity { always, start }) = default { (*always, *start) } else { (false, None) };
    (constraints.default, constraints.generated) = match default {
        Some(DefaultValue::Identity { .. }) if Generated::Serial.fits(ty) => (None, Some(Generated::Serial)),
        None => (None, None),
        Some(DefaultValue::Constant(text)) => (Some(text.clone()), None),
        Some(DefaultValue::Generated(generated)) if generated.fits(ty) => (None, Some(*generated)),
        Some(DefaultValue::Today) if ty == ValueType::Date => (None, Some(Generated::Now)),
        Some(_) => {
            return Err(Reason::DatatypeMismatch.error(format!("column \"{column}\" is of type {ty}, but its default is of another type")));
        }
    };
    Ok(())
}

fn set_not_null(spec: &mut TableSpec, column: &str, not_null: bool) -> Result<()> {
    type_of(spec, column)?;
    match spec.key.iter().find(|part| part.name == column) {
        Some(part) if part.nullable == not_null => {
            return Err(Reason::InvalidTableDefinition.error(format!("column \"{column}\" is in a primary key")));
        }
        Some(_) => {}
        None => spec.constraints.entry(column.to_owned()).or_default().not_null = not_null,
    }
    Ok(())
}

/// The executor rewrites the rows if they do not fit.
fn set_type(spec: &mut TableSpec, column: &str, new: ColumnType) -> Result<()> {
    type_of(spec, column)?;
    spec.columns.iter_mut().filter(|declared| declared.name == column).for_each(|declared| declared.ty = new.stored);
    if let Some(part) = spec.key.iter_mut().find(|part| part.name == column && part.ty != new.stored) {
        part.ty = key_type(new.stored)?;
    }
    spec.constraints.entry(column.to_owned()).or_default().max_length = new.max_length;
    set_sql_type(spec, column, new.sql);
    Ok(())
}

/// A `real` in a key is a double, because statements must read keys exactly.
fn set_sql_type(spec: &mut TableSpec, column: &str, ty: Option<SqlType>) {
    match ty.filter(|ty| *ty != SqlType::Real || spec.key.iter().all(|part| part.name != column)) {
        Some(ty) => spec.sql_types.insert(column.to_owned(), ty),
        None => spec.sql_types.remove(column),
    };
}

/// Equal intervals and equal JSON documents can have different bytes.
fn key_type(ty: ValueType) -> Result<ValueType> {
    if !ty.can_be_key() || matches!(ty, ValueType::Json | ValueType::Interval) {
        return Err(unsupported(&format!("a primary key of type {ty}"), "use a number, text, time or UUID"));
    }
    Ok(ty)
}

fn add_key(spec: &mut TableSpec, columns: &[(String, bool)]) -> Result<()> {
    if !spec.has_row_id() {
        return Err(Reason::InvalidTableDefinition.error(format!("multiple primary keys for table \"{}\" are not allowed", spec.name)));
    }
    let order = visible_columns(spec);
    (spec.key, spec.column_order) = Default::default();
    for (name, descending) in columns {
        let ty = key_type(type_of(spec, name)?)?;
        if spec.key.iter().any(|part| part.name == *name) {
            return Err(Reason::DuplicateColumn.error(format!("column \"{name}\" appears twice in primary key constraint")));
        }
        spec.columns.retain(|column| column.name != *name);
        spec.key.push(KeyPartSpec {
            name: name.clone(),
            ty,
            descending: *descending,
            nullable: false,
            hidden: false,
            role: PartRole::Declared,
        });
        spec.constraints.entry(name.clone()).or_default().not_null = false;
        set_sql_type(spec, name, spec.sql_types.get(name).copied());
    }
    if visible_columns(spec) != order {
        spec.column_order = order;
    }
    Ok(())
}
