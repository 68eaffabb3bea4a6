//! Protobuf messages as JSON. Members have the names of the `.proto` file, and a field that is not set is absent.

use super::avro::Input;
use super::logical::{self, Logical, Written, close, write_name};
use super::protobuf_imports::BUILT_IN;
use super::shape::{self, Columns, Shape};
use base64::Engine;
use common::value::ValueType;
use common::value::text::{BASE64, write_float, write_string};
use prost_reflect::{DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};
use protox::file::{File, FileResolver, GoogleFileResolver};
use std::collections::HashMap;
use std::fmt::Write;

const ROOT_FILE: &str = "_message.proto";
/// The nesting of a `.proto` file, whose parser is recursive.
const MAX_BRACES: usize = 64;
const MISMATCH: &str = "it does not match its schema";
const NANOS: i128 = 1_000_000_000;

/// The texts of a schema and of its references, by file name. Nothing is read from disk.
struct Files(HashMap<String, String>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            return Ok(file);
        }
        let Some(text) = self.0.get(name) else {
            let (_, package, body) = BUILT_IN.iter().find(|(path, ..)| *path == name).ok_or_else(|| protox::Error::file_not_found(name))?;
            return File::from_source(name, &format!("syntax = \"proto3\"; package {package}; {body}"));
        };
        // Some clients register a serialized descriptor, which not every registry turns into text.
        let Some(file) = BASE64.decode(text).ok().and_then(|bytes| File::decode_file_descriptor_proto(bytes.as_slice()).ok()) else {
            return File::from_source(name, text);
        };
        let mut descriptor = file.file_descriptor_proto().clone();
        descriptor.name = Some(name.to_owned());
        Ok(File::from_file_descriptor_proto(descriptor))
    }
}

#[derive(Clone)]
pub(super) struct Schema {
    file: FileDescriptor,
    /// Whether its text has `map` fields, whose entry types serializers do not count. A descriptor has them as nested types.
    hides_entries: bool,
}

pub(super) fn compile(text: &str, references: &[(String, String)]) -> Result<Schema, String> {
    let files: HashMap<_, _> = references.iter().cloned().chain([(ROOT_FILE.to_owned(), text.to_owned())]).collect();
    if files.values().any(|text| nesting(text) > MAX_BRACES) {
        return Err(format!("it has more than {MAX_BRACES} levels"));
    }
    let mut compiler = protox::Compiler::with_file_resolver(Files(files));
    compiler.open_file(ROOT_FILE).map_err(|error| error.to_string().escape_debug().to_string())?;
    let file = compiler.descriptor_pool().get_file_by_name(ROOT_FILE).ok_or("it is empty")?;
    Ok(Schema { file, hides_entries: text.contains("map<") || text.contains("map <") })
}

fn nesting(text: &str) -> usize {
    let depths = text.bytes().scan(0_usize, |depth, byte| {
        *depth = (*depth + usize::from(byte == b'{')).saturating_sub(usize::from(byte == b'}'));
        Some(*depth)
    });
    depths.max().unwrap_or(0)
}

