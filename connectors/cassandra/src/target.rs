//! A CQL table as an export's target.

use crate::keyspace::Keyspace;
use crate::marker::{self, Marker};
use crate::options::{MAX_CONCURRENCY, Options};
use crate::table;
use crate::writer::Writer;
use async_trait::async_trait;
use common::value::Value;
use connector_api::export::{Batch, Occupant, Pass, Target, TargetConfig, fenced};
use connector_api::{Failure, Result};

pub struct CqlTarget {
    config: TargetConfig,
    options: Options,
    keyspace: Keyspace,
    marker: Option<Marker>,
    writer: Option<Writer>,
    partition_key: Vec<usize>,
    /// Whether the current snapshot began on an empty table, so that it needs no tombstones.
    began_empty: bool,
}

impl CqlTarget {
    pub async fn open(config: TargetConfig) -> Result<Self> {
        let options = Options::of(&config.connection.address).map_err(Failure::incompatible)?;
        let keyspace = Keyspace::connect(&config.connection, &options).await?;
        Ok(Self { config, options, keyspace, marker: None, writer: None, partition_key: Vec::new(), began_empty: false })
    }

    async fn exists(&self) -> Result<bool> {
        Ok(!self.keyspace.columns(&self.config.name).await?.is_empty())
    }

    async fn store(&mut self, checkpoint: Option<&str>) -> Result<()> {
        self.marker.as_mut().ok_or_else(fenced)?.store(&self.keyspace, checkpoint).await
    }
}

#[async_trait]
impl Target for CqlTarget {
    async fn inspect(&mut self) -> Result<Occupant> {
        if !self.exists().await? {
            return Ok(Occupant::Nobody);
        }
        if let Some(owner) = marker::owner(&self.keyspace, &self.config.name).await? {
            return Ok(Occupant::Export(owner));
        }
        Ok(if self.keyspace.is_empty(&self.config.name).await? { Occupant::Nobody } else { Occupant::Unknown })
    }

    async fn acquire(&mut self) -> Result<()> {
        self.keyspace.create_if_missing(self.options.replication_factor).await?;
        self.marker = Some(Marker::acquire(&self.keyspace, &self.config).await?);
        Ok(())
    }

    async fn prepare(&mut self) -> Result<()> {
        if !self.exists().await? {
            self.store(None).await?;
            table::create(&self.keyspace, &self.config, &self.options).await?;
        }
        let (existing, name) = (self.keyspace.columns(&self.config.name).await?, self.keyspace.qualify(&self.config.name));
        for statement in table::alterations(&name, &existing, &self.config.schema, self.options.mapping)? {
            // Only a snapshot fills the column.
            self.store(None).await?;
            self.keyspace.query(&statement, &[]).await?;
        }
        self.partition_key = table::partition_key(&existing, &self.config.schema);
        self.writer = Some(Writer::prepare(&self.keyspace, &self.config, &self.options, &self.partition_key).await?);
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<Option<String>> {
        if !self.exists().await? {
            return Err(Failure::transient(format!("the table {} was dropped, and will be created again", self.config.name)));
        }
        let marker = self.marker.as_mut().ok_or_else(fenced)?;
        marker.confirm(&self.keyspace).await?;
        Ok(marker.checkpoint())
    }

    fn refuses(&self, _column: usize, value: Option<&Value>) -> Option<String> {
        self.options.mapping.refuses(value?)
    }

    fn refuses_key(&self, key: &[Option<Value>]) -> Option<String> {
        self.options.mapping.refuses_key(key, &self.partition_key)
    }

    async fn begin(&mut self, pass: Pass, checkpoint: &str) -> Result<()> {
        self.store(Some(checkpoint)).await?;
        // The read can fail on a table that is full of tombstones.
        self.began_empty = pass.is_snapshot && self.keyspace.is_empty(&self.config.name).await.unwrap_or(false);
        Ok(())
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let (marker, writer) = self.marker.as_mut().zip(self.writer.as_ref()).ok_or_else(fenced)?;
        let overwrites = batch.pass.is_snapshot && !self.began_empty;
        for changes in batch.changes.chunks(MAX_CONCURRENCY) {
            marker.confirm(&self.keyspace).await?;
            writer.write(&self.keyspace, changes, batch.pass.stamp, overwrites).await?;
        }
        if overwrites && batch.is_last {
            marker.confirm(&self.keyspace).await?;
            writer.sweep(&self.keyspace, batch.pass.stamp).await?;
        }
        marker.store(&self.keyspace, Some(batch.checkpoint)).await
    }

    fn needs_previous(&self) -> bool {
        true
    }
}
