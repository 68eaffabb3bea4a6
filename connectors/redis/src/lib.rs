//! The export to Redis. Each row is a hash.
//!
//! `connect` opens the connection, and `rows` encodes keys and fields. `target` sends all writes through `export.lua`, which checks
//! the marker in the same atomic step.

mod connect;
mod rows;
mod target;

use async_trait::async_trait;
use common::connection::Address;
use connector_api::Result;
use connector_api::export::{Target, TargetConfig, TargetDriver};

/// The driver of `redis://`.
pub struct Driver;

#[async_trait]
impl TargetDriver for Driver {
    fn options(&self) -> &'static [&'static str] {
        &[]
    }

    fn validate(&self, address: &Address, name: &str) -> Result<(), String> {
        connect::Server::of(address)?;
        // None of these characters is special in a SCAN pattern.
        let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
        if !name.split(':').all(is_word) {
            return Err(format!("'{name}' cannot be a key prefix: set `to` to words of letters, digits, '_', '-' and '.', joined by ':'"));
        }
        if name.starts_with(target::RESERVED_PREFIX) {
            return Err(format!("the key prefix {} is reserved: change `to`", target::RESERVED_PREFIX));
        }
        Ok(())
    }

    async fn open(&self, config: TargetConfig) -> Result<Box<dyn Target>> {
        Ok(Box::new(target::RedisTarget::new(connect::open(&config.connection).await?, config)))
    }
}
