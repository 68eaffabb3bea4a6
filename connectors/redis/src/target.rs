//! The keys under a prefix as an export's target.

use crate::connect::failure;
use crate::rows;
use async_trait::async_trait;
use common::value::Value;
use connector_api::export::{Batch, Occupant, Pass, Target, TargetConfig, fenced};
use connector_api::{Failure, Result};
use redis::aio::MultiplexedConnection;
use redis::{Script, ScriptInvocation};
use std::sync::LazyLock;

/// The start of all keys other than rows.
pub const RESERVED_PREFIX: &str = "_stele";
/// A script blocks all other clients, so it handles few keys.
const KEYS_PER_CALL: usize = 1_000;
/// A search that changes nothing can take larger steps.
const KEYS_PER_SEARCH: usize = 10_000;

static SCRIPT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("export.lua")));

pub struct RedisTarget {
    redis: MultiplexedConnection,
    config: TargetConfig,
    /// The stored checkpoint. It is empty if there is none.
    checkpoint: String,
}

impl RedisTarget {
    pub fn new(redis: MultiplexedConnection, config: TargetConfig) -> Self {
        Self { redis, config, checkpoint: String::new() }
    }

    /// A call of the script that stores `checkpoint`, or keeps the stored one.
    fn step(&self, step: &str, checkpoint: Option<&str>, is_snapshot: bool) -> ScriptInvocation<'static> {
        let TargetConfig { name, owner, epoch, .. } = &self.config;
        let mut call = SCRIPT.prepare_invoke();
        call.key(marker_key(name)).key(format!("{RESERVED_PREFIX}:snapshot:{name}"));
        call.arg(step).arg(owner).arg(*epoch).arg(&self.checkpoint).arg(checkpoint.unwrap_or(&self.checkpoint)).arg(is_snapshot);
        call
    }

    async fn run(&mut self, call: ScriptInvocation<'static>) -> Result<()> {
        let is_applied: bool = call.invoke_async(&mut self.redis).await.map_err(failure)?;
        if is_applied { Ok(()) } else { Err(fenced()) }
    }

    /// The owner, the epoch and the checkpoint of a prefix.
    async fn marker(&self, name: &str) -> Result<(Option<String>, Option<u64>, Option<String>)> {
        let mut command = redis::cmd("HMGET");
        command.arg(marker_key(name)).arg("owner").arg("epoch").arg("checkpoint");
        command.query_async(&mut self.redis.clone()).await.map_err(failure)
    }

    /// A page of the keys under a prefix, and the next cursor unless it is the last.
    async fn scan(&self, prefix: &str, cursor: u64, count: usize) -> Result<(Vec<Vec<u8>>, Option<u64>)> {
        let mut command = redis::cmd("SCAN");
        command.arg(cursor).arg("MATCH").arg(format!("{prefix}:*")).arg("COUNT").arg(count);
        let (next, keys): (u64, Vec<Vec<u8>>) = command.query_async(&mut self.redis.clone()).await.map_err(failure)?;
        Ok((keys, (next != 0).then_some(next)))
    }

    async fn any_key(&self, prefix: &str) -> Result<Option<String>> {
        let mut cursor = Some(0);
        while let Some(at) = cursor {
            let (keys, next) = self.scan(prefix, at, KEYS_PER_SEARCH).await?;
            if let Some(key) = keys.first() {
                return Ok(Some(String::from_utf8_lossy(key).into_owned()));
            }
            cursor = next;
        }
        Ok(None)
    }

    /// The marker of an export whose prefix is inside or around this one. The sweep of one would delete the rows of the other.
    async fn overlapping_marker(&self) -> Result<Option<String>> {
        let name = &self.config.name;
        for (end, _) in name.match_indices(':') {
            if self.marker(&name[..end]).await?.0.is_some() {
                return Ok(Some(marker_key(&name[..end])));
            }
        }
        self.any_key(&marker_key(name)).await
    }

    /// Deletes the rows that the snapshot has not written.
    async fn sweep(&mut self) -> Result<()> {
        let mut cursor = Some(0);
        while let Some(at) = cursor {
            let (keys, next) = self.scan(&self.config.name, at, KEYS_PER_CALL).await?;
            if !keys.is_empty() {
                let mut call = self.step("sweep", None, true);
                call.key(keys);
                self.run(call).await?;
            }
            cursor = next;
        }
        Ok(())
    }

    async fn check_overlap(&self) -> Result<()> {
        let Some(other) = self.overlapping_marker().await? else { return Ok(()) };
        let advice = format!("change `to`, or delete the key {other} if that export was removed");
        Err(Failure::incompatible(format!("the prefix {} overlaps that of another export: {advice}", self.config.name)))
    }
}

#[async_trait]
impl Target for RedisTarget {
    async fn inspect(&mut self) -> Result<Occupant> {
        if let (Some(owner), ..) = self.marker(&self.config.name).await? {
            return Ok(Occupant::Export(owner));
        }
        self.check_overlap().await?;
        Ok(if self.any_key(&self.config.name).await?.is_some() { Occupant::Unknown } else { Occupant::Nobody })
    }

    async fn acquire(&mut self) -> Result<()> {
        self.run(self.step("acquire", None, false)).await
    }

    async fn prepare(&mut self) -> Result<()> {
        // Two new exports can pass `inspect` at the same time.
        if self.checkpoint().await?.is_none() { self.check_overlap().await } else { Ok(()) }
    }

    async fn checkpoint(&mut self) -> Result<Option<String>> {
        let (owner, epoch, checkpoint) = self.marker(&self.config.name).await?;
        if owner.as_ref() != Some(&self.config.owner) || epoch != Some(self.config.epoch) {
            return Err(fenced());
        }
        self.checkpoint = checkpoint.clone().unwrap_or_default();
        Ok(checkpoint.filter(|text| !text.is_empty()))
    }

    fn refuses(&self, _column: usize, _value: Option<&Value>) -> Option<String> {
        None
    }

    async fn begin(&mut self, pass: Pass, checkpoint: &str) -> Result<()> {
        self.run(self.step("begin", Some(checkpoint), pass.is_snapshot)).await?;
        checkpoint.clone_into(&mut self.checkpoint);
        Ok(())
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let ends_snapshot = batch.pass.is_snapshot && batch.is_last;
        let mut call = self.step("write", (!ends_snapshot).then_some(batch.checkpoint), batch.pass.is_snapshot);
        for change in batch.changes {
            rows::append(&mut call, &self.config, change);
        }
        self.run(call).await?;
        if ends_snapshot {
            self.sweep().await?;
            self.run(self.step("finish", Some(batch.checkpoint), true)).await?;
        }
        batch.checkpoint.clone_into(&mut self.checkpoint);
        Ok(())
    }

    async fn release(&mut self) -> Result<()> {
        self.run(self.step("release", None, false)).await
    }

    fn batch_rows(&self) -> usize {
        KEYS_PER_CALL
    }
}

fn marker_key(name: &str) -> String {
    format!("{RESERVED_PREFIX}:export:{name}")
}
