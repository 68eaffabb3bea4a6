//! The statements that change no columns or rows: schemas, indexes, comments and owners.

use super::scope::{Scope, check_kind, check_schema_name, duplicate, halves, no_schema};
use access_policy::Right;
use common::schema::{ColumnNote, ConstraintRule, IndexSpec, Table, TableConstraint, TableKind, TableSpec};
use common::{Error, Reason, Result};
use derived::definition::sql_object::Document;
use protocol::catalog::RecordWrite;
use protocol::catalog::ddl::{DEFAULT_SCHEMA, SCHEMAS, SchemaRecord};
use serde_json::{Value, json};
use sql_dialect::ddl::{Ddl, Name, ObjectKind, index_name, no_column};

/// The key of a definition that names its unique index.
pub(super) const UNIQUE_INDEX: &str = "unique_index";
/// The most schemas that statements can create.
const MAX_SCHEMAS: usize = 10_000;
/// The bytes of a comment. Every role holds it in its catalog.
const MAX_COMMENT_BYTES: usize = 64 << 10;
/// The characters of a generated index name before `_idx` and a number.
const MAX_STEM_CHARS: usize = 54;

pub(super) fn create_schema(scope: &mut Scope, name: &str, if_not_exists: bool) -> Result<()> {
    check_schema_name(name)?;
    let (key, has_tables) = (format!("{SCHEMAS}{name}"), scope.tables_in(name).next().is_some());
    let (is_stored, is_allowed) = (scope.catalog.record(&key).is_some(), scope.caller.require_on(Right::Deploy, &format!("{name}.*")));
    if !has_tables {
        is_allowed.clone()?;
    }
    // The default schema outlives its drop, and scripts then create it again.
    if has_tables || is_stored {
        scope
            .skip(if_not_exists, Error::already_exists(format!("schema \"{name}\" already exists")).with_reason(Reason::DuplicateSchema))?;
    }
    if is_stored || is_allowed.is_err() || name == DEFAULT_SCHEMA {
        return Ok(());
    }
    if scope.catalog.records_under(SCHEMAS).count() >= MAX_SCHEMAS {
        return Err(Reason::ProgramLimitExceeded.error(format!("a cluster has at most {MAX_SCHEMAS} schemas: drop unused ones")));
    }
    scope.changes.records.push(RecordWrite::put(key, &SchemaRecord::default())?);
    Ok(())
}

fn check_schema(scope: &Scope, name: &str) -> Result<()> {
    scope.caller.require_on(Right::Deploy, &format!("{name}.*"))?;
    if scope.catalog.has_schema(name) { check_schema_name(name) } else { Err(no_schema(name)) }
}

/// Dumps have `OWNER TO` for each object.
pub(super) fn change_owner(scope: &mut Scope, kind: ObjectKind, name: &Name, if_exists: bool) -> Result<()> {
    match kind {
        ObjectKind::Schema => check_schema(scope, &name.name)?,
        ObjectKind::Index => {}
        _ => drop(scope.managed(name, if_exists)?),
    }
    scope.notices.push("OWNER TO has no effect: rights come from the access policy".into());
    Ok(())
}

pub(super) fn comment(scope: &mut Scope, statement: &Ddl) -> Result<()> {
    let Ddl::Comment { kind, name, column, text } = statement else {
        return Err(Reason::SyntaxError.error("send one statement at a time"));
    };
    let (kind, column, text) = (*kind, column.as_deref(), text.clone());
    if text.as_ref().is_some_and(|text| text.len() > MAX_COMMENT_BYTES) {
        return Err(Reason::ProgramLimitExceeded.error(format!("a comment has at most {MAX_COMMENT_BYTES} bytes")));
    }
    if kind == ObjectKind::Schema {
        check_schema(scope, &name.name)?;
        scope.changes.records.push(RecordWrite::put(format!("{SCHEMAS}{name}"), &SchemaRecord { description: text })?);
        return Ok(());
    }
    let Some(table) = scope.altered(kind, name, false)? else { return Ok(()) };
    match column {
        Some(column) if table.spec.type_of(column).is_none() => return Err(no_column(&table.spec, column)),
        Some(_) => {}
        None => check_kind(&table, kind)?,
    }
    match (table.kind, column) {
        (TableKind::Derived, Some(column)) => describe_column(scope.document(&table.name)?, column, text.into()),
        (TableKind::Derived, None) => put(scope.document(&table.name)?, "description", text.into()),
        (_, None) => scope.spec(&table).description = text,
        (_, Some(column)) => {
            let notes = &mut scope.spec(&table).notes;
            notes.entry(column.to_owned()).or_default().description = text;
            notes.retain(|_, note| *note != ColumnNote::default());
        }
    }
    Ok(())
}

/// Sets a key, or removes it if the value is null or empty.
pub(super) fn put(map: &mut Document, key: &str, value: Value) {
    if value.is_null() || value == json!([]) || value == json!({}) {
        map.remove(key);
    } else {
        map.insert(key.to_owned(), value);
    }
}

