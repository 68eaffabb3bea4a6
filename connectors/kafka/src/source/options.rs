//! The options of a source's connection and of its topics. A topic's option overrides the connection's.

use crate::client::settings::MECHANISM_OPTION;
use crate::format::connect;
use common::connection::Address;
use common::time::Micros;
use common::value::ValueType;
use connector_api::TRANSACTION_WAIT_OPTION;
use std::collections::BTreeMap;

const KEY_FORMAT: &str = "key_format";
const ENVELOPE: &str = "envelope";
const START: &str = "start";
const UNAVAILABLE_VALUE: &str = "unavailable_value";
const UNKNOWN_SCHEMA: &str = "unknown_schema";
/// The start of an option that names a member of the value.
pub(super) const ENCODING: &str = "encoding.";
const TOPIC_OPTIONS: [&str; 5] = [KEY_FORMAT, ENVELOPE, START, UNAVAILABLE_VALUE, UNKNOWN_SCHEMA];
pub(super) const CONNECTION_OPTIONS: &[&str] =
    &[MECHANISM_OPTION, KEY_FORMAT, TRANSACTION_WAIT_OPTION, ENVELOPE, START, UNAVAILABLE_VALUE, UNKNOWN_SCHEMA];

/// What is around the row in a message's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Envelope {
    None,
    /// Kafka Connect's `schema` and `payload`.
    Connect,
    /// Debezium's change event, with or without that.
    Debezium,
}

/// The first message that is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Earliest,
    Latest,
    Time(Micros),
    /// The same offset in each partition.
    Offset(i64),
    /// By partition. The others begin at their earliest message.
    Offsets(BTreeMap<usize, i64>),
}

impl Start {
    fn parse(text: &str) -> Option<Self> {
        let offset = |text: &str| text.trim().parse::<i64>().ok().filter(|offset| *offset >= 0);
        let pair = |text: &str| text.split_once('=').and_then(|(partition, at)| partition.trim().parse::<usize>().ok().zip(offset(at)));
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ if text.contains('=') => text.split(',').map(pair).collect::<Option<_>>().map(Self::Offsets),
            _ => offset(text).map(Self::Offset).or_else(|| Micros::parse_iso(text).filter(|time| time.0 >= 0).map(Self::Time)),
        }
    }
}

pub(super) struct Options {
    pub key_type: Option<ValueType>,
    pub envelope: Envelope,
    pub start: Start,
    /// The text of `start`. It is empty for the earliest message.
    pub start_text: String,
    /// Debezium's placeholder, unless it is the default one.
    pub unavailable_value: Option<String>,
    /// Whether an id that the registry lacks is always a dead letter.
    pub trusts_registry: bool,
    /// The members whose encoding is declared, and the schema of a message that has none.
    pub encoded: Vec<String>,
    pub encodings: connect::Schema,
    /// Changes with each option that changes the rows. It is empty by default.
    pub revision: String,
}

impl Options {
    pub fn parse(address: &Address, own: &BTreeMap<String, String>) -> Result<Self, String> {
        if let Some(name) = own.keys().find(|name| !TOPIC_OPTIONS.contains(&name.as_str()) && !name.starts_with(ENCODING)) {
            return Err(format!("a topic has no option '{name}': the options are {} and {ENCODING}MEMBER", TOPIC_OPTIONS.join(", ")));
        }
        let get = |name: &str| own.get(name).or_else(|| address.options.get(name)).map(String::as_str);
        let wrong = |name: &str, choices: &str| format!("option {name} is '{}': write {choices}", get(name).unwrap_or_default());
        let key_type = match get(KEY_FORMAT) {
            None => None,
            Some("text") => Some(ValueType::String),
            Some("json") => Some(ValueType::Json),
            Some("bytes") => Some(ValueType::Bytes),
            Some(_) => return Err(wrong(KEY_FORMAT, "text, json or bytes")),
        };
        let envelope = match get(ENVELOPE) {
            None | Some("none") => Envelope::None,
            Some("connect") => Envelope::Connect,
            Some("debezium") => Envelope::Debezium,
            Some(_) => return Err(wrong(ENVELOPE, "none, connect or debezium")),
        };
        let trusts_registry = match get(UNKNOWN_SCHEMA) {
            None | Some("auto") => false,
            Some("dead_letter") => true,
            Some(_) => return Err(wrong(UNKNOWN_SCHEMA, "auto or dead_letter")),
        };
        let start_text = get(START).filter(|text| *text != "earliest");
        let start = Start::parse(start_text.unwrap_or("earliest"))
            .ok_or_else(|| wrong(START, "earliest, latest, a time in RFC 3339, an offset, or offsets by partition as in '0=120,1=80'"))?;
        let unavailable_value = get(UNAVAILABLE_VALUE).map(str::to_owned);
        if unavailable_value.as_deref() == Some("") {
            return Err(wrong(UNAVAILABLE_VALUE, "the connector's unavailable.value.placeholder"));
        }
        let members: Vec<_> = own.iter().filter_map(|(name, encoding)| Some((name.strip_prefix(ENCODING)?, encoding.as_str()))).collect();
        let encodings = connect::Schema::of_encodings(members.iter().copied());
        let encodings = encodings.map_err(|member| wrong(&format!("{ENCODING}{member}"), connect::ENCODINGS))?;
        let chosen =
            [(ENVELOPE, get(ENVELOPE).filter(|text| *text != "none")), (START, start_text), (UNAVAILABLE_VALUE, get(UNAVAILABLE_VALUE))];
        let chosen = chosen.into_iter().filter_map(|(name, value)| Some((name, value?))).chain(members.iter().copied());
        Ok(Self {
            revision: chosen.map(|(name, value)| format!("{name}={value};")).collect(),
            encoded: members.iter().map(|(name, _)| (*name).to_owned()).collect(),
            start_text: start_text.unwrap_or_default().to_owned(),
            key_type,
            envelope,
            start,
            unavailable_value,
            trusts_registry,
            encodings,
        })
    }
}
