//! The options of an export, and the names of its topics.

use crate::client::MARKER_PREFIX;
use crate::client::settings::MECHANISM_OPTION;
use common::connection::Address;

const FORMAT: &str = "format";
const PARTITIONS: &str = "partitions";
const REPLICATION_FACTOR: &str = "replication_factor";
pub(super) const OPTIONS: &[&str] = &[MECHANISM_OPTION, FORMAT, PARTITIONS, REPLICATION_FACTOR];
/// Kafka allows 249 bytes, which the marker's topic must fit too.
const MAX_NAME_BYTES: usize = 249 - MARKER_PREFIX.len();
/// Every marker stores two offsets for each.
pub(super) const MAX_PARTITIONS: i32 = 1024;
const BROKER_DEFAULT: i32 = -1;

#[derive(Clone, Copy)]
pub(super) struct Options {
    pub is_avro: bool,
    /// Of a topic that the export creates.
    pub partitions: i32,
    pub replication_factor: i32,
}

impl Options {
    pub fn parse(address: &Address, topic: &str) -> Result<Self, String> {
        if !address.database.is_empty() {
            return Err("a kafka url has no path: name the topic in `to`".into());
        }
        let has_legal_bytes = topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !has_legal_bytes || topic.len() > MAX_NAME_BYTES || ["", ".", ".."].contains(&topic) {
            return Err(format!("'{topic}' cannot be a topic: set `to` to at most {MAX_NAME_BYTES} letters, digits, '.', '_' and '-'"));
        }
        if topic.starts_with(MARKER_PREFIX) || topic.starts_with("__") {
            return Err(format!("topics that begin with {MARKER_PREFIX} or __ are reserved: change `to`"));
        }
        let count = |name: &str, max: i32| match address.options.get(name) {
            None => Ok(BROKER_DEFAULT),
            Some(text) => {
                text.parse::<i32>().ok().filter(|n| (1..=max).contains(n)).ok_or(format!("option {name} is '{text}': write 1 to {max}"))
            }
        };
        let is_avro = match address.options.get(FORMAT).map(String::as_str) {
            None | Some("json") => false,
            Some("avro") => true,
            Some(other) => return Err(format!("option {FORMAT} is '{other}': write json or avro")),
        };
        Ok(Self { is_avro, partitions: count(PARTITIONS, MAX_PARTITIONS)?, replication_factor: count(REPLICATION_FACTOR, 100)? })
    }
}