pub(super) fn describe_column(document: &mut Document, column: &str, text: Value) {
    let mut columns = document.get("columns").and_then(Value::as_object).cloned().unwrap_or_default();
    let mut rule = match columns.remove(column) {
        Some(Value::Object(rule)) => rule,
        ty => ty.map(|ty| ("type".to_owned(), ty)).into_iter().collect(),
    };
    put(&mut rule, "description", text);
    put(&mut columns, column, rule.into());
    put(document, "columns", columns.into());
}

pub(super) fn indexes_of(document: &Document) -> Vec<IndexSpec> {
    document.get("indexes").and_then(|indexes| serde_json::from_value(indexes.clone()).ok()).unwrap_or_default()
}

fn edit_indexes(scope: &mut Scope, table: &Table, edit: impl FnOnce(&mut Vec<IndexSpec>)) -> Result<()> {
    let indexes = if table.kind == TableKind::Derived {
        let document = scope.document(&table.name)?;
        let mut indexes = indexes_of(document);
        edit(&mut indexes);
        put(document, "indexes", json!(indexes));
        indexes
    } else {
        edit(&mut scope.spec(table).indexes);
        scope.spec(table).indexes.clone()
    };
    TableSpec { indexes, ..table.spec.clone() }.check().map_err(|e| e.with_reason(Reason::FeatureNotSupported))
}

pub(super) fn create_index(scope: &mut Scope, name: Option<&str>, if_not_exists: bool, table: &Name, columns: &[String]) -> Result<()> {
    let Some(table) = scope.altered(ObjectKind::Table, table, false)? else { return Ok(()) };
    if table.spec.is_view() {
        return check_kind(&table, ObjectKind::Table);
    }
    if let Some(column) = columns.iter().find(|column| table.spec.type_of(column).is_none()) {
        return Err(no_column(&table.spec, column));
    }
    let (schema, plain) = halves(&table.name);
    if let Some(name) = name.filter(|name| scope.is_taken(schema, name)) {
        return scope.skip(if_not_exists, duplicate(name));
    }
    if let Some(same) = table.spec.indexes.iter().find(|index| index.columns == columns) {
        let is_implied = table.spec.table_constraints.iter().any(|constraint| index_name(&constraint.name) == same.name);
        return scope.skip(if_not_exists || name.is_none() || is_implied, duplicate(&same.name).context("an index has these columns"));
    }
    let stem = format!("{:.MAX_STEM_CHARS$}_idx", index_name(&format!("{plain}_{}", columns.join("_"))));
    let mut names = name.map(str::to_owned).into_iter().chain([stem.clone()]).chain((1_u32..).map(|number| format!("{stem}{number}")));
    let name = names.find(|name| !scope.is_taken(schema, name)).unwrap_or_default();
    edit_indexes(scope, &table, |indexes| indexes.push(IndexSpec { name, columns: columns.to_vec() }))
}

/// Renames an index, or without `to` drops it.
pub(super) fn change_index(scope: &mut Scope, name: &Name, if_exists: bool, to: Option<&str>) -> Result<()> {
    let is_it = |index: &IndexSpec| index.name == name.name;
    let is_unique = |constraint: &TableConstraint| constraint.is_unique() && index_name(&constraint.name) == name.name;
    let has_it = |table: &&std::sync::Arc<Table>| {
        scope
            .caller
            .redacted(table)
            .is_some_and(|table| table.spec.indexes.iter().any(is_it) || table.spec.table_constraints.iter().any(is_unique))
    };
    let found = scope
        .path(name)
        .iter()
        .map(|schema| scope.tables_in(schema).filter(has_it).cloned().collect::<Vec<_>>())
        .find(|found| !found.is_empty());
    let table = match found.as_deref() {
        Some([table]) => table,
        Some(_) => return Err(Reason::AmbiguousAlias.error(format!("several tables have an index \"{name}\": use `stele table index`"))),
        None => {
            scope.find(name, Right::Deploy).map_or(Ok(()), |table| check_kind(&table, ObjectKind::Index))?;
            return scope
                .skip(if_exists, Error::not_found(format!("index \"{name}\" does not exist")).with_reason(Reason::UndefinedObject));
        }
    };
    scope.caller.require_on(Right::Deploy, &table.name)?;
    scope.check_managed(table)?;
    if table.kind == TableKind::Derived && scope.document(&table.name)?.get(UNIQUE_INDEX).is_some_and(|index| *index == name.name) {
        put(scope.document(&table.name)?, UNIQUE_INDEX, to.map(index_name).into());
    } else if let Some(constraint) = table.spec.table_constraints.iter().find(|constraint| is_unique(constraint)) {
        if to.is_none() && constraint.rule == ConstraintRule::Unique {
            let message = format!("cannot drop index {name} because a constraint requires it: use ALTER TABLE … DROP CONSTRAINT");
            return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
        }
        let constraints = &mut scope.spec(table).table_constraints;
        constraints.retain(|other| other != constraint);
        constraints.extend(to.map(|to| TableConstraint { name: index_name(to), ..constraint.clone() }));
    }
    match to.map(index_name) {
        Some(to) if scope.is_taken(halves(&table.name).0, &to) => Err(duplicate(&to)),
        Some(to) => edit_indexes(scope, table, |indexes| {
            indexes.iter_mut().filter(|index| is_it(index)).for_each(|index| index.name.clone_from(&to))
        }),
        None => edit_indexes(scope, table, |indexes| indexes.retain(|index| !is_it(index))),
    }
}
