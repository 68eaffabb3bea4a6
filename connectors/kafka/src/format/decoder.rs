//! Finds the schema of each key and value, in the Schema Registry or in the message, and decodes it with exactly that schema.

use super::aliases::{Aliases, MAX_VERSIONS};
use super::avro::{self, Input};
use super::private_fields::PrivateFields;
use super::promotion::{Promotion, promote};
use super::shape::{Columns, Fields};
use super::{avro_schema, connect, protobuf};
use crate::registry::{Registered, Registry, SchemaId};
use common::value::ValueType;
use common::value::text::is_json;
use common::value::text::shown;
use connector_api::Failure;
use prost_reflect::MessageDescriptor;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The compiled schemas of one topic. A full cache is emptied.
const MAX_SCHEMAS: usize = 256;
/// How long a replica of the registry may take to learn of a new schema.
const REPLICA_DELAY: Duration = Duration::from_secs(1);
/// For this long after an unknown id, that id is not looked up again, and no other waits for a replica.
const UNKNOWN_INTERVAL: Duration = Duration::from_secs(10);

/// Why a key or a value has no document.
pub(crate) enum Undecoded {
    /// The message is bad. The reason quotes no value.
    Message(String),
    /// Its schema cannot be used, so later messages would fail too.
    Schema(String),
    /// The registry does not answer, or not as it should. The message is tried again.
    Outage(Failure),
}

impl From<Failure> for Undecoded {
    fn from(failure: Failure) -> Self {
        Self::Outage(failure)
    }
}

impl From<&'static str> for Undecoded {
    fn from(reason: &'static str) -> Self {
        Self::Message(reason.to_owned())
    }
}

pub(crate) type Decoded<T> = Result<T, Undecoded>;

#[derive(Clone)]
enum Compiled {
    Avro(Arc<avro_schema::Schema>),
    Protobuf(protobuf::Schema),
    Json,
}

/// What has given a document its types.
#[derive(Clone)]
enum Typing {
    Avro(Arc<avro_schema::Schema>),
    Protobuf(MessageDescriptor),
    Connect(Arc<connect::Schema>),
}

impl Typing {
    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Avro(a), Self::Avro(b)) => Arc::ptr_eq(a, b),
            (Self::Protobuf(a), Self::Protobuf(b)) => a == b,
            (Self::Connect(a), Self::Connect(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }

    fn type_at(&self, path: &[String]) -> Option<ValueType> {
        match self {
            Self::Avro(schema) => schema.type_at(path),
            Self::Protobuf(descriptor) => protobuf::type_at(descriptor, path),
            Self::Connect(schema) => schema.type_at(path),
        }
    }

    fn fields_at(&self, path: &[String]) -> Option<Fields> {
        match self {
            Self::Avro(schema) => schema.fields_at(path),
            Self::Protobuf(descriptor) => protobuf::fields_at(descriptor, path),
            Self::Connect(schema) => schema.fields_at(path),
        }
    }

    /// The name of its root type, without the namespace.
    fn name(&self) -> &str {
        match self {
            Self::Avro(schema) => schema.name.rsplit('.').next().unwrap_or_default(),
            Self::Protobuf(descriptor) => descriptor.name(),
            Self::Connect(_) => "",
        }
    }
}

/// The paths of a key or of a value that are declared as `string` or `bytes`.
pub(crate) struct DeclaredTypes {
    paths: Vec<Promotion>,
    /// For each schema that was seen, the paths at which it has the other type. A full cache is emptied.
    promotions: Vec<(Typing, Vec<Promotion>)>,
}

impl DeclaredTypes {
    /// It takes dotted paths.
    pub fn new(types: BTreeMap<String, ValueType>) -> Self {
        let types = types.into_iter().filter(|(_, ty)| matches!(ty, ValueType::String | ValueType::Bytes));
        Self { paths: types.map(|(path, ty)| (path.split('.').map(str::to_owned).collect(), ty)).collect(), promotions: Vec::new() }
    }

