//! Conversion of one message into the change of its table. A call blocks while it asks the Schema Registry.

use super::debezium::{self, ChangeEvent, NEW_KEY_HEADER, OLD_KEY_HEADER, Order, Placeholders};
use super::headers::Headers;
use super::options::{ENCODING, Envelope};
use super::rows::{Format, KEY, Parts};
use crate::format::{DeclaredTypes, Decoded, Decoder, Document, Part, Undecoded};
use crate::registry::Registry;
use common::value::ValueType;
use common::value::text::{is_json, write_string};
use connector_api::document::{MAX_DEPTH, Object};
use connector_api::{Change, Row};
use rdkafka::Message;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::Arc;

/// Newer serializers can put the schema id into a header.
const KEY_SCHEMA_HEADER: &str = "__key_schema_id";
pub(super) const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";

/// What a message does.
pub(super) enum Action {
    Change(Change),
    /// A delete by a message without a value.
    Tombstone(Row),
    Truncate,
    /// The delete of a key change, with its place in the database's log.
    MoveFrom(i64, Row),
    /// The create of that key change.
    MoveTo(i64, Change),
    Nothing,
}

pub(super) struct Converter {
    pub format: Arc<Format>,
    decoder: Decoder,
    key_types: DeclaredTypes,
    value_types: DeclaredTypes,
    placeholders: Placeholders,
    /// The members that are declared as decimals, and have no declared encoding.
    decimals: Vec<String>,
}

impl Converter {
    pub fn new(format: Arc<Format>, registry: Option<Arc<Registry>>) -> Self {
        let (table, options) = (&format.table, &format.options);
        let decimals = table.types.iter().filter(|(name, ty)| matches!(ty, ValueType::Decimal { .. }) && !options.encoded.contains(name));
        Self {
            decoder: Decoder::new(registry, &table.name, format.names(), options.trusts_registry).guarding(&format.private_paths()),
            key_types: DeclaredTypes::new(format.key_types()),
            value_types: DeclaredTypes::new(format.value_types()),
            placeholders: Placeholders::new(options.unavailable_value.as_deref()),
            decimals: decimals.map(|(name, _)| name.clone()).collect(),
            format,
        }
    }

    pub fn needs_headers(&self) -> bool {
        self.format.has_optional_columns() || self.decoder.has_registry() || self.format.options.envelope == Envelope::Debezium
    }

    pub fn key<'a>(&mut self, message: &'a impl Message, headers: &Headers<'_>) -> Decoded<Option<Document<'a>>> {
        let Some(bytes) = message.key().filter(|_| self.format.needs_key()) else { return Ok(None) };
        if self.format.key_type == ValueType::Bytes && self.decoder.has_registry() {
            return Ok(Some(Document::plain(bytes)));
        }
        let document = self.decode(Part::Key, bytes, headers.get(KEY_SCHEMA_HEADER))?;
        let document = self.key_types.apply(document)?;
        self.with_encodings(document).map(Some)
    }

    /// `None` for a tombstone.
    pub fn value<'a>(&mut self, message: &'a impl Message, headers: &Headers<'_>) -> Decoded<Option<Document<'a>>> {
        let Some(bytes) = message.payload() else { return Ok(None) };
        let document = self.decode(Part::Value, bytes, headers.get(VALUE_SCHEMA_HEADER))?;
        self.decoder.check_private_fields(&document)?;
        let document = self.value_types.apply(document)?;
        match self.format.options.envelope {
            Envelope::Connect | Envelope::Debezium if *document.json == *b"null" => Ok(None),
            Envelope::Debezium => Ok(Some(document)),
            Envelope::Connect | Envelope::None => self.with_encodings(document).map(Some),
        }
    }

