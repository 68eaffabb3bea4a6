//! The marker of a target table: its owner, epoch and checkpoint. Every transaction first updates it, which fences and orders writers.
//!
//! `relation` tells the table from a later one of the same name, and survives a dump. `filenode` changes with a `TRUNCATE`.
//! `columns` are those that the export may alter or drop.

use super::names::Names;
use super::queries::{exists, holds, query};
use crate::connect::Client;
use connector_api::Result;
use connector_api::export::{Occupant, TargetConfig, fenced};
use postgres_protocol::escape::escape_literal;
use tokio_postgres::Row;

const COLUMNS: &str = "target text primary key, owner text not null, epoch bigint not null, relation regclass, filenode oid, \
    columns text[] not null default '{}', checkpoint text";
const IS_OWN: &str = "target = $1 and owner = $2 and epoch = $3::bigint";
const IS_INTACT: &str = "m.relation = to_regclass($1) and m.filenode is not distinct from pg_relation_filenode(m.relation)";
/// The key of the advisory lock under which the exports of a database create their shared objects: "stele" in ASCII.
const SETUP_LOCK: u64 = 0x73_74_65_6c_65;

pub(super) struct Marker<'a> {
    pub client: &'a Client,
    pub names: &'a Names,
    pub config: &'a TargetConfig,
}

impl Marker<'_> {
    pub async fn occupant(&self) -> Result<Occupant> {
        let Names { table, markers, .. } = self.names;
        if !exists(self.client, table).await? {
            return Ok(Occupant::Nobody);
        }
        let sql = format!("select owner from {markers} where target = $1 and relation = to_regclass($1)");
        if exists(self.client, markers).await?
            && let Some(row) = query(self.client, &sql, &[table]).await?.first()
        {
            return Ok(Occupant::Export(row.get(0)));
        }
        let has_rows = holds(self.client, &format!("exists (select from {table})"), &[]).await?;
        Ok(if has_rows { Occupant::Unknown } else { Occupant::Nobody })
    }

    /// Takes the marker. The caller has begun a transaction.
    pub async fn acquire(&self) -> Result<()> {
        let Names { schema, markers, .. } = self.names;
        // `IF NOT EXISTS` needs the privilege to create, even if the object exists.
        if !exists(self.client, markers).await? {
            self.client.run(&format!("select pg_advisory_xact_lock({SETUP_LOCK})")).await?;
            if holds(self.client, "to_regnamespace($1) is null", &[schema]).await? {
                self.client.run(&format!("create schema if not exists {schema}")).await?;
            }
            self.client.run(&format!("create table if not exists {markers} ({COLUMNS})")).await?;
        }
        let sql = format!(
            "insert into {markers} as m (target, owner, epoch) values ($1, $2, $3::bigint) on conflict (target) do update
            set owner = $2, epoch = excluded.epoch, checkpoint = case when m.owner = $2 and {IS_INTACT} then m.checkpoint end,
                columns = case when m.relation = to_regclass($1) then m.columns else excluded.columns end
            where m.owner <> $2 or m.epoch <= excluded.epoch returning 1"
        );
        self.own_row(&sql, &[]).await.map(drop)
    }

    /// Locks the marker, and returns the export's columns.
    pub async fn lock(&self) -> Result<Vec<String>> {
        Ok(self.own_row(&format!("select columns from {} where {IS_OWN} for update", self.names.markers), &[]).await?.get(0))
    }

    /// Records the table as it is now. The export has the schema's columns, and `obsolete` ones.
    pub async fn describe(&self, obsolete: &[String]) -> Result<()> {
        let names = self.config.schema.columns.iter().map(|(name, _)| name).chain(obsolete);
        let columns = names.map(|name| escape_literal(name)).collect::<Vec<_>>().join(", ");
        self.set(&format!("relation = to_regclass($1), filenode = pg_relation_filenode(to_regclass($1)), columns = array[{columns}]")).await
    }

    pub async fn checkpoint(&self) -> Result<Option<String>> {
        let sql = format!("select case when {IS_INTACT} then checkpoint end from {} m where {IS_OWN}", self.names.markers);
        Ok(self.own_row(&sql, &[]).await?.get(0))
    }

    pub async fn save_checkpoint(&self, checkpoint: &str) -> Result<()> {
        let sql = format!("update {} m set checkpoint = $4 where {IS_OWN} and {IS_INTACT} returning 1", self.names.markers);
        self.own_row(&sql, &[checkpoint]).await.map(drop)
    }

    pub async fn drop_checkpoint(&self) -> Result<()> {
        self.set("checkpoint = null").await
    }

    async fn set(&self, assignments: &str) -> Result<()> {
        self.own_row(&format!("update {} set {assignments} where {IS_OWN} returning 1", self.names.markers), &[]).await.map(drop)
    }

    /// Runs a statement whose first parameters are the table, the owner and the epoch. No row means that the writer is fenced.
    async fn own_row(&self, sql: &str, more: &[&str]) -> Result<Row> {
        let epoch = self.config.epoch.to_string();
        let texts = [&[self.names.table.as_str(), &self.config.owner, &epoch], more].concat();
        query(self.client, sql, &texts).await?.pop().ok_or_else(fenced)
    }
}
