//! Table methods: create, get, list, delete and undelete tables, and delete row ranges.

use super::context::{Admin, unexpected_reply};
use super::wire::longrunning::Operation;
use super::wire::pb::drop_row_range_request::Target;
use super::wire::pb::table::View;
use super::wire::{page_size, pb};
use super::{operations, table_messages};
use crate::names::{self, TableName};
use access_policy::Right;
use common::key::{KeyRange, check_key};
use common::schema::{Table, TableSpec};
use common::{Error, ErrorKind, Result};
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, Reply, TableAdminCommand, UndoCommand};

pub async fn create(admin: Admin, request: pb::CreateTableRequest) -> Result<pb::Table> {
    let resource = new_resource(&request.parent, &request.table_id)?;
    let wanted = request.table.unwrap_or_default();
    let (spec, protected) = (table_messages::decode(&resource, &wanted, &request.initial_splits)?, wanted.deletion_protection);
    if protected {
        admin.require_admin(&resource)?;
    }
    let command = |name| TableAdminCommand::Create { spec: Box::new(TableSpec { name, ..spec.clone() }), protected };
    let Reply::Table { table, .. } = submit_new(&admin, &resource, command).await? else { return Err(unexpected_reply()) };
    Ok(admin.describe(&resource, &table, View::SchemaView))
}

/// The resource name of a new table.
pub fn new_resource(parent: &str, id: &str) -> Result<String> {
    names::segments(parent, ["projects", "instances"])?;
    names::check_id("table_id", id)?;
    Ok(format!("{parent}/tables/{id}"))
}

/// Chooses the Stele name of a new table, and submits the command that makes it.
pub async fn submit_new(admin: &Admin, resource: &str, command: impl Fn(String) -> TableAdminCommand) -> Result<Reply> {
    let chosen = choose_name(admin, resource).await?;
    match admin.submit(command(chosen)).await {
        // A concurrent request may have taken the name for a similar id.
        Err(e) if e.kind == ErrorKind::AlreadyExists => {
            let chosen = choose_name(admin, resource).await?;
            admin.submit(command(chosen)).await
        }
        outcome => outcome,
    }
}

async fn choose_name(admin: &Admin, resource: &str) -> Result<String> {
    let name = TableName::parse(resource)?;
    let catalog = admin.current_catalog().await;
    let existing = name.find(&catalog);
    let chosen = existing.map_or_else(|| name.vacant(&catalog), |table| table.name.clone());
    admin.require_on(Right::Deploy, &chosen)?;
    match existing {
        Some(_) => Err(Error::already_exists(format!("table '{resource}' already exists: delete it, or choose another id"))),
        None => Ok(chosen),
    }
}

pub async fn get(admin: Admin, request: pb::GetTableRequest) -> Result<pb::Table> {
    let view = table_messages::view(request.view, View::SchemaView)?;
    let table = admin.visible_table(&request.name).await?;
    Ok(admin.describe(&request.name, &table, view))
}

/// Lists the tables that were created in an instance. A page token is the name of the previous page's last table.
pub async fn list(admin: Admin, request: pb::ListTablesRequest) -> Result<pb::ListTablesResponse> {
    names::segments(&request.parent, ["projects", "instances"])?;
    let (view, size) = (table_messages::view(request.view, View::NameOnly)?, page_size(request.page_size)?);
    let (prefix, after) = (format!("{}/tables/", request.parent), request.page_token.as_str());
    if !after.is_empty() && !after.starts_with(&prefix) {
        return Err(Error::invalid("page_token is not valid: pass the next_page_token of a listing of this instance"));
    }
    let catalog = admin.current_catalog().await;
    let caller = admin.caller();
    let named = catalog.tables.iter().filter_map(|table| Some((table.spec.bigtable.as_deref()?, table)));
    let wanted = named.filter(|(name, table)| name.starts_with(&prefix) && *name > after && refers_to(name, table, &catalog));
    let mut found: Vec<_> = wanted.filter_map(|(name, table)| Some((name, caller.redacted(table)?))).collect();
    found.sort_unstable_by_key(|(name, _)| *name);
    Ok(pb::ListTablesResponse {
        tables: found.iter().take(size).map(|(name, table)| table_messages::encode(name, table, &catalog, view)).collect(),
        next_page_token: if found.len() > size { found[size - 1].0.to_owned() } else { String::new() },
    })
}

/// A clone keeps the resource name of its original in its spec.
fn refers_to(resource: &str, table: &Table, catalog: &Catalog) -> bool {
    TableName::parse(resource).ok().and_then(|name| name.find(catalog)).is_some_and(|found| found.id == table.id)
}

pub async fn delete(admin: Admin, request: pb::DeleteTableRequest) -> Result<()> {
    let name = admin.table_for(Right::Deploy, &request.name).await?.name.clone();
    admin.check_deploy(|rights| rights.check_drop(&name))?;
    admin.cluster().submit(Command::DropTable { name }).await.map(drop)
}

pub async fn undelete(admin: Admin, request: pb::UndeleteTableRequest) -> Result<Operation> {
    let (resource, catalog) = (TableName::parse(&request.name)?, admin.current_catalog().await);
    let (existing, dropped) = (resource.find(&catalog), resource.find_dropped(&catalog));
    let known = existing.map(|table| table.name.as_str()).or(dropped.map(|(_, name)| name));
    let name = known.map_or_else(|| resource.vacant(&catalog), str::to_owned);
    admin.require_on(Right::Deploy, &name)?;
    if existing.is_some() {
        return Err(Error::already_exists(format!("table '{}' exists: only a deleted table can be undeleted", request.name)));
    }
    let missing = || Error::not_found(format!("table '{}' was not deleted in the last 7 days", request.name));
    let table = dropped.ok_or_else(missing)?.0.id;
    admin.submit(TableAdminCommand::Undo(UndoCommand::Undrop { table, name })).await?;
    let table = admin.visible_table(&request.name).await?;
    Ok(operations::table_undeleted(&admin.describe(&request.name, &table, View::SchemaView), admin.now()))
}

pub async fn drop_row_range(admin: Admin, request: pb::DropRowRangeRequest) -> Result<()> {
    let table = admin.writable_table(&request.name).await?;
    let range = match request.target {
        Some(Target::RowKeyPrefix(prefix)) => {
            check_key(&prefix).map_err(|e| e.context("row_key_prefix"))?;
            KeyRange::prefix(&prefix)
        }
        Some(Target::DeleteAllDataFromTable(true)) => KeyRange::ALL,
        // The API defines this as a request without effect.
        Some(Target::DeleteAllDataFromTable(false)) => return Ok(()),
        None => return Err(Error::invalid("the request names no rows: set row_key_prefix or delete_all_data_from_table")),
    };
    if let Some(why) = cluster_client::kept_rollups(&table, &range) {
        return Err(Error::refused(why));
    }
    admin.cluster().delete(&table, vec![range]).await.map(drop)
}
