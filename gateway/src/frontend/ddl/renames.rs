//! Renames of tables and columns. The SQL of their readers is rewritten in the same change, so those keep their columns and rows.

use super::scope::{Scope, halves};
use access_policy::Right;
use common::schema::{Table, TableKind};
use common::{Error, Reason, Result};
use derived::Artifact;
use protocol::environment::{NEXT, name_in};
use runner::deploy::readers;
use sql_dialect::ddl::{Name, quoted};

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

/// Lets the readers of a renamed column read it under its old name, through a subquery of the columns that they use.
pub(super) fn rename_column(scope: &mut Scope, table: &Table, from: &str, to: &str) -> Result<()> {
    for (name, reader) in readers::of(&scope.catalog, &table.name) {
        // A query can name a column without reading it.
        let (text, is_letter) = (reader.source.to_lowercase(), |c: char| c.is_alphanumeric() || c == '_');
        let names = |column: &str| {
            text.match_indices(&column.to_lowercase())
                .any(|(at, found)| !text[..at].ends_with(is_letter) && !text[at + found.len()..].starts_with(is_letter))
        };
        let uses = |column: &str| readers::reads_column(&reader, &table.name, column) || (reader.spec.is_from_sql() && names(column));
        if !uses(from) {
            continue;
        }
        let item = |column: &String| if column == from { format!("{} AS {}", quoted(to), quoted(from)) } else { quoted(column) };
        let columns: Vec<_> =
            table.arrow_schema().fields().iter().map(|field| field.name()).filter(|column| uses(column)).map(item).collect();
        redirect(scope, &name, &reader, &table.name, format!("(SELECT {} FROM {})", columns.join(", "), sql_name(&table.name)))?;
    }
    Ok(())
}

fn redirect(scope: &mut Scope, name: &str, reader: &Artifact, table: &str, to: String) -> Result<()> {
    let is_allowed = scope.caller.require_on(Right::Deploy, name).and_then(|()| scope.caller.require_inspect(name)).is_ok();
    if !reader.spec.is_from_sql() || !is_allowed {
        let who = readers::describe(name, reader, &scope.caller);
        let message = format!("cannot rename this, because {who} reads it, and this statement may not change that");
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
