//! The options of a connection.

use crate::types::Mapping;
use common::connection::Address;

pub const NAMES: &[&str] = &["concurrency", "datacenter", "lists", "partition_columns", "replication_factor", "timestamps"];
pub const MAX_CONCURRENCY: usize = 1_024;

pub struct Options {
    /// Requests in flight.
    pub concurrency: usize,
    /// The datacenter whose quorum is enough.
    pub datacenter: Option<String>,
    /// The number of leading key columns in the partition key of a new table.
    pub partition_columns: usize,
    /// If set, a missing keyspace is created.
    pub replication_factor: Option<usize>,
    pub mapping: Mapping,
}

impl Options {
    pub fn of(address: &Address) -> Result<Self, String> {
        Ok(Self {
            concurrency: number(address, "concurrency", MAX_CONCURRENCY)?.unwrap_or(64),
            datacenter: address.options.get("datacenter").cloned(),
            partition_columns: number(address, "partition_columns", 64)?.unwrap_or(1),
            replication_factor: number(address, "replication_factor", 16)?,
            mapping: Mapping {
                native_timestamps: is_native(address, "timestamps", "micros")?,
                native_lists: is_native(address, "lists", "json")?,
            },
        })
    }
}

fn number(address: &Address, name: &str, max: usize) -> Result<Option<usize>, String> {
    let Some(text) = address.options.get(name) else { return Ok(None) };
    match text.parse::<usize>() {
        Ok(number) if (1..=max).contains(&number) => Ok(Some(number)),
        _ => Err(format!("option {name} is '{text}': write a number from 1 to {max}")),
    }
}

fn is_native(address: &Address, name: &str, default: &str) -> Result<bool, String> {
    match address.options.get(name).map_or(default, String::as_str) {
        "native" => Ok(true),
        text if text == default => Ok(false),
        text => Err(format!("option {name} is '{text}': write {default} or native")),
    }
}
