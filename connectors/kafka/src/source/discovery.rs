//! Discovery: proposes a key and columns for each topic, from its cleanup policy and its last messages. All calls block.

use super::brokers::{Brokers, format_of};
use super::converter::Converter;
use super::debezium::ChangeEvent;
use super::headers::Headers;
use super::options::Envelope;
use super::rows::{self, KEY, OFFSET, OPERATION, PARTITION};
use crate::client::{MARKER_PREFIX, Scanner};
use crate::format::{ANY_DECIMAL, Decoded, Document, Undecoded};
use common::value::ValueType;
use common::value::text::is_json;
use connector_api::document::{self, Object};
use connector_api::{DiscoveredTable, Failure, Result, SourceTable};
use rdkafka::Message;
use rdkafka::message::OwnedMessage;

/// What the sampled messages of a topic show.
#[derive(Default)]
struct Sample {
    /// The columns of their schemas.
    columns: Vec<(String, ValueType)>,
    /// The rows that have no schema.
    documents: Vec<String>,
    /// The members of the last key that is an object.
    key_members: Vec<String>,
    has_binary_key: bool,
    /// Why the last unusable message is that.
    problem: Option<String>,
}

pub(super) fn run(brokers: &Brokers) -> Result<Vec<DiscoveredTable>> {
    let (scanner, mut topics) = (Scanner::new(&brokers.cluster)?, brokers.cluster.topics()?);
    topics.retain(|name| !name.starts_with("__") && !name.starts_with(MARKER_PREFIX));
    topics.sort();
    let policies = brokers.cluster.policies(&topics.iter().map(String::as_str).collect::<Vec<_>>()).unwrap_or_default();
    let mut tables = Vec::new();
    for name in topics {
        let (key, mentioned, excluded, private, types, options) = Default::default();
        let format = format_of(&brokers.address, SourceTable { name: name.clone(), key, mentioned, excluded, private, types, options })?;
        let (mut converter, mut sample) = (Converter::new(format, brokers.registry.clone()), Sample::default());
        let messages = brokers.cluster.partition_count(&name).and_then(|partitions| scanner.sample(&name, partitions));
        for message in messages.iter().flatten() {
            match sample.add(&mut converter, message) {
                Err(Undecoded::Outage(failure)) => sample = Sample { problem: Some(failure.message), ..Sample::default() },
                Err(Undecoded::Message(why)) => {
                    sample.problem = Some(why);
                    continue;
                }
                Err(Undecoded::Schema(why)) => sample = Sample { problem: Some(why), ..Sample::default() },
                Ok(()) => continue,
            }
            break;
        }
        let is_compacted = policies.get(&name).is_some_and(|policy| policy.compacts);
        let proposal = messages.and_then(|_| sample.propose(&converter, is_compacted));
        let table = proposal.unwrap_or_else(|failure| DiscoveredTable { obstacle: Some(failure.message), ..Default::default() });
        tables.push(DiscoveredTable { name, ..table });
    }
    Ok(tables)
}

impl Sample {
    fn add(&mut self, converter: &mut Converter, message: &OwnedMessage) -> Decoded<()> {
        let (headers, is_debezium) = (Headers::of(message).unwrap_or_default(), converter.format.options.envelope == Envelope::Debezium);
        if let Some(value) = converter.value(message, &headers)? {
            self.add_value(&value, is_debezium, message.payload().is_some_and(|bytes| bytes.starts_with(&[0])))?;
        }
        let Some(key) = converter.key(message, &headers)? else { return Ok(()) };
        self.has_binary_key |= key.text().is_none();
        if let Some(members) = key.text().and_then(Object::parse) {
            self.key_members = members.members().iter().map(|(name, _)| name.clone()).collect();
        }
        Ok(())
    }

    fn add_value(&mut self, value: &Document<'_>, is_debezium: bool, has_schema_id: bool) -> Result<(), &'static str> {
        let not_json = if has_schema_id { "its messages are not JSON: pass --schema-registry" } else { "its messages are not JSON" };
        let mut row = value.text().filter(|text| is_json(text)).ok_or(not_json)?;
        if is_debezium {
            let event = ChangeEvent::parse(row).ok_or("its messages are not Debezium's change events")?;
            row = event.after.map_or("{}", |after| after.get());
        }
        match value.columns(is_debezium.then_some("after")) {
            Some(columns) => columns.into_iter().for_each(|(path, ty)| self.add_column(path, ty)),
            None => self.documents.push(row.to_owned()),
        }
        Ok(())
    }

    /// The column holds the values of all versions of a schema.
    fn add_column(&mut self, path: String, ty: ValueType) {
        use ValueType::{Bytes, Float64, Int64};
        let Some(at) = self.columns.iter().position(|(known, _)| *known == path) else { return self.columns.push((path, ty)) };
        self.columns[at].1 = match (self.columns[at].1, ty) {
            (known, _) if ty.widens_to(known) => known,
            (known, _) if known.widens_to(ty) => ty,
            (Int64, Float64) | (Float64, Int64) => Float64,
            (ValueType::String, Bytes) | (Bytes, ValueType::String) => Bytes,
            _ => ValueType::Json,
        };
    }

    fn propose(mut self, converter: &Converter, is_compacted: bool) -> Result<DiscoveredTable> {
        if let Some(problem) = self.problem.take().filter(|_| self.columns.is_empty() && self.documents.is_empty()) {
            return Err(Failure::incompatible(problem));
        }
        let (mut key_type, is_debezium) = (converter.format.key_type, converter.format.options.envelope == Envelope::Debezium);
        if key_type != ValueType::Bytes && self.has_binary_key {
            return Err(Failure::incompatible("its keys are not text: set the option key_format=bytes"));
        }
        for (path, ty) in document::infer(self.documents.iter().map(String::as_str)) {
            self.add_column(path, ty);
        }
        let can_be_key = |name: &String| self.columns.iter().any(|(path, ty)| path == name && ty.can_be_key());
        let key = match &self.key_members {
            members if is_debezium && !members.is_empty() && members.iter().all(can_be_key) => members.clone(),
            members if is_compacted || (is_debezium && !members.is_empty()) => {
                key_type = if key_type == ValueType::Json { ValueType::String } else { key_type };
                vec![KEY.to_owned()]
            }
            _ if is_debezium && self.columns.is_empty() => return Err(Failure::incompatible("it has no message that shows its key")),
            _ => vec![PARTITION.to_owned(), OFFSET.to_owned()],
        };
        let fixed = rows::columns(key_type);
        self.columns.retain(|(path, _)| fixed.iter().all(|(name, _)| path.split('.').next() != Some(*name)));
        let operation = (is_debezium && key.iter().any(|part| part == OFFSET)).then(|| (OPERATION.to_owned(), ValueType::String));
        let rounded =
            self.columns.iter().filter(|(path, ty)| *ty == ANY_DECIMAL && !key.contains(path)).map(|(path, _)| path.clone()).collect();
        let [metadata @ .., rest] = fixed.map(|(name, ty)| (name.to_owned(), ty));
        let columns = metadata.into_iter().chain(operation).chain(self.columns).chain([rest]).collect();
        Ok(DiscoveredTable { key, columns, rounded, ..Default::default() })
    }
}
