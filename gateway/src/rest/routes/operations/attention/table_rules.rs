//! Health rules for tablets, procedures and derived tables.

use super::facts::{ClosedTablet, Facts};
use super::item::Severity::{Critical, Info, Warning};
use super::item::Subject::{Derived, Procedures, Tables};
use super::item::{Attention, Severity};
use crate::rest::routes::operations::keys::DecodedKey;
use common::ids::Epoch;
use common::schema::TableKind;
use protocol::catalog::{AlertKind, table_state};
use protocol::rpc::master::ProcedureView;
use std::collections::HashSet;
use std::time::Duration;

/// Compaction debt is reported from this size on, if it is also at least a quarter of the table.
const MIN_DEBT_BYTES: u64 = 8 << 30;
/// A failed procedure is reported for this long.
const RECENT: Duration = Duration::from_secs(3_600);
/// The errors of procedures that an operator ended on purpose.
const DELIBERATE_ENDS: [&str; 3] = ["cancelled", "the table was dropped", "the snapshot was dropped"];
/// A key is reported if it takes more than this share of its table's rows.
const HOT_KEY_SHARE: f64 = 0.5;
/// A table is busy from this many rows per second on.
const BUSY_TABLE_ROWS: f64 = 1_000.0;

/// Adds the problems of tables to `found`.
pub fn check(facts: &Facts, found: &mut Vec<Attention>) {
    unavailable_tablets(facts, found);
    compaction_debt(facts, found);
    if let Ok(all) = &facts.procedures {
        failed_procedures(facts, all, found);
    }
    derived_tables(facts, found);
    stale_tables(facts, found);
    hot_keys(facts, found);
}

/// The severity, reason and advice for a closed tablet. `None` for a tablet that a procedure has closed briefly.
fn diagnosis(tablet: &ClosedTablet) -> Option<(Severity, String, &'static str)> {
    if let Some(error) = &tablet.failure {
        let advice = "Read the log of its tablet server, and check the object store. The master retries by itself.";
        return Some((Critical, format!("cannot be opened: {error}"), advice));
    }
    if let Some(server) = tablet.waits_for_server {
        return Some((Critical, format!("waits for server {server}, whose volume holds its WAL"), "Start that server on its volume."));
    }
    if tablet.in_procedure {
        return None;
    }
    let slow = "If this persists, read the log of its tablet server and check the object store.";
    Some(match tablet.state.as_str() {
        "waiting" => {
            let advice = "Check that a tablet server is running and is not drained. The master leader's log says why the tablet waits.";
            (Critical, "has no server".to_owned(), advice)
        }
        _ if tablet.epoch <= Epoch(1) => (Info, "is new and still opening".to_owned(), slow),
        state => (Warning, format!("is still {state}"), slow),
    })
}

fn unavailable_tablets(facts: &Facts, found: &mut Vec<Attention>) {
    for closed in facts.closed_tablets.chunk_by(|a, b| a.table == b.table) {
        let Some(table) = facts.catalog.table_by_id(closed[0].table) else { continue };
        let diagnosed: Vec<_> = closed.iter().filter_map(|tablet| Some((tablet.id, diagnosis(tablet)?))).collect();
        let Some((id, (severity, reason, advice))) = diagnosed.iter().min_by_key(|(_, (severity, ..))| *severity) else { continue };
        let message = match diagnosed.len() {
            1 => format!("A tablet of {} is unavailable. Tablet {id} {reason}.", table.name),
            count => format!("{count} tablets of {} are unavailable. For example, tablet {id} {reason}.", table.name),
        };
        found.push(Attention::new(*severity, Tables, "unavailable_tablets", &message, advice).about(&table.name));
    }
}

fn compaction_debt(facts: &Facts, found: &mut Vec<Attention>) {
    for table in facts.indebted_tables.iter().flatten().filter(|table| table.compaction_debt_bytes >= MIN_DEBT_BYTES.max(table.bytes / 4)) {
        let message = format!("{} has {} GiB waiting for compaction.", table.name, table.compaction_debt_bytes >> 30);
        let advice = "Reads slow down while the debt grows. Check the CPU of its tablet servers, or add a server.";
        found.push(Attention::new(Warning, Tables, "compaction_debt", &message, advice).about(&table.name));
    }
}

