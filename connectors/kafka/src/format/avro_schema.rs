//! Avro schemas, compiled to the nodes that decoding needs. Defaults and field order play no part, since each message has its own schema.

use super::aliases::Aliases;
use super::logical::{Logical, Unit};
use super::shape::{self, Columns, Shape};
use common::value::ValueType;
use common::value::text::shown;
use serde_json::Value as Json;
use std::collections::{BTreeSet, HashMap};

/// A type. It refers to others by their index in [`Schema::nodes`], so it can be recursive.
pub(super) enum Node {
    Null,
    Boolean,
    /// Also `int`, which has the same encoding.
    Long(Option<Logical>),
    Float,
    Double,
    Bytes(Option<Logical>),
    Fixed(usize, Option<Logical>),
    String(Option<Logical>),
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<(String, usize)>),
    /// Debezium's record of a scale and an integer.
    ScaledDecimal,
}

pub(super) struct Schema {
    pub nodes: Vec<Node>,
    pub root: usize,
    /// The full name of the root, if it is a named type.
    pub name: String,
}

impl Schema {
    /// `references` define the named types that it uses. A field that is not in `names` takes a later or an earlier name that is.
    /// Without any `names`, as in discovery, it takes its newest name.
    pub fn compile(text: &str, references: &[(String, String)], names: &BTreeSet<String>, aliases: &Aliases) -> Result<Self, String> {
        let (mut compiler, mut root) = (Compiler { nodes: Vec::new(), named: HashMap::new(), names, aliases }, 0);
        for text in references.iter().map(|(_, text)| text.as_str()).chain([text]) {
            // Some serializers register a primitive type without quotes.
            root = compiler.add(&serde_json::from_str(text).unwrap_or_else(|_| Json::from(text)), "")?;
        }
        let name = compiler.named.into_iter().find(|(_, node)| *node == root).map(|(name, _)| name).unwrap_or_default();
        Ok(Self { nodes: compiler.nodes, root, name })
    }

    pub fn columns(&self, within: Option<&str>) -> Columns {
        shape::columns(self.root, within, &|node| self.shape(node))
    }

    pub fn type_at(&self, path: &[String]) -> Option<ValueType> {
        shape::type_at(self.root, path, &|node| self.shape(node))
    }

    pub fn fields_at(&self, path: &[String]) -> Option<shape::Fields> {
        shape::fields_at(self.root, path, &|node| self.fields(node))
    }

    /// The fields that a path reaches, also in arrays and unions. Only records have names to recur by, so this ends.
    fn fields(&self, node: usize) -> Shape<usize> {
        let (mut pending, mut found) = (vec![node], Vec::new());
        while let Some(next) = pending.pop() {
            match &self.nodes[next] {
                Node::Record(fields) => found.extend_from_slice(fields),
                Node::Array(items) => pending.push(*items),
                Node::Union(branches) => pending.extend_from_slice(branches),
                _ => {}
            }
        }
        Shape::Record(found)
    }

    fn shape(&self, node: usize) -> Shape<usize> {
        let typed = |logical: &Option<Logical>, plain| logical.map_or(plain, Logical::ty);
        Shape::Scalar(match &self.nodes[node] {
            Node::Boolean => ValueType::Bool,
            Node::Long(logical) => typed(logical, ValueType::Int64),
            Node::Float | Node::Double => ValueType::Float64,
            Node::Bytes(logical) | Node::Fixed(_, logical) => typed(logical, ValueType::Bytes),
            Node::String(logical) => typed(logical, ValueType::String),
            Node::Enum(_) => ValueType::String,
            Node::ScaledDecimal => Logical::VariableDecimal.ty(),
            Node::Null | Node::Array(_) | Node::Map(_) => ValueType::Json,
            Node::Record(fields) => return Shape::Record(fields.clone()),
            Node::Union(branches) => {
                let present: Vec<_> = branches.iter().filter(|branch| !matches!(self.nodes[**branch], Node::Null)).collect();
                let [only] = present.as_slice() else { return Shape::Scalar(ValueType::Json) };
                return self.shape(**only);
            }
        })
    }
}

struct Compiler<'a> {
    nodes: Vec<Node>,
    /// By full name.
    named: HashMap<String, usize>,
    names: &'a BTreeSet<String>,
    aliases: &'a Aliases,
}

