//! `WITH (key = value)`: the options of a table or a view are the keys of its YAML file.

use common::schema::{ColumnNote, SqlType, TableSpec};
use common::{Error, Reason, Result};
use derived::definition::sql_object::{self, Document};
use derived::definition::yaml;
use serde_json::{Value, json};
use sql_dialect::ddl::{Action, alter_spec, new_spec, no_column};
use std::collections::BTreeMap;

const TABLE_KEYS: [&str; 17] = [
    "append_only",
    "change_stream",
    "compaction",
    "description",
    "families",
    "from",
    "history",
    "indexes",
    "lateness",
    "read_only",
    "read_replicas",
    "split_at",
    "strict_insert",
    "strict_types",
    "subject",
    "time_column",
    "undeclared",
];
/// Privacy tags by column.
const TAGS_KEY: &str = "column_tags";
/// The maximum age of all families.
const RETENTION_KEY: &str = "retention";
/// The keys of a definition that the statement itself sets, or that only a project can deploy.
const FIXED_KEYS: [&str; 6] = ["name", "kind", "sql", "sql_version", "renamed_from", "exports"];
/// The options with which a statement knowingly changes the protection of data.
const PRIVACY_KEYS: [&str; 5] = [TAGS_KEY, "subject", "untag", "purpose", "columns"];

fn invalid(key: &str, why: impl std::fmt::Display) -> Error {
    Reason::InvalidParameterValue.error(format!("parameter \"{key}\": {why}"))
}

/// A map, a list, a quoted string, a number or a boolean is YAML. Anything else, such as a cron pattern, is text.
fn value(key: &str, text: &str) -> Result<Value> {
    let is_yaml = text.trim_start().starts_with(['{', '[', '"']) || text.parse::<bool>().is_ok() || text.parse::<u32>().is_ok();
    if is_yaml && !["description", "owner"].contains(&key) {
        yaml::read("", text).map_err(|problem| invalid(key, problem))
    } else {
        Ok(text.into())
    }
}

/// The options that an action sets or, without a value, resets.
fn entries(action: &Action) -> Option<Vec<(&str, Option<&str>)>> {
    match action {
        Action::SetOptions(options) => Some(options.iter().map(|(key, text)| (key.as_str(), Some(text.as_str()))).collect()),
        Action::ResetOptions(keys) => Some(keys.iter().map(|key| (key.as_str(), None)).collect()),
        _ => None,
    }
}

pub(super) fn concerns_privacy(action: &Action) -> bool {
    entries(action).iter().flatten().any(|(key, _)| PRIVACY_KEYS.contains(key))
}

/// Applies all actions to the spec of a raw table, and returns their notices.
pub(super) fn alter_table(spec: &mut TableSpec, actions: &[Action]) -> Result<Vec<String>> {
    let (mut notices, before, mut retention) = (Vec::new(), spec.clone(), None);
    for action in actions {
        let Some(entries) = entries(action) else {
            notices.extend(alter_spec(spec, action)?);
            continue;
        };
        for (key, text) in entries {
            match key {
                "fillfactor" => notices.push("fillfactor has no effect, because rows are not updated in place".to_owned()),
                RETENTION_KEY => retention = Some(text),
                _ => set(spec, key, text.map(|text| value(key, text)).transpose()?)?,
            }
        }
    }
    // It comes last, so that it covers the families of this statement too.
    match retention {
        Some(text) => spec.set_retention(text).map_err(|why| invalid(RETENTION_KEY, why))?,
        None => spec.inherit_retention(&before),
    }
    notices.extend(widen_key_types(spec, &before, actions));
    spec.check().map(|()| notices).map_err(|e| e.with_reason(Reason::InvalidTableDefinition))
}

/// Stored keys may differ by their padding alone, so only a strict table gets a `char(n)` key. Returns a notice for each wider type.
fn widen_key_types(spec: &mut TableSpec, before: &TableSpec, actions: &[Action]) -> Vec<String> {
    let mut notices = Vec::new();
    for name in spec.key.iter().map(|part| &part.name) {
        let old = before.sql_types.get(name).copied();
        let was_padded = matches!(old, Some(SqlType::Char(_))) && before.key.iter().any(|part| part.name == *name);
        let declared = actions.iter().rev().find_map(|action| match action {
            Action::AddColumn { column, .. } if column.name == *name => Some(column.ty.sql),
            Action::SetType { column, ty, .. } if column == name => Some(ty.sql),
            _ => None,
        });
        match (declared.unwrap_or(old), spec.sql_types.get(name).copied()) {
            (Some(_), Some(SqlType::Char(length))) if !spec.strict_types && !was_padded => {
                spec.sql_types.insert(name.clone(), SqlType::Varchar);
                let remedy = "for a char, set the option strict_types first";
                notices.push(format!("the key column \"{name}\" is a varchar({length}), so its trailing spaces count: {remedy}"));
            }
            (Some(SqlType::Real), None) => notices.push(format!("the key column \"{name}\" is a double precision, not a real")),
            _ => {}
        }
    }
    notices
}

fn set(spec: &mut TableSpec, key: &str, value: Option<Value>) -> Result<()> {
    if key == TAGS_KEY {
        let value = value.ok_or_else(|| invalid(key, "set an empty list for each column that loses its tags"))?;
        return set_tags(spec, serde_json::from_value(value).map_err(|e| invalid(key, e))?);
    }
    if !TABLE_KEYS.contains(&key) {
        return Err(invalid(key, format!("it is not recognized; a table has {TAGS_KEY}, {RETENTION_KEY}, {}", TABLE_KEYS.join(", "))));
    }
    let Value::Object(mut all) = json!(spec) else { return Err(Error::internal("a table spec is no JSON object")) };
    match value.or_else(|| json!(new_spec("")).get(key).cloned()) {
        Some(value) => all.insert(key.to_owned(), value),
        None => all.remove(key),
    };
    *spec = serde_json::from_value(all.into()).map_err(|e| invalid(key, e))?;
    Ok(())
}

fn set_tags(spec: &mut TableSpec, tags: BTreeMap<String, Vec<String>>) -> Result<()> {
    for (column, tags) in tags {
        spec.type_of(&column).ok_or_else(|| no_column(spec, &column))?;
        spec.notes.entry(column).or_default().tags = tags;
    }
    spec.notes.retain(|_, note| *note != ColumnNote::default());
    Ok(())
}

/// Applies an action to the definition of a view or materialized view.
pub(super) fn alter_definition(document: &mut Document, action: &Action) -> Result<()> {
    let entries =
        entries(action).ok_or_else(|| Reason::WrongObjectType.error("the query of a view decides its columns: use CREATE OR REPLACE"))?;
    for (key, text) in entries {
        if FIXED_KEYS.contains(&key) {
            return Err(invalid(key, "only the file of a project can have it"));
        }
        match text {
            Some(text) => document.insert(key.to_owned(), value(key, text)?),
            None => document.remove(key),
        };
    }
    derived::definition::parse("", &sql_object::to_yaml(document))
        .map(drop)
        .map_err(|problem| Reason::InvalidParameterValue.error(problem.message))
}