    fn decode<'a>(&mut self, part: Part, bytes: &'a [u8], header: Option<&[u8]>) -> Decoded<Document<'a>> {
        let document = self.decoder.decode(part, bytes, header)?;
        if self.format.options.envelope == Envelope::None { Ok(document) } else { self.decoder.unwrap_connect(document) }
    }

    /// Applies the declared encodings to a document without a schema.
    fn with_encodings<'a>(&self, document: Document<'a>) -> Decoded<Document<'a>> {
        let options = &self.format.options;
        if options.encoded.is_empty() || document.has_schema() {
            return Ok(document);
        }
        let decoded = document.text().filter(|text| is_json(text)).map(|text| options.encodings.decode(text)).transpose()?;
        Ok(decoded.map_or(document, |json| Document::plain(json.into_bytes())))
    }

    /// A bad message gives a dead letter, and never `Undecoded::Message`. Debezium's events come with their order.
    pub fn convert(&mut self, message: &impl Message) -> Decoded<(Action, Option<Order>)> {
        let format = self.format.clone();
        let headers = if self.needs_headers() { Headers::of(message) } else { Some(Headers::default()) };
        let mut problem = headers.is_none().then(|| "the name of a header is not UTF-8".to_owned());
        let headers = headers.unwrap_or_default();
        let key = salvage(self.key(message, &headers), &mut problem, "key")?;
        let value = salvage(self.value(message, &headers), &mut problem, "value")?;
        let cell = key.as_ref().zip(message.key()).map(|(key, bytes)| self.key_cell(key, bytes));
        let (partition, offset, millis) = (message.partition(), message.offset(), message.timestamp().to_millis());
        let parts = Parts { partition, offset, millis, key: cell.as_deref(), headers, event: None };
        let subject = Subject { format: &format, parts, key: key.as_ref().map(|key| &*key.json) };
        Ok(match (problem, &value, format.options.envelope) {
            (Some(reason), ..) => (subject.invalid(reason), None),
            (None, None, _) => (subject.tombstone(), None),
            (None, Some(value), Envelope::Debezium) => self.change_event(subject, value),
            // Debezium's placeholders remain when a transformation removes its envelope.
            (None, Some(value), Envelope::Connect)
                if let Some((unchanged, rest)) = value.text().and_then(|row| self.placeholders.remove(row)) =>
            {
                (Action::Change(subject.patch(None, unchanged, &rest)), None)
            }
            (None, Some(value), _) => (subject.upsert(&value.json), None),
        })
    }

    fn key_cell<'a>(&self, key: &'a Document<'_>, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        let is_plain = !self.decoder.has_registry() && self.format.options.envelope == Envelope::None;
        match self.format.key_type {
            ValueType::Bytes => Cow::Borrowed(bytes),
            ValueType::String if is_plain => Cow::Borrowed(bytes),
            ValueType::String if key.has_schema() && key.json.starts_with(b"\"") => {
                Cow::Owned(serde_json::from_slice::<String>(&key.json).unwrap_or_default().into_bytes())
            }
            _ if key.has_schema() && key.json.starts_with(b"{") => {
                let mut sorted = String::with_capacity(key.json.len());
                write_sorted(key.text().unwrap_or_default(), MAX_DEPTH, &mut sorted);
                Cow::Owned(sorted.into_bytes())
            }
            _ => Cow::Borrowed(&*key.json),
        }
    }

    fn change_event(&self, subject: Subject<'_>, value: &Document<'_>) -> (Action, Option<Order>) {
        let Some(event) = value.text().and_then(ChangeEvent::parse) else {
            return (subject.invalid("the value is not a Debezium change event: check the option envelope".into()), None);
        };
        let Subject { format, parts, key } = subject;
        let subject = Subject { format, key, parts: Parts { event: Some((event.op.as_str(), event.source_millis())), ..parts } };
        let action = self.apply_event(&subject, &event, value.has_schema()).unwrap_or_else(|reason| subject.invalid(reason));
        (action, Some(event.order(subject.parts.millis)))
    }

    fn apply_event(&self, subject: &Subject<'_>, event: &ChangeEvent<'_>, has_schema: bool) -> Result<Action, String> {
        let image = |row: Option<&RawValue>| row.map(|row| self.row_image(row.get(), has_schema)).transpose();
        let (format, before) = (subject.format, image(event.before)?);
        let row = |json: &String| format.row(&subject.parts, Some(json.as_bytes()));
        let old = || before.as_ref().filter(|json| format.is_keyed_by_value() && format.is_named_by(json.as_bytes())).map(row);
        let key_change = |header: &str| subject.parts.headers.get(header).and(event.log_position());
        Ok(match event.op.as_str() {
            "r" | "c" | "u" => {
                let after = image(event.after)?.ok_or("the event has no new row")?;
                self.check_decimals(&after, has_schema)?;
                let old = old().filter(|_| !format.keeps_history);
                let change = match self.placeholders.remove(&after) {
                    Some((unchanged, rest)) => subject.patch(old, unchanged, &rest),
                    None => Change::Update { old, new: row(&after) },
                };
                match key_change(OLD_KEY_HEADER) {
                    Some(at) => Action::MoveTo(at, change),
                    None => Action::Change(change),
                }
            }
            "d" | "t" if format.keeps_history => {
                let rest = before.as_ref().and_then(|json| self.placeholders.remove(json)).map(|(_, rest)| rest);
                let new = format.row(&subject.parts, rest.as_ref().or(before.as_ref()).map(String::as_bytes));
                Action::Change(Change::Update { old: None, new })
            }
            "d" => {
                let deleted = subject.named_row().or_else(|| old().filter(|_| subject.key.is_none() || !event.may_pad_old_row()));
                let deleted = deleted.ok_or("the delete names no row: key the table by the columns of the message's key")?;
                match key_change(NEW_KEY_HEADER) {
                    Some(at) => Action::MoveFrom(at, deleted),
                    None => Action::Change(Change::Delete(deleted)),
                }
            }
            "t" => Action::Truncate,
            "m" => Action::Nothing,
            _ => return Err("the event has an unknown operation".into()),
        })
    }

    fn row_image(&self, json: &str, has_schema: bool) -> Result<String, &'static str> {
        match &self.format.options {
            _ if !json.starts_with('{') => Err("the event's row is not an object"),
            options if has_schema || options.encoded.is_empty() => Ok(json.to_owned()),
            options => options.encodings.decode(json),
        }
    }

    fn check_decimals(&self, row: &str, has_schema: bool) -> Result<(), String> {
        let Some(members) = (!has_schema && !self.decimals.is_empty()).then(|| Object::parse(row)).flatten() else { return Ok(()) };
        match self.decimals.iter().find(|name| members.find(&[name.as_str()]).is_some_and(debezium::is_ambiguous_decimal)) {
            Some(name) => Err(format!("'{name}' may be digits or base64: set the option {ENCODING}{name} to Text or Decimal(SCALE)")),
            None => Ok(()),
        }
    }
}