impl Compiler<'_> {
    /// The JSON parser has limited the depth of `schema`.
    fn add(&mut self, schema: &Json, namespace: &str) -> Result<usize, String> {
        if let Json::Array(branches) = schema {
            let branches = branches.iter().map(|branch| self.add(branch, namespace)).collect::<Result<_, _>>()?;
            return Ok(self.push(Node::Union(branches)));
        }
        let kind = if schema.is_object() { &schema["type"] } else { schema };
        let node = match kind.as_str() {
            None if kind.is_object() || kind.is_array() => return self.add(kind, namespace),
            None => return Err("a type is missing".into()),
            Some("null") => Node::Null,
            Some("boolean") => Node::Boolean,
            Some("int" | "long") => Node::Long(logical(schema)),
            Some("float") => Node::Float,
            Some("double") => Node::Double,
            Some("bytes") => Node::Bytes(logical(schema)),
            Some("string") => Node::String(logical(schema)),
            Some("array") if schema.is_object() => Node::Array(self.add(&schema["items"], namespace)?),
            Some("map") if schema.is_object() => Node::Map(self.add(&schema["values"], namespace)?),
            Some(kind @ ("record" | "error" | "enum" | "fixed")) if schema.is_object() => return self.define(kind, schema, namespace),
            Some(name) => {
                let found = self.named.get(&full_name(name, namespace)).or_else(|| self.named.get(name));
                return found.copied().ok_or_else(|| format!("the type {:?} is not defined", shown(name)));
            }
        };
        Ok(self.push(node))
    }

    fn push(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn define(&mut self, kind: &str, schema: &Json, outer: &str) -> Result<usize, String> {
        let name = full_name(schema["name"].as_str().ok_or("a named type has no name")?, schema["namespace"].as_str().unwrap_or(outer));
        let (index, namespace) = (self.push(Node::Null), name.rsplit_once('.').map_or("", |(namespace, _)| namespace));
        self.named.insert(name.clone(), index);
        let node = match kind {
            "fixed" => Node::Fixed(schema["size"].as_u64().ok_or("a fixed type has no size")? as usize, logical(schema)),
            "enum" => Node::Enum(serde_json::from_value(schema["symbols"].clone()).map_err(|_| "an enum has no symbols")?),
            _ => self.record(schema, namespace)?,
        };
        self.nodes[index] = node;
        Ok(index)
    }

    /// A field never takes the name of another one among `declared`.
    fn field_name(&self, record: &str, name: &str, declared: &[Json]) -> String {
        let is_free = |alias: &&str| declared.iter().all(|other| other["name"] != *alias);
        let later = self.aliases.names(record, name, true);
        let alias = if self.names.is_empty() {
            later.into_iter().rfind(is_free)
        } else {
            later.into_iter().chain(self.aliases.names(record, name, false)).filter(is_free).find(|alias| self.names.contains(*alias))
        };
        alias.filter(|_| !self.names.contains(name)).unwrap_or(name).to_owned()
    }

    fn record(&mut self, schema: &Json, namespace: &str) -> Result<Node, String> {
        let (declared, mut fields) = (schema["fields"].as_array().ok_or("a record has no fields")?, Vec::new());
        for field in declared {
            let name = field["name"].as_str().ok_or("a field has no name")?;
            let name = self.field_name(schema["name"].as_str().unwrap_or_default(), name, declared);
            fields.push((name, self.add(&field["type"], namespace)?));
        }
        let parts: Vec<_> = fields.iter().map(|(_, node)| &self.nodes[*node]).collect();
        let is_decimal = logical(schema) == Some(Logical::VariableDecimal) && matches!(parts.as_slice(), [Node::Long(_), Node::Bytes(_)]);
        Ok(if is_decimal { Node::ScaledDecimal } else { Node::Record(fields) })
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

/// An unknown logical type is read as its underlying type, as the specification requires.
fn logical(schema: &Json) -> Option<Logical> {
    Some(match schema["logicalType"].as_str().unwrap_or_default() {
        "decimal" => Logical::Decimal { precision: schema["precision"].as_i64(), scale: schema["scale"].as_i64().unwrap_or(0) },
        "big-decimal" => Logical::VariableDecimal,
        "uuid" => Logical::Uuid,
        "date" => Logical::Date,
        "time-millis" => Logical::Time(Unit::Millis),
        "time-micros" => Logical::Time(Unit::Micros),
        "timestamp-millis" | "local-timestamp-millis" => Logical::Timestamp(Unit::Millis),
        "timestamp-micros" | "local-timestamp-micros" => Logical::Timestamp(Unit::Micros),
        "timestamp-nanos" | "local-timestamp-nanos" => Logical::Timestamp(Unit::Nanos),
        "duration" => Logical::Interval,
        _ => return Logical::of_connect(schema["connect.name"].as_str()?, &schema["connect.parameters"]),
    })
}
