//! Stores the notices about an access policy of release 0.3.0 or earlier: the roles whose access has become narrower, and the tables
//! that may be unrecorded SQL copies. Plans show them until the policy changes.

use super::Migration;
use access_policy::{NOTICES_RECORD, Object, POLICY_RECORD, Privileges, Right, Safeguards, StoredPolicy, implies};
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::{Error, Result};
use master::upgrade::LINEAGE;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::environment::{self, PRODUCTION};
use protocol::rpc::master::Command;
use query::authorization::{Survey, stored_policy};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const MIGRATION: Migration = Migration { name: "access notices", is_needed, run: |cluster| Box::pin(run(cluster)) };

/// The lines of each part. One more line counts the rest.
const MAX_LINES: usize = 50;

fn is_needed(catalog: &Catalog) -> bool {
    let version = |key| catalog.record(key).map(|record| record.version);
    version(NOTICES_RECORD).is_none() && version(POLICY_RECORD).zip(version(LINEAGE)).is_some_and(|(policy, lineage)| policy <= lineage)
}

async fn run(cluster: &Cluster) -> Result<()> {
    let catalog = cluster.catalog();
    let notices = tokio::task::spawn_blocking(move || notices(&catalog)).await;
    let notices = notices.map_err(|e| Error::internal(format!("the access policy cannot be surveyed: {e}")))??;
    cluster.submit(Command::write_records(vec![RecordWrite::put(NOTICES_RECORD, &notices)?.if_version(0)])).await.map(drop)
}

fn notices(catalog: &Catalog) -> Result<Vec<String>> {
    let Some(stored) = stored_policy(catalog)?.map(Arc::new) else { return Ok(Vec::new()) };
    let survey: BTreeMap<TableId, Safeguards> = Survey::new(catalog, query::session_without_tables).under(&stored);
    let tables = catalog.tables.by_name().filter(|table| environment::of(&table.name).is_empty() && table.kind != TableKind::System);
    let tables: Vec<(&Table, &Safeguards)> = tables.filter_map(|table| Some((&**table, survey.get(&table.id)?))).collect();
    let untraced = tables.iter().filter(|(table, _)| table.kind == TableKind::Raw && table.former_inputs.is_incomplete);
    let copies = untraced.filter_map(|(table, own)| possible_copy(table, own, &tables)).collect();
    Ok([narrowed_roles(&stored, &tables), copies].into_iter().flat_map(capped).map(|line| format!("upgrade: {line}")).collect())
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

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;
    use protocol::catalog::{Record, RecordValue};
    use serde_json::json;

    fn put(catalog: &mut Catalog, key: &str, value: &impl serde::Serialize, version: u64) {
        let value = RecordValue(serde_json::to_string(value).unwrap());
        catalog.records.insert(key.into(), Record { key: key.into(), value, version, written_at: Micros(0) }.into());
    }

    #[test]
    fn a_policy_from_before_lineage_gets_its_notices_once() {
        let mut catalog = Catalog::default();
        for (id, name, tags) in [(1, "a.orders", json!(["personal"])), (2, "a.mails", json!([]))] {
            let spec = json!({"name": name, "key": [{"id": "int64"}], "columns": {"email": "string"}, "notes": {"email": {"tags": tags}}});
            let mut table = Table::create(TableId(id), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap();
            table.former_inputs.is_incomplete = true;
            catalog.tables.insert(table.into());
        }
        let roles = json!({"reader": {"grants": [{"on": "*", "rights": ["read"]}]}, "unmasker": {"masks": {"personal": "clear"}}});
        let policy = serde_json::from_value(json!({"roles": roles, "row_policies": {}})).unwrap();
        let stored = StoredPolicy { policy, ..query::authorization::empty_policy() };
        put(&mut catalog, LINEAGE, &true, 2);
        put(&mut catalog, POLICY_RECORD, &stored, 3);
        assert!(!is_needed(&catalog));

        put(&mut catalog, POLICY_RECORD, &stored, 1);
        assert!(is_needed(&catalog));
        let lines = notices(&catalog).unwrap();
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[0].contains("role unmasker no longer widens what role reader reads of a.orders"), "{lines:?}");
        assert!(lines[1].contains("the origin of a.mails is unknown"), "{lines:?}");
        put(&mut catalog, NOTICES_RECORD, &lines, 4);
        assert!(!is_needed(&catalog));
    }
}