    /// Gives the fields of a document with a schema their declared types.
    pub fn apply<'a>(&mut self, mut document: Document<'a>) -> Decoded<Document<'a>> {
        let Some(typing) = document.typing.as_ref().filter(|_| !self.paths.is_empty()) else { return Ok(document) };
        let known = self.promotions.iter().rposition(|(known, _)| known.is(typing));
        let at = known.unwrap_or_else(|| self.remember(typing));
        for promotion in &self.promotions[at].1 {
            let json = promote(document.text().unwrap_or_default(), promotion)?;
            document.json = Cow::Owned(json.into_bytes());
        }
        Ok(document)
    }

    /// Returns the index of the schema's promotions.
    fn remember(&mut self, typing: &Typing) -> usize {
        if self.promotions.len() >= MAX_SCHEMAS {
            self.promotions.clear();
        }
        let other = |ty: ValueType| if ty == ValueType::Bytes { ValueType::String } else { ValueType::Bytes };
        let differing = self.paths.iter().filter(|(path, ty)| typing.type_at(path) == Some(other(*ty))).cloned().collect();
        self.promotions.push((typing.clone(), differing));
        self.promotions.len() - 1
    }
}

/// A decoded key or value.
pub(crate) struct Document<'a> {
    /// Without a schema, these are the message's own bytes, which may not be JSON.
    pub json: Cow<'a, [u8]>,
    typing: Option<Typing>,
}

impl<'a> Document<'a> {
    pub fn plain(json: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { json: json.into(), typing: None }
    }

    fn typed(json: String, typing: Typing) -> Self {
        Self { json: Cow::Owned(json.into_bytes()), typing: Some(typing) }
    }

    pub fn has_schema(&self) -> bool {
        self.typing.is_some()
    }

    pub fn text(&self) -> Option<&str> {
        str::from_utf8(&self.json).ok()
    }

    /// The columns of its schema, or of that schema's field `within`.
    pub fn columns(&self, within: Option<&str>) -> Option<Columns> {
        Some(match self.typing.as_ref()? {
            Typing::Avro(schema) => schema.columns(within),
            Typing::Protobuf(descriptor) => protobuf::columns(descriptor, within),
            Typing::Connect(schema) => schema.columns(within),
        })
    }
}

/// A part of a message. Each has its own subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    Key,
    Value,
}

/// Decodes the keys and values of one topic.
#[derive(Default)]
pub(crate) struct Decoder {
    registry: Option<Arc<Registry>>,
    topic: String,
    /// The member names that the source file mentions.
    names: BTreeSet<String>,
    aliases: Aliases,
    /// Whether an unknown id is always the message's fault.
    trusts_registry: bool,
    schemas: HashMap<(Part, SchemaId), Compiled>,
    connect_schemas: HashMap<String, Arc<connect::Schema>>,
    last_unknown: Option<(SchemaId, Instant)>,
    private: PrivateFields,
    /// The last version of the value's subject that `private` knows.
    last_version: i64,
    /// The schemas that `private` has accepted. A full cache is emptied.
    accepted: Vec<Typing>,
}

impl Decoder {
    pub fn new(registry: Option<Arc<Registry>>, topic: &str, names: BTreeSet<String>, trusts_registry: bool) -> Self {
        Self { registry, topic: topic.to_owned(), names, trusts_registry, ..Self::default() }
    }

    /// Sets the private paths of the values.
    pub fn guarding(self, private: &[Vec<String>]) -> Self {
        Self { private: PrivateFields::new(private), ..self }
    }

    /// Refuses a value whose schema may have a private field under another name.
    pub fn check_private_fields(&mut self, value: &Document<'_>) -> Decoded<()> {
        let is_new = |typing: &&Typing| !self.private.is_empty() && !self.accepted.iter().any(|known| known.is(typing));
        let Some(typing) = value.typing.as_ref().filter(is_new) else { return Ok(()) };
        if let Some(registry) = self.registry.clone().filter(|_| !matches!(typing, Typing::Connect(_))) {
            self.load_versions(&registry)?;
        }
        if let Some(why) = self.private.obstacle(typing.name(), &|path| typing.fields_at(path), &self.names) {
            return Err(Undecoded::Schema(why));
        }
        self.private.add(typing.name(), &|path| typing.fields_at(path));
        if self.accepted.len() >= MAX_SCHEMAS {
            self.accepted.clear();
        }
        self.accepted.push(typing.clone());
        Ok(())
    }

