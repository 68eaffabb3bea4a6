//! Table messages: converts between the API's `Table` and Stele's schema.

use super::families;
use super::wire::pb::table::{ClusterState, TimestampGranularity, View, cluster_state::ReplicationState};
use super::wire::{decode_duration, encode_duration, pb, required, timestamp};
use base64::prelude::{BASE64_STANDARD, Engine};
use common::key::check_key;
use common::schema::{ChangeStreamSpec, RestoreOrigin, Table, TableSpec};
use common::{Error, Result};
use protocol::catalog::Catalog;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The only cluster in a table's replication view.
const CLUSTER_ID: &str = "stele";

/// The spec of a new table, without its Stele name.
pub fn decode(resource: &str, table: &pb::Table, splits: &[pb::create_table_request::Split]) -> Result<TableSpec> {
    check_settings(table)?;
    let mut spec = TableSpec { bigtable: Some(resource.to_owned()), change_stream: change_stream(table)?, ..TableSpec::named("") };
    for (name, family) in &table.column_families {
        spec.families.insert(name.clone(), families::decode(family).map_err(|e| e.context(format!("family '{name}'")))?);
    }
    let keys: BTreeSet<&[u8]> = splits.iter().map(|split| split.key.as_ref()).collect();
    spec.split_at = keys.into_iter().map(split_point).collect::<Result<_>>()?;
    Ok(spec)
}

fn check_settings(table: &pb::Table) -> Result<()> {
    if TimestampGranularity::try_from(table.granularity).is_err() {
        return Err(Error::invalid(format!("granularity {} is not supported: use MILLIS", table.granularity)));
    }
    let settings = [
        ("automated_backup_policy", table.automated_backup_config.is_some()),
        ("tiered_storage_config", table.tiered_storage_config.is_some()),
        ("row_key_schema", table.row_key_schema.is_some()),
    ];
    match settings.into_iter().find(|(_, is_set)| *is_set) {
        Some((field, _)) => Err(Error::unimplemented(format!("{field} is not supported: create the table without it"))),
        None => Ok(()),
    }
}

fn split_point(key: &[u8]) -> Result<Vec<Value>> {
    check_key(key).map_err(|e| e.context("initial_splits"))?;
    Ok(vec![str::from_utf8(key).map_or_else(|_| json!({"base64": BASE64_STANDARD.encode(key)}), Value::from)])
}

pub fn change_stream(table: &pb::Table) -> Result<Option<ChangeStreamSpec>> {
    const FIELD: &str = "change_stream_config.retention_period";
    let Some(config) = table.change_stream_config else { return Ok(None) };
    let millis = decode_duration(FIELD, required(FIELD, config.retention_period)?)?.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("s", 1000)];
    let (unit, length) = units.into_iter().find(|(_, length)| millis.is_multiple_of(*length)).unwrap_or(("ms", 1));
    Ok(Some(ChangeStreamSpec { retention: format!("{}{unit}", millis / length) }))
}

pub fn view(number: i32, default: View) -> Result<View> {
    let view = View::try_from(number).map_err(|_| Error::invalid(format!("view {number} is unknown: use a value of Table.View")))?;
    Ok(if view == View::Unspecified { default } else { view })
}

pub fn encode(resource: &str, table: &Table, catalog: &Catalog, view: View) -> pb::Table {
    let mut message = if matches!(view, View::SchemaView | View::Full) { schema(table, catalog) } else { pb::Table::default() };
    if matches!(view, View::ReplicationView | View::EncryptionView | View::Full) {
        let state = ClusterState { replication_state: ReplicationState::Ready.into(), encryption_info: Vec::new() };
        message.cluster_states.insert(CLUSTER_ID.to_owned(), state);
    }
    pb::Table { name: resource.to_owned(), ..message }
}

fn schema(table: &Table, catalog: &Catalog) -> pb::Table {
    let visible = table.families.iter().filter(|family| !family.hidden);
    let retention = table.change_stream_retention().map(encode_duration);
    pb::Table {
        column_families: visible.map(|family| (family.name.clone(), families::encode(family))).collect(),
        granularity: TimestampGranularity::Millis.into(),
        change_stream_config: retention.map(|period| pb::ChangeStreamConfig { retention_period: Some(period) }),
        deletion_protection: catalog.protected.contains(&table.id),
        restore_info: table.restored_from.as_deref().map(|origin| pb::RestoreInfo {
            source_type: pb::RestoreSourceType::Backup.into(),
            source_info: Some(pb::restore_info::SourceInfo::BackupInfo(backup_info(origin))),
        }),
        ..pb::Table::default()
    }
}

pub fn backup_info(origin: &RestoreOrigin) -> pb::BackupInfo {
    pb::BackupInfo {
        backup: origin.backup.clone(),
        start_time: Some(timestamp(origin.begun_at)),
        end_time: origin.taken_at.map(timestamp),
        source_table: origin.source_table.clone(),
        source_backup: origin.source_backup.clone().unwrap_or_default(),
    }
}
