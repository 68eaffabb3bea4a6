//! `CREATE`, `ALTER` and `REFRESH` of views and materialized views.

use super::metadata::{UNIQUE_INDEX, describe_column, indexes_of, put};
use super::renames::sql_name;
use super::scope::{Scope, check_kind};
use super::session::Session;
use super::{drops, options};
use crate::rest::builds::{self, Stall};
use access_policy::Right;
use common::schema::TableKind;
use common::value::{Value, ValueType};
use common::{Error, ErrorKind, Reason, Result};
use datafusion::arrow::datatypes::Schema;
use derived::definition::sql_object::Document;
use query::client::notices_of;
use serde_json::json;
use sql_dialect::ddl::{Action, Name, ObjectKind, QueryObject};

pub(super) async fn create(session: &mut Session<'_>, object: QueryObject) -> Result<()> {
    let scope = session.scope();
    let name = scope.new_name(&object.name)?;
    let (columns, zone) = (session.columns(&object.query).await.ok(), session.zone());
    session.outcome.notices.extend(columns.iter().flat_map(|columns| notices_of(columns)).map(str::to_owned));
    let (before, submitted) = match session.commit(&|scope| define(scope, &object, columns.as_deref(), zone.as_deref())).await {
        Err(e) if e.has_reason(Reason::InvalidObjectDefinition) => return Err(explained(session, &object.query, e).await),
        committed => committed?,
    };
    if object.kind == ObjectKind::MaterializedView
        && before.changes.definitions.get(&name).is_some_and(|keys| !keys.contains_key("refresh") && !keys.contains_key("strategy"))
    {
        let why = operations::api::why_no_deltas(&session.app.cluster, &name).await;
        session.outcome.notices.extend(why.map(|why| format!("{name} gets no deltas, so each change recomputes it: {why}")));
    }
    if before.changes.definitions.is_empty() || !object.with_data {
        return Ok(());
    }
    let mut built = builds::cutover(session.app, &[submitted.as_slice(), std::slice::from_ref(&name)].concat()).await;
    let is_stored = object.kind == ObjectKind::MaterializedView;
    if built.is_ok() && is_stored {
        built = builds::current(session.app, std::slice::from_ref(&name)).await;
    }
    match built {
        Err(Stall { error, failed: Some(failed) }) if failed == name || submitted.contains(&failed) => {
            take_back(session, &name, before.stored_document(&name).ok()).await;
            return Err(error);
        }
        Err(stall) => session.outcome.notices.push(stall.error.message),
        Ok(()) if is_stored && !object.or_replace => {
            if let Ok(Some(Value::Int64(rows))) =
                session.value(&format!("SELECT count(*) FROM {}", sql_name(&name)), ValueType::Int64).await
            {
                session.selected(rows.unsigned_abs());
            }
        }
        Ok(()) => {}
    }
    Ok(())
}

fn define(scope: &mut Scope, object: &QueryObject, columns: Option<&Schema>, zone: Option<&str>) -> Result<()> {
    let name = scope.new_name(&object.name)?;
    common::schema::check_table_name(&name).map_err(|why| Reason::InvalidName.error(format!("view \"{name}\": {why}")))?;
    let mut document =
        Document::from_iter([("name".into(), json!(name)), ("sql".into(), json!(object.query)), ("sql_version".into(), json!(2))]);
    if object.kind == ObjectKind::View {
        document.insert("kind".into(), "view".into());
        scope.changes.literal_zone = Some(zone.unwrap_or("UTC").to_owned());
    } else {
        // Written out, the default also allows `now()`.
        document.insert("schedule".into(), "on_data".into());
    }
    let given = Action::SetOptions(object.options.clone());
    options::alter_definition(&mut document, &given)?;
    // A view from before SQL types keeps the types that its readers know.
    if !scope.stored_document(&name).is_ok_and(|old| !old.contains_key("sql_types")) {
        document.entry("sql_types").or_insert(true.into());
    }
    match zone.filter(|_| object.kind == ObjectKind::MaterializedView) {
        Some(zone) if document.contains_key("window") || document.get("expired").is_some_and(|expired| expired == "keep") => {
            scope
                .notices
                .push(format!("with `window` or `expired = keep`, the query runs in UTC: write AT TIME ZONE '{zone}' where it matters"));
        }
        Some(zone) => _ = document.entry("time_zone").or_insert(zone.into()),
        None => {}
    }
    match scope.catalog.table(&name).cloned().filter(|_| object.or_replace) {
        Some(old) if old.kind != TableKind::Derived => return check_kind(&old, object.kind),
        Some(old) => {
            scope.check_managed(&old)?;
            scope.caller.require_inspect(&name)?;
            keep_metadata(&scope.stored_document(&name)?, &mut document, columns);
        }
        None if scope.free_name(&object.name, object.if_not_exists)?.is_none() => return Ok(()),
        None => {}
    }
    (scope.changes.may_break_readers, scope.changes.may_widen) = (true, options::concerns_privacy(&given));
    scope.changes.has_new_queries = true;
    scope.changes.definitions.insert(name, document);
    Ok(())
}