/// Only the last attempt of an operation counts. The master repeats its own procedures, so their failures are left out.
fn failed_procedures(facts: &Facts, all: &[ProcedureView], found: &mut Vec<Attention>) {
    let mut seen = HashSet::new();
    for procedure in all.iter().rev().filter(|procedure| seen.insert(procedure.what.clone())) {
        let Some(error) = procedure.error.as_deref().filter(|error| !DELIBERATE_ENDS.contains(error)) else { continue };
        let is_recent = procedure.ended_at.is_some_and(|ended| ended.after(RECENT) > facts.now);
        if is_recent && matches!(procedure.why.as_str(), "operator" | "schedule") {
            let message = format!("Procedure {} ({}) failed: {error}.", procedure.id, procedure.what);
            let advice = "Fix the cause, and start the procedure again. This warning ends an hour after the failure.";
            found.push(Attention::new(Warning, Procedures, "failed_procedure", &message, advice));
        }
    }
}

fn derived_tables(facts: &Facts, found: &mut Vec<Attention>) {
    for (definition, state) in facts.derived_states() {
        let name = &definition.name;
        let alert = facts.catalog.alerts.get(&(definition.table, AlertKind::Failed));
        let cause = alert.map(|alert| format!(": {}", table_state::alert_error(&facts.catalog, alert))).unwrap_or_default();
        let (severity, kind, message, advice) = if state == "broken" {
            let advice = "Fix its definition or its inputs, and apply the project again.".to_owned();
            (Warning, "broken_derived_table", format!("The definition of {name} cannot be run{cause}."), advice)
        } else if state == "failed" || alert.is_some() {
            let advice = format!(
                "Read the error with `stele derived runs {name}`. A fix of its data or definition starts another attempt, and so does `stele derived resume {name}`."
            );
            (Warning, "failed_derived_table", format!("A run of {name} failed{cause}."), advice)
        } else if definition.paused {
            let advice = format!("Resume it with `stele derived resume {name}`.");
            (Info, "paused_derived_table", format!("{name} is paused, so it is not refreshed."), advice)
        } else {
            continue;
        };
        found.push(Attention::new(severity, Derived, kind, &message, &advice).about(name));
    }
}

/// Freshness alerts are raised for derived tables and for their sources.
fn stale_tables(facts: &Facts, found: &mut Vec<Attention>) {
    for alert in facts.catalog.alerts.values().filter(|alert| alert.trouble == AlertKind::Stale) {
        let Some(table) = facts.catalog.table_by_id(alert.table) else { continue };
        if !protocol::environment::of(&table.name).is_empty() {
            continue;
        }
        let (subject, kind, advice) = match table.kind {
            TableKind::Derived => (Derived, "stale_derived_table", format!("See why it waits with `stele derived status {}`.", table.name)),
            _ => (Tables, "stale_source", "Check the application that writes it.".to_owned()),
        };
        let message = format!("{} has missed its freshness target: {}.", table.name, alert.error);
        found.push(Attention::new(Warning, subject, kind, &message, &advice).about(&table.name));
    }
}

fn hot_keys(facts: &Facts, found: &mut Vec<Attention>) {
    let mut seen = HashSet::new();
    for hot in facts.hot_keys.iter().flatten().filter(|hot| hot.share > HOT_KEY_SHARE) {
        let Some(table) = facts.catalog.table_by_id(hot.table) else { continue };
        if (hot.reads + hot.writes) / hot.share >= BUSY_TABLE_ROWS && seen.insert(hot.table) {
            let key = DecodedKey::new(table, &hot.key.0).text;
            let message = format!("The key {key} takes {:.0}% of the rows read and written in {}.", hot.share * 100.0, table.name);
            let advice = "If it slows other keys down, split the tablet at this key. A single hot row cannot be split: spread its load.";
            found.push(Attention::new(Info, Tables, "hot_key", &message, advice).about(&table.name));
        }
    }
}