/// Reads the indexes that lead from a file to a message type. No index stands for the first type.
pub(super) fn message_type(schema: &Schema, input: &mut Input<'_>) -> Result<MessageDescriptor, &'static str> {
    const UNKNOWN: &str = "its schema has no such message type";
    let count = input.index()?;
    let mut found = schema.file.messages().nth(if count == 0 { 0 } else { input.index()? }).ok_or(UNKNOWN)?;
    for _ in 1..count {
        let index = input.index()?;
        let declared = found.child_messages().filter(|child| schema.hides_entries && !child.is_map_entry()).nth(index);
        let child = declared.or_else(|| found.child_messages().nth(index));
        found = child.filter(|child| !child.is_map_entry()).ok_or(UNKNOWN)?;
    }
    Ok(found)
}

/// The decoder limits the depth of a message to 100.
pub(super) fn decode(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<String, &'static str> {
    let (message, mut out) = (DynamicMessage::decode(descriptor.clone(), bytes).map_err(|_| MISMATCH)?, String::new());
    write_message(&message, &mut out).map(|()| out)
}

/// A message type that stands for one value.
enum WellKnown {
    Timestamp,
    Duration,
    Date,
    Time,
    Decimal,
    /// Its value is that of its only field.
    Wrapper,
    /// `google.protobuf.Value`.
    Any,
}

impl WellKnown {
    fn of(descriptor: &MessageDescriptor) -> Option<Self> {
        Some(match (descriptor.package_name(), descriptor.name()) {
            ("google.protobuf", "Timestamp") => Self::Timestamp,
            ("google.protobuf", "Duration") => Self::Duration,
            ("google.protobuf", "Value") => Self::Any,
            ("google.protobuf", "Struct" | "ListValue" | "BoolValue" | "StringValue" | "BytesValue" | "FloatValue" | "DoubleValue")
            | ("google.protobuf", "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value") => Self::Wrapper,
            ("google.type", "Date") => Self::Date,
            ("google.type", "TimeOfDay") => Self::Time,
            ("confluent.type", "Decimal") => Self::Decimal,
            _ => return None,
        })
    }
}

fn write_message(message: &DynamicMessage, out: &mut String) -> Written {
    let descriptor = message.descriptor();
    if let Some(known) = WellKnown::of(&descriptor) {
        return write_known(known, message, out);
    }
    out.push('{');
    for field in descriptor.fields().filter(|field| !field.supports_presence() || message.has_field(field)) {
        write_name(field.name(), out);
        write_value(&field.kind(), &message.get_field(&field), out)?;
        out.push(',');
    }
    close('}', out);
    Ok(())
}

fn write_known(known: WellKnown, message: &DynamicMessage, out: &mut String) -> Written {
    let number = |field| match message.get_field_by_number(field).as_deref() {
        Some(Value::I64(number)) => i128::from(*number),
        Some(Value::I32(number)) => i128::from(*number),
        _ => 0,
    };
    match known {
        WellKnown::Timestamp => logical::write_instant(number(1) * NANOS + number(2), out),
        WellKnown::Duration => {
            let micros = i64::try_from((number(1) * NANOS + number(2)) / 1000).map_err(|_| "a duration is too long")?;
            logical::write_number(Some(Logical::Interval), micros, out);
        }
        WellKnown::Date => _ = write!(out, "\"{:04}-{:02}-{:02}\"", number(1), number(2), number(3)),
        WellKnown::Time => logical::write_time((number(1) * 3600 + number(2) * 60 + number(3)) * NANOS + number(4), out),
        WellKnown::Decimal => {
            let units = message.get_field_by_number(1).ok_or(MISMATCH)?;
            logical::write_decimal(units.as_bytes().ok_or(MISMATCH)?, number(3) as i64, out)?;
        }
        WellKnown::Wrapper => {
            let field = message.descriptor().get_field(1);
            // A forged wrapper of itself would have an endless default.
            let field = field.filter(|field| !matches!(single_kind(field), Some(Kind::Message(_)))).ok_or(MISMATCH)?;
            write_value(&field.kind(), &message.get_field(&field), out)?;
        }
        // Its first field is the null.
        WellKnown::Any => match message.fields().find(|(field, _)| field.number() > 1) {
            Some((field, value)) => write_value(&field.kind(), value, out)?,
            None => out.push_str("null"),
        },
    }
    Ok(())
}

fn write_value(kind: &Kind, value: &Value, out: &mut String) -> Written {
    logical::check_size(out)?;
    match value {
        Value::Bool(flag) => _ = write!(out, "{flag}"),
        Value::I32(number) => _ = write!(out, "{number}"),
        Value::I64(number) => _ = write!(out, "{number}"),
        Value::U32(number) => _ = write!(out, "{number}"),
        Value::U64(number) => _ = write!(out, "{number}"),
        Value::F32(number) => logical::write_single(*number, out),
        Value::F64(number) => write_float(*number, out),
        Value::String(text) => write_string(text, out),
        Value::Bytes(bytes) => logical::write_bytes(None, bytes, out)?,
        Value::EnumNumber(number) => match kind.as_enum().and_then(|symbols| symbols.get_value(*number)) {
            Some(symbol) => write_string(symbol.name(), out),
            None => _ = write!(out, "{number}"),
        },
        Value::Message(message) => write_message(message, out)?,
        Value::List(elements) => {
            out.push('[');
            for element in elements {
                write_value(kind, element, out)?;
                out.push(',');
            }
            close(']', out);
        }
        Value::Map(entries) => write_map(&kind.as_message().ok_or(MISMATCH)?.map_entry_value_field().kind(), entries, out)?,
    }
    Ok(())
}

/// Entries are sorted, so that equal messages give equal documents.
fn write_map(kind: &Kind, entries: &HashMap<MapKey, Value>, out: &mut String) -> Written {
    let name = |key: &MapKey| match key {
        MapKey::Bool(flag) => flag.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
        MapKey::String(text) => text.clone(),
    };
    let mut members: Vec<_> = entries.iter().map(|(key, value)| (name(key), value)).collect();
    members.sort_by(|a, b| a.0.cmp(&b.0));
    out.push('{');
    for (name, value) in members {
        write_name(&name, out);
        write_value(kind, value, out)?;
        out.push(',');
    }
    close('}', out);
    Ok(())
}

pub(super) fn columns(descriptor: &MessageDescriptor, within: Option<&str>) -> Columns {
    shape::columns(Some(Kind::Message(descriptor.clone())), within, &shape_of)
}

pub(super) fn type_at(descriptor: &MessageDescriptor, path: &[String]) -> Option<ValueType> {
    shape::type_at(Some(Kind::Message(descriptor.clone())), path, &shape_of)
}

pub(super) fn fields_at(descriptor: &MessageDescriptor, path: &[String]) -> Option<shape::Fields> {
    match path.split_first() {
        None => Some(descriptor.fields().map(|field| (field.name().to_owned(), Some(field.number()))).collect()),
        Some((first, rest)) => fields_at(descriptor.get_field_by_name(first)?.kind().as_message()?, rest),
    }
}

/// The message types that a schema defines itself.
pub(super) fn message_types(schema: &Schema) -> Vec<MessageDescriptor> {
    schema.file.parent_pool().all_messages().filter(|message| message.parent_file() == schema.file).collect()
}

/// `None` for a repeated field.
fn single_kind(field: &FieldDescriptor) -> Option<Kind> {
    (!field.is_list() && !field.is_map()).then(|| field.kind())
}

fn shape_of(kind: Option<Kind>) -> Shape<Option<Kind>> {
    Shape::Scalar(match kind {
        None => ValueType::Json,
        Some(Kind::Bool) => ValueType::Bool,
        Some(Kind::Double | Kind::Float) => ValueType::Float64,
        Some(Kind::String | Kind::Enum(_)) => ValueType::String,
        Some(Kind::Bytes) => ValueType::Bytes,
        Some(Kind::Uint64 | Kind::Fixed64) => ValueType::Decimal { precision: 20, scale: 0 },
        Some(Kind::Message(descriptor)) => match WellKnown::of(&descriptor) {
            None => return Shape::Record(descriptor.fields().map(|field| (field.name().to_owned(), single_kind(&field))).collect()),
            Some(WellKnown::Wrapper) => {
                return shape_of(descriptor.get_field(1).and_then(|field| single_kind(&field)).filter(|kind| kind.as_message().is_none()));
            }
            Some(WellKnown::Timestamp) => ValueType::Timestamp,
            Some(WellKnown::Duration) => ValueType::Interval,
            Some(WellKnown::Date) => ValueType::Date,
            Some(WellKnown::Time) => ValueType::String,
            Some(WellKnown::Decimal) => Logical::VariableDecimal.ty(),
            Some(WellKnown::Any) => ValueType::Json,
        },
        Some(_) => ValueType::Int64,
    })
}