/// Keeps the comments and indexes of a replaced definition, as far as their columns stay and no option replaces them.
fn keep_metadata(old: &Document, new: &mut Document, columns: Option<&Schema>) {
    let stays = |column: &String| columns.is_none_or(|columns| columns.index_of(column).is_ok());
    if let Some(text) = old.get("description") {
        new.entry("description").or_insert_with(|| text.clone());
    }
    for (column, rule) in old.get("columns").and_then(|rules| rules.as_object()).into_iter().flatten() {
        let is_replaced = new.get("columns").is_some_and(|rules| rules[column]["description"].is_string());
        if let Some(text) = rule.get("description").filter(|_| stays(column) && !is_replaced) {
            describe_column(new, column, text.clone());
        }
    }
    if !new.contains_key("indexes") && !new.contains_key("kind") {
        let mut indexes = indexes_of(old);
        indexes.retain(|index| index.columns.iter().all(stays));
        let unique = old.get(UNIQUE_INDEX).filter(|name| indexes.iter().any(|index| **name == index.name));
        put(new, UNIQUE_INDEX, json!(unique));
        put(new, "indexes", json!(indexes));
    }
}

/// The error of the query itself, which has PostgreSQL's reason. A query that runs is one that Stele cannot maintain.
async fn explained(session: &Session<'_>, query: &str, compiled: Error) -> Error {
    match session.columns(query).await {
        Err(e)
            if !query.contains("$window_")
                && matches!(e.kind, ErrorKind::InvalidArgument | ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
        {
            e
        }
        _ => compiled.with_reason(Reason::FeatureNotSupported),
    }
}

/// Restores the state before a definition whose build has failed. If that fails too, the outcome still says that it has changed.
pub(super) async fn take_back(session: &mut Session<'_>, name: &str, old: Option<Document>) {
    session.summary.push_str(", taken back after its build failed");
    let restore = |scope: &mut Scope| {
        (scope.changes.may_break_readers, scope.changes.may_widen) = (true, true);
        match &old {
            Some(old) => drop(scope.changes.definitions.insert(name.to_owned(), old.clone())),
            None => drops::remove_definition(scope, name),
        }
        Ok(())
    };
    if session.outcome.has_changed && session.apply(restore).await.is_ok() {
        session.outcome.has_changed = false;
    }
}

/// `SET (…)` and `RESET (…)`.
pub(super) fn alter(scope: &mut Scope, kind: ObjectKind, name: &Name, if_exists: bool, actions: &[Action]) -> Result<()> {
    let Some(table) = scope.altered(kind, name, if_exists)? else { return Ok(()) };
    scope.changes.may_widen = actions.iter().any(options::concerns_privacy);
    let document = scope.document(&table.name)?;
    actions.iter().try_for_each(|action| options::alter_definition(document, action))
}

/// It changes nothing, so it takes the tables of projects too, and needs only the right to read.
pub(super) async fn refresh(session: &mut Session<'_>, name: Name) -> Result<()> {
    let table = session.scope().find(&name, Right::Read)?;
    check_kind(&table, ObjectKind::MaterializedView)
        .map_err(|e| if table.spec.is_view() { e } else { e.with_reason(Reason::FeatureNotSupported) })?;
    builds::current(session.app, std::slice::from_ref(&table.name)).await.map_err(|stall| stall.error)
}