/// Writes the members of nested objects by name, so that the order of a schema's fields does not change a key.
fn write_sorted(json: &str, depth: usize, out: &mut String) {
    let Some(object) = Object::parse(json).filter(|_| depth > 0) else { return out.push_str(json) };
    let mut members = object.members().to_vec();
    members.sort_by(|a, b| a.0.cmp(&b.0));
    out.push('{');
    for (at, (name, value)) in members.iter().enumerate() {
        out.push_str(if at > 0 { "," } else { "" });
        write_string(name, out);
        out.push(':');
        write_sorted(value.get(), depth - 1, out);
    }
    out.push('}');
}

/// Turns the fault of a message into its first `problem`.
fn salvage<T>(outcome: Decoded<Option<T>>, problem: &mut Option<String>, part: &str) -> Decoded<Option<T>> {
    let Err(Undecoded::Message(why)) = &outcome else { return outcome };
    problem.get_or_insert_with(|| format!("the {part} cannot be decoded: {why}"));
    Ok(None)
}

/// A message without its value.
struct Subject<'a> {
    format: &'a Format,
    parts: Parts<'a>,
    /// The decoded key.
    key: Option<&'a [u8]>,
}

impl Subject<'_> {
    /// The row that the message's key names.
    fn named_row(&self) -> Option<Row> {
        if !self.format.is_keyed_by_value() {
            return Some(self.format.row(&self.parts, None));
        }
        self.key.filter(|key| self.format.is_named_by(key)).map(|key| self.format.row(&self.parts, Some(key)))
    }

    fn upsert(&self, value: &[u8]) -> Action {
        // A value that is not JSON names no row, but its dead letter must still remove the previous version.
        let needs_key = !self.format.keeps_history && self.format.is_keyed_by_value() && !str::from_utf8(value).is_ok_and(is_json);
        Action::Change(Change::Update {
            old: needs_key.then(|| self.named_row()).flatten(),
            new: self.format.row(&self.parts, Some(value)),
        })
    }

    /// A row of one message has no earlier values, so it just lacks the unchanged members.
    fn patch(&self, old: Option<Row>, unchanged: Vec<String>, rest: &str) -> Change {
        let new = self.format.row(&self.parts, Some(rest.as_bytes()));
        if self.format.keeps_history { Change::Update { old, new } } else { Change::Patch { old, new, unchanged } }
    }

    /// Debezium's tombstone repeats a delete, which compaction may have removed.
    fn tombstone(&self) -> Action {
        let is_repetition = self.format.options.envelope == Envelope::Debezium;
        match self.named_row().filter(|_| !self.format.keeps_history) {
            Some(row) if self.key.is_some() || !is_repetition => Action::Tombstone(row),
            _ if is_repetition => Action::Nothing,
            _ if self.format.keeps_history => Action::Change(Change::Update { old: None, new: self.format.row(&self.parts, None) }),
            _ => self.invalid(format!("the tombstone names no row: take the table's key from {KEY}")),
        }
    }

    /// A dead letter, which also removes the row that the message's key names.
    fn invalid(&self, reason: String) -> Action {
        let row = self.named_row().filter(|_| !self.format.keeps_history).unwrap_or_else(|| self.format.row(&self.parts, None));
        Action::Change(Change::Invalid { row, reason })
    }
}
