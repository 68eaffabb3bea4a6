//! New names of tables and columns. The SQL of their readers is rewritten in the same change, so those keep their columns and rows.

use super::captures::{may_capture, reads_outside};
use super::scope::{Scope, halves};
use access_policy::Right;
use common::schema::temporary::is_temporary;
use common::schema::{Table, TableKind};
use common::{Error, Reason, Result};
use derived::Artifact;
use operations::deploy::readers;
use protocol::environment::{NEXT, name_in};
use sql_dialect::ddl::{Name, quoted, visible_columns};

/// The name of a table as SQL.
pub(super) fn sql_name(name: &str) -> String {
    format!("{}.{}", quoted(halves(name).0), quoted(halves(name).1))
}

/// `RENAME TO` and `SET SCHEMA`.
pub(super) fn rename(scope: &mut Scope, table: &Table, schema: Option<&str>, to: Option<&str>) -> Result<()> {
    let (old, (old_schema, old_name)) = (&table.name, halves(&table.name));
    if schema == Some(old_schema) {
        return Ok(());
    }
    let name = Name { schema: Some(schema.unwrap_or(old_schema).to_owned()), name: to.unwrap_or(old_name).to_owned() };
    let Some(new) = scope.free_name(&name, false)? else { return Ok(()) };
    if is_temporary(old) != is_temporary(&new) {
        return Err(Reason::FeatureNotSupported.error("cannot move objects into or out of temporary schemas: use CREATE TABLE AS"));
    }
    if scope.catalog.tables.iter().any(|other| other.spec.subject.as_ref().is_some_and(|subject| subject.opt_out.as_ref() == Some(old))) {
        let message = format!("cannot rename {old}, because it is the opt-out table of another table");
        return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
    }
    if table.kind == TableKind::Raw {
        scope.changes.tables.rename = Some((table.id, new.clone()));
    } else {
        check_built(scope, old)?;
        let mut document = scope.stored_document(old)?;
        document.extend([("name".into(), new.as_str().into()), ("renamed_from".into(), old.as_str().into())]);
        scope.changes.definitions.insert(new.clone(), document);
        scope.changes.redirects.insert(new.clone(), (old.clone(), sql_name(&new)));
    }
    for (name, reader) in readers::of(&scope.catalog, old) {
        redirect(scope, &name, &reader, old, sql_name(&new))?;
        if let Some(rules) = scope.document(&name)?.get_mut("inputs").and_then(|rules| rules.as_object_mut())
            && let Some(rule) = rules.remove(old)
        {
            rules.insert(new.clone(), rule);
        }
    }
    Ok(())
}

/// Whether a reader needs a column. A query can name one without reading it.
fn uses(reader: &Artifact, table: &Table, column: &str) -> bool {
    let (text, is_letter) = (reader.source.to_lowercase(), |c: char| c.is_alphanumeric() || c == '_');
    let is_word = |(at, found): (usize, &str)| !text[..at].ends_with(is_letter) && !text[at + found.len()..].starts_with(is_letter);
    let is_named = reader.spec.is_from_sql() && text.match_indices(&column.to_lowercase()).any(is_word);
    is_named || readers::needs_column(reader, &table.name, column)
}

/// A subquery of the columns that a reader uses. `item` gives the SQL of each, or `None` to omit it.
fn projection(reader: &Artifact, table: &Table, item: impl Fn(&str) -> Option<String>) -> String {
    let schema = table.arrow_schema();
    let used = schema.fields().iter().map(|field| field.name().as_str()).filter(|column| uses(reader, table, column));
    format!("(SELECT {} FROM {})", used.filter_map(item).collect::<Vec<_>>().join(", "), sql_name(&table.name))
}

/// Lets the readers of a renamed column read it under its old name.
pub(super) fn rename_column(scope: &mut Scope, table: &Table, from: &str, to: &str) -> Result<()> {
    let item = |column: &str| Some(if column == from { format!("{} AS {}", quoted(to), quoted(from)) } else { quoted(column) });
    for (name, reader) in readers::of(&scope.catalog, &table.name) {
        if uses(&reader, table, from) {
            redirect(scope, &name, &reader, &table.name, projection(&reader, table, item))?;
        }
    }
    Ok(())
}

/// Hides the new column names of a table from the SQL objects whose meaning they could change.
pub(super) fn hide_new_columns(scope: &mut Scope, table: &Table) -> Result<()> {
    let spec = scope.spec(table).clone();
    let new: Vec<_> = visible_columns(&spec).into_iter().filter(|column| table.spec.type_of(column).is_none()).collect();
    if new.is_empty() {
        return Ok(());
    }
    let item = |column: &str| (!spec.dropped_columns.iter().any(|dropped| dropped == column)).then(|| quoted(column));
    for (name, reader) in readers::of(&scope.catalog, &table.name) {
        let is_handled = scope.changes.redirects.contains_key(&name) || scope.changes.tables.remove.contains(&name);
        if is_handled || !reader.spec.is_from_sql() || !may_capture(&reader.source, &new) {
            continue;
        }
        let subquery = projection(&reader, table, item);
        if reads_outside(&reader.source, &table.name, &subquery) {
            redirect(scope, &name, &reader, &table.name, subquery)?;
        }
    }
    Ok(())
}

fn redirect(scope: &mut Scope, name: &str, reader: &Artifact, table: &str, to: String) -> Result<()> {
    let is_allowed = scope.caller.require_on(Right::Deploy, name).and_then(|()| scope.caller.require_inspect(name)).is_ok();
    if !reader.spec.is_from_sql() || !is_allowed {
        let who = readers::describe(name, reader, &scope.caller);
        let message = format!("cannot change {table}, because {who} reads it, and this statement may not change that");
        return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
    }
    check_built(scope, &reader.name)?;
    scope.document(name)?;
    scope.changes.redirects.insert(name.to_owned(), (table.to_owned(), to));
    Ok(())
}

fn check_built(scope: &Scope, name: &str) -> Result<()> {
    match scope.catalog.definition(&name_in(NEXT, name)) {
        Some(_) => Err(Error::refused(format!("{name} is being rebuilt: try again when that has ended")).with_reason(Reason::ObjectInUse)),
        None => Ok(()),
    }
}
