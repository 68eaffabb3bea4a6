//! The responses of plan, validate and apply.

use super::connectors::ConnectorChange;
use super::seeds::SeedFinding;
use access_policy::{PolicyChange, Widening};
use derived::deploy::plan::{Change, Entry, Plan, SourceChange};
use protocol::catalog::Catalog;
use protocol::environment::name_in;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// A warning for each table that an environment loses, although the project still defines it.
pub(super) fn dropped_copies(plan: &Plan, catalog: &Catalog, environment: &str) -> Vec<String> {
    let kept = plan.entries.iter().filter(|entry| !environment.is_empty() && entry.change != Change::Removed);
    let copies = kept.map(|entry| name_in(environment, &entry.name));
    let dropped = copies.filter(|name| plan.remove.contains(name) && catalog.definition(name).is_some());
    dropped.map(|name| format!("{name} is dropped with its rows, because the project defines it as production does")).collect()
}

/// The effect of an apply on one definition.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Finding {
    /// `dataset.name`.
    pub name: String,
    /// The definition's file.
    pub file: String,
    /// One of `created`, `changed` (recomputed in place), `rebuilt` (recomputed in a second table, which serves once it has caught up),
    /// `updated` (nothing is computed), `removed`, `unchanged`, `wrong` (invalid) and `blocked` (reads an invalid definition).
    /// Definitions that are `wrong` or `blocked` stay as they were.
    pub status: &'static str,
    /// What it reads.
    pub inputs: Vec<String>,
    /// What its author should know.
    pub warnings: Vec<String>,
}

/// The effects of applying a project.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct Findings {
    /// Definitions, inputs first.
    pub tables: Vec<Finding>,
    /// Lookup tables that lie in the project.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<SeedFinding>,
    /// Sources whose tables are created.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub created: Vec<String>,
    /// Sources whose tables get another spec.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<String>,
    /// What is wrong, by file and line: these definitions, and those that read them, stay as they serve.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// Warnings about changed sources, each starting with the table's name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The statements that are added to the access policy or removed from it, each with `added` and `statement`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>, required = false)]
    pub access: Vec<PolicyChange>,
    /// The effects that widen access, each with `effect` and `confirm`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>, required = false)]
    pub widens: Vec<Widening>,
    /// The sources and exports that change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub connectors: Vec<ConnectorChange>,
}

/// A raw table whose spec changes.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct SourceView {
    /// `dataset.name`.
    pub name: String,
    /// `metadata`, `additive`, or `changed` if rows may go or be late by another rule, or a column loses a privacy tag.
    #[schema(value_type = String)]
    pub change: Change,
    /// The keys that differ.
    pub keys: Vec<String>,
    /// Effects on existing rows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl From<SourceChange> for SourceView {
    fn from(change: SourceChange) -> Self {
        Self { name: change.spec.name, change: change.change, keys: change.keys, warnings: change.warnings }
    }
}

/// What applying a project would change.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct PlanView {
    /// The version of the deployed definitions and access policy. An apply with this value fails if they have changed since.
    pub base: u64,
    /// Where; `""` is production.
    pub environment: String,
    /// Whether anything differs.
    pub changes: bool,
    /// Raw tables to create.
    pub create: Vec<String>,
    /// Raw tables that get another spec.
    pub change: Vec<SourceView>,
    /// Every definition, inputs first.
    #[schema(value_type = Vec<Object>)]
    pub tables: Vec<Entry>,
    /// Lookup tables that lie in the project.
    pub seeds: Vec<SeedFinding>,
    /// Everything that is wrong, each with its file and line; nothing can be applied unless this is empty.
    pub problems: Vec<String>,
    /// The statements that are added to the access policy or removed from it, each with `added` and `statement`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>, required = false)]
    pub access: Vec<PolicyChange>,
    /// The effects that widen access, each with `effect` and `confirm`. A client should ask before it applies one with `confirm`.
    #[schema(value_type = Vec<Object>)]
    pub widens: Vec<Widening>,
    /// The sources and exports that change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub connectors: Vec<ConnectorChange>,
    /// Warnings about the access policy, such as what an upgrade has changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl PlanView {
    /// Whether an earlier response lists the same changes. Estimates, warnings and the base do not count.
    #[must_use]
    pub fn has_changes_of(&self, earlier: &Value) -> bool {
        changes_of(&json!(self)) == changes_of(earlier)
    }
}

/// The deciding fields of each entry of a plan. A client may omit an empty list.
fn changes_of(plan: &Value) -> Vec<(&'static str, Vec<&Value>)> {
    const LISTS: [&str; 8] = ["create", "change", "tables", "seeds", "problems", "access", "widens", "connectors"];
    const FIELDS: [&str; 10] =
        ["name", "change", "keys", "renamed_from", "columns_added", "columns_lost", "status", "added", "statement", "effect"];
    let mut changes = Vec::new();
    for list in LISTS {
        for entry in plan[list].as_array().into_iter().flatten() {
            let fields = FIELDS.iter().map(|field| &entry[*field]).filter(|value| !value.is_null() && **value != json!([]));
            changes.push((list, if entry.is_object() { fields.collect() } else { vec![entry] }));
        }
    }
    changes
}
