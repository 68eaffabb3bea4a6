//! The upgrade report: the roles whose access is narrower than in release 0.3.0, and the tables that may be unrecorded SQL copies.
//!
//! Plans show it until the policy changes for the first time after the upgrade.

use access_policy::{Object, POLICY_RECORD, Privileges, Right, Safeguards, StoredPolicy, implies};
use common::ids::TableId;
use common::schema::{Table, TableKind};
use protocol::catalog::Catalog;
use protocol::catalog::erasure::LINEAGE_ENABLED;
use protocol::environment::{self, PRODUCTION};
use query::authorization::Survey;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The lines of each part. One more line counts the rest.
const MAX_LINES: usize = 50;

/// The warnings for an admin's plan.
pub(super) fn report(catalog: &Catalog, stored: &StoredPolicy) -> Vec<String> {
    let upgraded = catalog.record(LINEAGE_ENABLED).map(|record| record.version);
    if catalog.record(POLICY_RECORD).is_none_or(|policy| upgraded.is_some_and(|upgraded| upgraded < policy.version)) {
        return Vec::new();
    }
    let stored = Arc::new(stored.clone());
    let survey: BTreeMap<TableId, Safeguards> = Survey::new(catalog, query::session_without_tables).under(&stored);
    let tables = catalog.tables.by_name().filter(|table| environment::of(&table.name).is_empty() && table.kind != TableKind::System);
    let tables: Vec<(&Table, &Safeguards)> = tables.filter_map(|table| Some((&**table, survey.get(&table.id)?))).collect();
    let untraced =
        tables.iter().filter(|(table, _)| table.kind == TableKind::Raw && (upgraded.is_none() || table.former_inputs.is_incomplete));
    let copies = untraced.filter_map(|(table, own)| possible_copy(table, own, &tables)).collect();
    [narrowed_roles(&stored, &tables), copies].into_iter().flat_map(capped).map(|line| format!("upgrade: {line}")).collect()
}

fn capped(mut lines: Vec<String>) -> Vec<String> {
    let rest = lines.split_off(lines.len().min(MAX_LINES)).len();
    lines.extend((rest > 0).then(|| format!("and {rest} more")));
    lines
}

/// One line for each role that another one has widened.
fn narrowed_roles(stored: &Arc<StoredPolicy>, tables: &[(&Table, &Safeguards)]) -> Vec<String> {
    let names = stored.policy.roles.iter().filter(|(_, role)| !role.rights.contains(&Right::Admin)).map(|(name, _)| name.as_str());
    let roles: Vec<_> = names.map(|name| (name, Privileges::of_role(Some(name), stored.clone()))).collect();
    let mut lines = Vec::new();
    for (reader, other) in roles.iter().flat_map(|reader| roles.iter().map(move |other| (reader, other))) {
        let mut narrowed = tables.iter().filter(|(table, safeguards)| was_widened(reader, other, table, safeguards));
        let Some((first, _)) = narrowed.next() else { continue };
        let more = Some(narrowed.count()).filter(|count| *count > 0).map(|count| format!(" and {count} more")).unwrap_or_default();
        lines.push(format!(
            "role {} no longer widens what role {} reads of {}{more}, for principals with both",
            other.0, reader.0, first.name
        ));
    }
    lines
}

/// Whether the rule, masks or columns of the second role showed cells under the grant of the first that neither shows alone.
fn was_widened((name, reader): &(&str, Privileges), (other_name, other): &(&str, Privileges), table: &Table, found: &Safeguards) -> bool {
    let object = Object { environment: PRODUCTION, table: &table.name };
    if !reader.has_on(Right::Read, object) {
        return false;
    }
    let (rows, other_rows, columns, other_columns) =
        (found.rows_of(name), found.rows_of(other_name), reader.columns(object), other.columns(object));
    let mut unmasked = found.tags.iter().filter(|(_, tags)| other.mask(*tags) > reader.mask(*tags)).map(|(column, _)| column);
    if !other.has_on(Right::Read, object) {
        return !implies(&other_rows, &rows) || unmasked.next().is_some();
    }
    if implies(&rows, &other_rows) {
        return other_columns.is_some_and(|granted| unmasked.any(|column| !granted.contains(column)));
    }
    unmasked.next().is_some() || columns.is_some_and(|own| other_columns.is_none_or(|others| !others.is_subset(&own)))
}

/// Only the names of its columns suggest where an earlier release has copied a table from.
fn possible_copy(table: &Table, own: &Safeguards, tables: &[(&Table, &Safeguards)]) -> Option<String> {
    let lacks_protection_of = |origin: &Table, found: &Safeguards| {
        let is_shared = |column: &str| table.spec.type_of(column).is_some_and(|ty| origin.spec.type_of(column) == Some(ty));
        let is_subset = !table.columns.is_empty() && table.columns.iter().all(|column| is_shared(&column.name));
        found.tags.keys().any(|column| is_shared(column) && !own.tags.contains_key(column))
            || (found.rows.is_some() && own.rows.is_none() && is_subset)
    };
    let (origin, _) = tables.iter().find(|(origin, found)| lacks_protection_of(origin, found))?;
    Some(format!(
        "the origin of {} is unknown, and it has columns of {} without their protection: protect it if it is a copy",
        table.name, origin.name
    ))
}
