//! Schemas of the system tables `system.runs`, `system.run_stages` and `system.changes`. Every cluster has them, and only Stele
//! writes to them.

use super::changes::CHANGES_TABLE;
use crate::environment::name_in;
use common::schema::{ColumnSpec, DATA_FAMILY, FamilySpec, GcRule, KeyPartSpec, PartRole, TableSpec};
use common::value::ValueType::{self, Float64, Int64, Json, String as Text, Timestamp};
use std::collections::BTreeMap;

/// Name of the table of runs.
pub const RUNS_TABLE: &str = "system.runs";

/// Name of the table of their stages.
pub const STAGES_TABLE: &str = "system.run_stages";

/// Name of the audit log.
pub const AUDIT_TABLE: &str = "system.audit";

/// Name of the table that has the outcomes of two-phase commits.
pub const COMMITS_TABLE: &str = "system.commits";

/// The record that makes the masters create [`COMMITS_TABLE`]. All servers take part in transactions once it exists.
pub const COMMITS_ENABLED: &str = "features/commits";

/// How long an outcome is kept if its gateway has not deleted it.
const COMMITS_KEPT_DAYS: u64 = 365;
/// How long audit events are kept.
const AUDIT_KEPT_DAYS: u64 = 365;
/// How long runs and their stages are kept.
const RUNS_KEPT_DAYS: u64 = 90;
/// How long changes are: two years.
const CHANGES_KEPT_DAYS: u64 = 730;

fn part(name: &str, ty: ValueType, descending: bool) -> KeyPartSpec {
    KeyPartSpec { name: name.into(), ty, descending, nullable: false, hidden: false, role: PartRole::Declared }
}

fn column((name, ty): (&str, ValueType)) -> ColumnSpec {
    ColumnSpec { name: name.into(), ty, family: DATA_FAMILY.into(), qualifier: None }
}

/// The family of a system table whose rows end so many days after what they tell of.
fn retained(days: u64) -> BTreeMap<String, FamilySpec> {
    let gc = GcRule::Union(vec![GcRule::MaxVersions(1), GcRule::MaxAgeSeconds(days * 86_400)]);
    [(DATA_FAMILY.to_owned(), FamilySpec { gc: Some(gc), hidden: false, value_type: None })].into()
}

/// The tables that every cluster has from its birth; only Stele writes them. Clusters that are older get what is new here: a table
/// or a column may be added behind the others, and none can be changed or taken away.
#[must_use]
pub fn system_tables() -> Vec<TableSpec> {
    vec![runs(), stages(), changes()]
}

/// Those that an environment has for itself, so that its runs write nothing of production's. They go with it; what was changed there is
/// in production's table of changes, and stays.
#[must_use]
pub fn system_tables_of(environment: &str) -> Vec<TableSpec> {
    [runs(), stages()].map(|spec| TableSpec { name: name_in(environment, &spec.name), ..spec }).into()
}

fn runs() -> TableSpec {
    let columns = [
        ("status", Text),
        ("reason", Text),
        ("path", Text),
        ("windows", Json),
        ("version", Int64),
        ("ended_at", Timestamp),
        ("duration_ms", Int64),
        ("rows_in", Int64),
        ("rows_out", Int64),
        ("rows_changed", Int64),
        ("inputs", Json),
        ("mixed_with", Json),
        ("waited_for", Json),
        ("fingerprint", Text),
        ("runner", Text),
        ("error", Text),
        ("cpu_ms", Float64),
        ("bytes_read", Int64),
        ("object_requests", Int64),
        ("failed_test", Text),
        ("estimated_rows", Int64),
        ("rebuild_rows", Int64),
        ("state_rows_changed", Int64),
        ("state_bytes", Int64),
        ("index_bytes", Int64),
        ("execution", Text),
        ("cut", Int64),
        ("cut_time", Timestamp),
    ];
    TableSpec {
        description: Some("one row a run of a derived table; kept for 90 days".into()),
        key: vec![part("table_name", Text, false), part("started_at", Timestamp, true), part("run", Int64, false)],
        columns: columns.map(column).into(),
        families: retained(RUNS_KEPT_DAYS),
        undeclared: Some("none".into()),
        ..TableSpec::named(RUNS_TABLE)
    }
}

fn stages() -> TableSpec {
    let columns = [
        ("stage", Text),
        ("started_at", Timestamp),
        ("duration_ms", Int64),
        ("rows", Int64),
        ("cpu_ms", Float64),
        ("bytes_read", Int64),
        ("object_requests", Int64),
        ("tasks", Int64),
        ("servers", Json),
        ("bytes_sent", Int64),
    ];
    TableSpec {
        description: Some("one row a part of a run, in the order in which they were done; kept for 90 days".into()),
        key: vec![part("table_name", Text, false), part("run", Int64, true), part("position", Int64, false)],
        columns: columns.map(column).into(),
        families: retained(RUNS_KEPT_DAYS),
        undeclared: Some("none".into()),
        ..TableSpec::named(STAGES_TABLE)
    }
}

/// The table of changes, newest first.
fn changes() -> TableSpec {
    let columns = [
        ("kind", Text),
        ("environment", Text),
        ("tables", Json),
        ("windows", Json),
        ("who", Text),
        ("why", Text),
        ("commit", Text),
        ("detail", Text),
    ];
    TableSpec {
        description: Some("one row a change of definitions and tables, and a wish to compute something anew; kept for two years".into()),
        key: vec![part("at", Timestamp, true), part("change", Int64, false)],
        columns: columns.map(column).into(),
        families: retained(CHANGES_KEPT_DAYS),
        undeclared: Some("none".into()),
        ..TableSpec::named(CHANGES_TABLE)
    }
}

/// The audit log, newest first. Only a cluster that has used authentication has it.
#[must_use]
pub fn audit_table() -> TableSpec {
    let columns = [
        ("kind", Text),
        ("principal", Text),
        ("credential", Text),
        ("action", Text),
        ("object", Text),
        ("columns", Json),
        ("status", Int64),
        ("count", Int64),
        ("address", Text),
        ("server", Text),
    ];
    TableSpec {
        description: Some("logins, denials, admin actions and reads of tagged columns; kept for one year".into()),
        key: vec![part("at", Timestamp, true), part("event", Int64, false)],
        columns: columns.map(column).into(),
        families: retained(AUDIT_KEPT_DAYS),
        undeclared: Some("none".into()),
        ..TableSpec::named(AUDIT_TABLE)
    }
}

/// The outcomes of the two-phase commits that some tablet may not have applied.
#[must_use]
pub fn commits_table() -> TableSpec {
    TableSpec {
        description: Some("outcomes of SQL transactions that some tablet may not have applied yet".into()),
        key: vec![part("id", Int64, false)],
        columns: vec![column(("outcome", Text))],
        families: retained(COMMITS_KEPT_DAYS),
        undeclared: Some("none".into()),
        ..TableSpec::named(COMMITS_TABLE)
    }
}
