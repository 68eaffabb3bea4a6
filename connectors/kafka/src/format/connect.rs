//! The JSON of Kafka Connect, whose decimals and times only a schema explains.

use super::logical::{self, Logical, Written, close, write_name};
use super::shape::{self, Columns, Shape};
use base64::Engine;
use common::value::ValueType;
use common::value::text::BASE64;
use connector_api::document::Object;
use serde::Deserialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;

const MISMATCH: &str = "it does not match its schema";
pub(crate) const ENCODINGS: &str = "Text, Json, Decimal(SCALE), VariableScaleDecimal, Date, Time, MicroTime, NanoTime, Timestamp, MicroTimestamp, NanoTimestamp or MicroDuration";

/// A key or a value with its schema.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wrapper<'a> {
    #[serde(borrow)]
    pub schema: &'a RawValue,
    #[serde(borrow)]
    pub payload: &'a RawValue,
}

/// The schema of a key or a value.
pub(crate) struct Schema(Node);

enum Node {
    Plain(ValueType),
    Logical(Logical),
    Struct(Vec<(String, Node)>),
    /// The elements of an array, or the values of a map.
    Entries(Box<Node>),
}

impl Schema {
    pub(super) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok().map(|schema| Self(Node::of(&schema)))
    }

    /// The schema of an object whose members have these [`ENCODINGS`]. It fails with the member whose encoding is unknown.
    pub fn of_encodings<'a>(members: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, &'a str> {
        let node = |encoding: &str| match encoding.strip_prefix("Decimal(").and_then(|rest| rest.strip_suffix(')')) {
            Some(scale) => scale.parse().ok().map(|scale| Node::Logical(Logical::Decimal { precision: None, scale })),
            None if encoding == "Text" => Some(Node::Plain(ValueType::String)),
            None => Logical::named(encoding).map(Node::Logical),
        };
        let fields = members.map(|(name, encoding)| node(encoding).map(|node| (name.to_owned(), node)).ok_or(name));
        fields.collect::<Result<_, _>>().map(|fields| Self(Node::Struct(fields)))
    }

    /// Rewrites the values that have a logical type. Members that the schema lacks stay as they are.
    pub fn decode(&self, json: &str) -> Result<String, &'static str> {
        let mut out = String::with_capacity(json.len());
        self.0.write(json.trim(), &mut out).map(|()| out)
    }

    pub(super) fn columns(&self, within: Option<&str>) -> Columns {
        shape::columns(&self.0, within, &Node::shape)
    }

    pub(super) fn type_at(&self, path: &[String]) -> Option<ValueType> {
        shape::type_at(&self.0, path, &Node::shape)
    }

    pub(super) fn fields_at(&self, path: &[String]) -> Option<shape::Fields> {
        shape::fields_at(&self.0, path, &Node::element_shape)
    }
}

impl Node {
    fn of(schema: &Json) -> Self {
        if let Some(logical) = schema["name"].as_str().and_then(|name| Logical::of_connect(name, &schema["parameters"])) {
            return Self::Logical(logical);
        }
        let field = |field: &Json| Some((field["field"].as_str()?.to_owned(), Self::of(field)));
        Self::Plain(match schema["type"].as_str().unwrap_or_default() {
            "struct" => return Self::Struct(schema["fields"].as_array().into_iter().flatten().filter_map(field).collect()),
            "array" => return Self::Entries(Box::new(Self::of(&schema["items"]))),
            "map" if schema["keys"]["type"] == "string" => return Self::Entries(Box::new(Self::of(&schema["values"]))),
            "int8" | "int16" | "int32" | "int64" => ValueType::Int64,
            "float" | "double" | "float32" | "float64" => ValueType::Float64,
            "boolean" => ValueType::Bool,
            "string" => ValueType::String,
            "bytes" => ValueType::Bytes,
            _ => ValueType::Json,
        })
    }

    /// A private path applies to each element of an array.
    fn element_shape(&self) -> Shape<&Self> {
        if let Self::Entries(inner) = self { inner.element_shape() } else { self.shape() }
    }

    fn shape(&self) -> Shape<&Self> {
        match self {
            Self::Plain(ty) => Shape::Scalar(*ty),
            Self::Logical(logical) => Shape::Scalar(logical.ty()),
            Self::Entries(_) => Shape::Scalar(ValueType::Json),
            Self::Struct(fields) => Shape::Record(fields.iter().map(|(name, node)| (name.clone(), node)).collect()),
        }
    }

    /// The depth of the schema limits the recursion.
    fn write(&self, json: &str, out: &mut String) -> Written {
        logical::check_size(out)?;
        match (self, json.bytes().next()) {
            (Self::Logical(logical), _) => write_logical(*logical, json, out)?,
            (Self::Struct(_) | Self::Entries(_), Some(b'{')) => {
                out.push('{');
                for (at, (name, value)) in Object::parse(json).ok_or(MISMATCH)?.members().iter().enumerate() {
                    write_name(name, out);
                    match self.member(at, name) {
                        Some(node) => node.write(value.get(), out)?,
                        None => out.push_str(value.get()),
                    }
                    out.push(',');
                }
                close('}', out);
            }
            (Self::Entries(node), Some(b'[')) => {
                out.push('[');
                for element in serde_json::from_str::<Vec<&RawValue>>(json).map_err(|_| MISMATCH)? {
                    node.write(element.get(), out)?;
                    out.push(',');
                }
                close(']', out);
            }
            _ => out.push_str(json),
        }
        Ok(())
    }

    /// Members usually have the order of their schema, so the field at `at` is tried first.
    fn member(&self, at: usize, name: &str) -> Option<&Self> {
        match self {
            Self::Struct(fields) => fields.get(at).into_iter().chain(fields).find(|(field, _)| field == name).map(|(_, node)| node),
            Self::Entries(node) => Some(node),
            _ => None,
        }
    }
}

fn write_logical(logical: Logical, json: &str, out: &mut String) -> Written {
    #[derive(Deserialize)]
    struct Scaled {
        scale: i64,
        value: String,
    }
    let base64 = |text: &str| BASE64.decode(text).map_err(|_| "a decimal is not base64");
    let text = || serde_json::from_str::<String>(json).map_err(|_| MISMATCH);
    match (logical, json.bytes().next(), json.parse::<i64>()) {
        (Logical::VariableDecimal, Some(b'{'), _) => {
            let Scaled { scale, value } = serde_json::from_str(json).map_err(|_| MISMATCH)?;
            logical::write_decimal(&base64(&value)?, scale, out)?;
        }
        (Logical::Decimal { scale, .. }, Some(b'"'), _) => logical::write_decimal(&base64(&text()?)?, scale, out)?,
        (_, Some(b'"'), _) => logical::write_text(Some(logical), &text()?, out),
        (_, _, Ok(number)) => logical::write_number(Some(logical), number, out),
        _ => out.push_str(json),
    }
    Ok(())
}