    /// Shows the guard the versions of the value's subject that are new since the last call.
    fn load_versions(&mut self, registry: &Registry) -> Decoded<()> {
        let subject = self.subject(Part::Value);
        let last = registry.version(&subject, "latest")?.map_or(0, |latest| latest.version.unwrap_or(1));
        for version in self.last_version.max(last - MAX_VERSIONS) + 1..=last {
            let Some(found) = registry.version(&subject, &version.to_string())? else { continue };
            let references = registry.references(&found)?;
            let types: Vec<Typing> = if found.kind.as_deref() == Some("PROTOBUF") {
                protobuf::compile(&found.schema, &references).iter().flat_map(protobuf::message_types).map(Typing::Protobuf).collect()
            } else {
                let schema = avro_schema::Schema::compile(&found.schema, &references, &self.names, &self.aliases);
                schema.into_iter().map(|schema| Typing::Avro(Arc::new(schema))).collect()
            };
            types.iter().for_each(|typing| self.private.add(typing.name(), &|path| typing.fields_at(path)));
            self.last_version = version;
        }
        Ok(())
    }

    pub fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    fn subject(&self, part: Part) -> String {
        format!("{}-{}", self.topic, if part == Part::Key { "key" } else { "value" })
    }

    /// The schema id is in `header` if there is one, or else in front of `bytes`. Bytes without an id are taken for JSON.
    pub fn decode<'a>(&mut self, part: Part, bytes: &'a [u8], header: Option<&[u8]>) -> Decoded<Document<'a>> {
        let Some((registry, (id, rest))) = self.registry.clone().zip(split_id(header.unwrap_or(bytes), header.is_some())) else {
            return Ok(Document::plain(json_of(bytes)));
        };
        let body = |rest: &[u8]| if header.is_some() { bytes } else { &bytes[bytes.len() - rest.len()..] };
        let reason = |why: &str| Undecoded::Message(format!("schema {id}: {why}"));
        match self.schema(&registry, part, id)? {
            Compiled::Json => Ok(Document::plain(body(rest))),
            Compiled::Avro(schema) => Ok(Document::typed(avro::decode(&schema, body(rest)).map_err(reason)?, Typing::Avro(schema))),
            Compiled::Protobuf(schema) => {
                let mut input = Input(rest);
                let descriptor = protobuf::message_type(&schema, &mut input).map_err(reason)?;
                Ok(Document::typed(protobuf::decode(&descriptor, body(input.0)).map_err(reason)?, Typing::Protobuf(descriptor)))
            }
        }
    }

    /// Takes the payload out of Kafka Connect's `{"schema": …, "payload": …}`. Any other document stays as it is.
    pub fn unwrap_connect<'a>(&mut self, document: Document<'a>) -> Decoded<Document<'a>> {
        let text = document.text().filter(|text| !document.has_schema() && text.trim_start().starts_with('{'));
        let Some(connect::Wrapper { schema, payload }) = text.and_then(|text| serde_json::from_str(text).ok()) else { return Ok(document) };
        if schema.get() == "null" {
            return Ok(Document::plain(payload.get().as_bytes().to_vec()));
        }
        if !self.connect_schemas.contains_key(schema.get()) {
            if self.connect_schemas.len() >= MAX_SCHEMAS {
                self.connect_schemas.clear();
            }
            let parsed = connect::Schema::parse(schema.get()).ok_or("its schema is nested too deeply")?;
            self.connect_schemas.insert(schema.get().to_owned(), Arc::new(parsed));
        }
        let schema = self.connect_schemas[schema.get()].clone();
        Ok(Document::typed(schema.decode(payload.get())?, Typing::Connect(schema)))
    }

    fn schema(&mut self, registry: &Registry, part: Part, id: SchemaId) -> Decoded<Compiled> {
        if let Some(schema) = self.schemas.get(&(part, id)) {
            return Ok(schema.clone());
        }
        let found = self.fetch(registry, part, id)?;
        if let Some(rule) = found.read_transform().map(shown) {
            return Err(Undecoded::Schema(format!(
                "schema {id} has the data rule {rule:?}, which Stele cannot run: read a topic without it"
            )));
        }
        let references = registry.references(&found)?;
        let compiled = match found.kind.as_deref().unwrap_or("AVRO") {
            "AVRO" => {
                for part in [Part::Key, Part::Value] {
                    self.aliases.load(registry, &self.subject(part))?;
                }
                references.iter().map(|(_, text)| text).chain([&found.schema]).for_each(|text| self.aliases.add(text));
                let schema = avro_schema::Schema::compile(&found.schema, &references, &self.names, &self.aliases);
                schema.map(|schema| Compiled::Avro(Arc::new(schema)))
            }
            "PROTOBUF" => protobuf::compile(&found.schema, &references).map(Compiled::Protobuf),
            "JSON" => Ok(Compiled::Json),
            _ => Err("it is not Avro, Protobuf or JSON Schema".to_owned()),
        };
        let compiled = compiled.map_err(|why| Undecoded::Schema(format!("schema {id} cannot be used: {why}")))?;
        if self.schemas.len() >= MAX_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert((part, id), compiled.clone());
        Ok(compiled)
    }

    /// An unknown id is the message's fault only if the registry knows the topic. An empty or wrong registry knows no id at all.
    fn fetch(&mut self, registry: &Registry, part: Part, id: SchemaId) -> Decoded<Registered> {
        let unknown = || Undecoded::Message(format!("the schema registry has no schema {id}"));
        let recent = self.last_unknown.filter(|(_, at)| at.elapsed() < UNKNOWN_INTERVAL);
        if recent.is_some_and(|(last, _)| last == id) {
            return Err(unknown());
        }
        let mut found = registry.schema(id, &self.subject(part))?;
        if found.is_none() && recent.is_none() {
            std::thread::sleep(REPLICA_DELAY);
            found = registry.schema(id, &self.subject(part))?;
        }
        if let Some(found) = found {
            return Ok(found);
        }
        let knows_topic = match self.schemas.keys().next() {
            _ if self.trusts_registry => true,
            Some((part, known)) => registry.schema(*known, &self.subject(*part))?.is_some(),
            None => registry.has_subject(&self.subject(Part::Value))?,
        };
        if !knows_topic {
            let advice = "restore its schemas or correct its url, or skip such messages with the option unknown_schema=dead_letter";
            return Err(registry.failure(format!("it has no schema {id}, and no other of the topic {}: {advice}", self.topic)).into());
        }
        // The registry may have been restored since it was asked for the id.
        if !self.trusts_registry
            && let Some(found) = registry.schema(id, &self.subject(part))?
        {
            return Ok(found);
        }
        self.last_unknown = Some((id, Instant::now()));
        Err(unknown())
    }
}

/// A schema id, and the bytes after it. Only a header can have a GUID. No schema has the id 0, with which most 64-bit integers begin.
fn split_id(bytes: &[u8], is_header: bool) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (number, rest) = rest.split_first_chunk::<4>().filter(|(number, _)| **number != [0; 4])?;
            Some((SchemaId::Number(u32::from_be_bytes(*number)), rest))
        }
        (1, rest) if is_header => rest.split_first_chunk::<16>().map(|(guid, rest)| (SchemaId::Guid(*guid), rest)),
        _ => None,
    }
}

/// Whether a value has a schema id, and is not JSON.
pub(crate) fn needs_registry(bytes: &[u8], header: Option<&[u8]>) -> bool {
    split_id(header.unwrap_or(bytes), header.is_some()).is_some() && !str::from_utf8(json_of(bytes)).is_ok_and(is_json)
}

/// Drops the schema id in front of a JSON object, which needs no registry. No JSON text begins with a zero.
fn json_of(bytes: &[u8]) -> &[u8] {
    match bytes {
        [0, _, _, _, _, json @ ..] if json.starts_with(b"{") => json,
        json => json,
    }
}
