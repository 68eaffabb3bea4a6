//! The headers of a message.

use base64::Engine;
use common::value::text::BASE64;
use rdkafka::Message;
use rdkafka::message::Headers as _;
use serde_json::{Map, Value, json};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Names and values, in order. A name can be repeated, and its last value counts.
#[derive(Default)]
pub(super) struct Headers<'a>(Vec<(&'a str, Option<&'a [u8]>)>);

impl<'a> Headers<'a> {
    /// `None` if a name is not UTF-8, at which the client library panics.
    pub fn of(message: &'a impl Message) -> Option<Self> {
        let Some(headers) = message.headers() else { return Some(Self::default()) };
        catch_unwind(AssertUnwindSafe(|| Self(headers.iter().map(|header| (header.key, header.value)).collect()))).ok()
    }

    pub fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.0.iter().rfind(|(own, _)| *own == name)?.1
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.map_or(0, <[u8]>::len)).sum()
    }

    /// An object of strings. A value that is not UTF-8 is in Extended JSON, which a `bytes` column reads.
    pub fn to_json(&self) -> String {
        let binary = |bytes: &[u8]| json!({"$binary": {"base64": BASE64.encode(bytes), "subType": "00"}});
        let value = |bytes: &[u8]| str::from_utf8(bytes).map_or_else(|_| binary(bytes), Value::from);
        let members: Map<_, _> = self.0.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.map_or(Value::Null, value))).collect();
        Value::Object(members).to_string()
    }
}
