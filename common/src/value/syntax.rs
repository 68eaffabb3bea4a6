//! Type names: a recursive descent parser for Stele's and SQL's names, and the serialized forms of a type.

use super::text::shown;
use super::types::{MAX_DECIMAL_PRECISION, MAX_DESERIALIZED_BYTES, MAX_INTERNED_BYTES, ValueType};
use super::types::{check_depth, check_field_count, is_word_char};
use crate::suggest::is_typo_of;
use crate::{Error, Result};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The scale of `numeric` without parameters, as in BigQuery.
const DEFAULT_SCALE: u8 = 9;

impl ValueType {
    /// The type of this name: `int64`, `decimal(12,2)`, `list<string>`, `struct<a: int64>`, or an SQL name such as `bigint`,
    /// `varchar(20)`, `double precision` or `int[]`. Case is ignored, except in field names.
    ///
    /// # Errors
    /// `InvalidArgument`, saying what to write.
    pub fn parse(name: &str) -> Result<Self> {
        Parser::new(name, MAX_INTERNED_BYTES).whole()
    }

    /// The type at the start of `text`, and the text after it.
    pub(crate) fn parse_prefix(text: &str) -> Result<(Self, &str)> {
        let mut parser = Parser::new(text, MAX_INTERNED_BYTES);
        let ty = parser.ty(0)?;
        Ok((ty, parser.rest))
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// The limit of the interner, in bytes.
    limit: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, limit: usize) -> Self {
        Self { text, rest: text, limit }
    }

    fn whole(mut self) -> Result<ValueType> {
        let ty = self.ty(0)?;
        if self.rest.trim().is_empty() { Ok(ty) } else { Err(self.expected("the end of the type")) }
    }

    fn ty(&mut self, depth: usize) -> Result<ValueType> {
        check_depth(depth)?;
        let word = self.word().to_ascii_lowercase();
        let mut ty = match word.as_str() {
            "list" | "array" => {
                let close = self.open("the element type, as in list<string>")?;
                let element = self.ty(depth + 1)?;
                self.expect(close)?;
                ValueType::intern_list(element, self.limit)?
            }
            "struct" => self.fields(depth + 1)?,
            "decimal" | "numeric" | "dec" | "number" => self.decimal()?,
            _ => self.scalar(&word)?,
        };
        while self.eat('[') {
            self.expect(']')?;
            ty = ValueType::intern_list(ty, self.limit)?;
        }
        Ok(ty)
    }

    fn scalar(&mut self, word: &str) -> Result<ValueType> {
        let ty = match word {
            "int64" | "bigint" | "integer" | "int" | "smallint" | "tinyint" | "int2" | "int4" | "int8" | "int16" | "int32" => {
                ValueType::Int64
            }
            "float64" | "double" | "float" | "real" | "float4" | "float8" | "float32" => ValueType::Float64,
            "string" | "text" | "varchar" | "char" | "character" | "nvarchar" | "bpchar" => ValueType::String,
            "bool" | "boolean" => ValueType::Bool,
            "timestamp" | "timestamptz" | "datetime" | "timestamp_ntz" | "timestamp_tz" => ValueType::Timestamp,
            "date" => ValueType::Date,
            "bytes" | "bytea" | "blob" | "binary" | "varbinary" => ValueType::Bytes,
            "json" | "jsonb" => ValueType::Json,
            "uuid" => ValueType::Uuid,
            "interval" => ValueType::Interval,
            _ => return Err(self.unknown(word)),
        };
        match word {
            "double" => _ = self.eat_words(&["precision"]),
            "char" | "character" => _ = self.eat_words(&["varying"]),
            _ => {}
        }
        // A length or a number of fractional digits is accepted, but not enforced.
        if matches!(ty, ValueType::String | ValueType::Bytes | ValueType::Timestamp | ValueType::Float64) && self.eat('(') {
            self.number::<u32>("a length")?;
            self.expect(')')?;
        }
        if word == "timestamp" && !self.eat_words(&["with", "time", "zone"]) {
            self.eat_words(&["without", "time", "zone"]);
        }
        Ok(ty)
    }

    fn decimal(&mut self) -> Result<ValueType> {
        if !self.eat('(') {
            return ValueType::decimal(MAX_DECIMAL_PRECISION, DEFAULT_SCALE);
        }
        let precision = self.number::<u8>("a precision of 1 to 38")?;
        let scale = if self.eat(',') { self.number::<u8>("a scale of 0 to the precision")? } else { 0 };
        self.expect(')')?;
        ValueType::decimal(precision, scale)
    }

    fn fields(&mut self, depth: usize) -> Result<ValueType> {
        let close = self.open("the fields, as in struct<a: int64, b: string>")?;
        let mut fields = Vec::new();
        loop {
            let name = self.field_name()?;
            self.eat(':');
            fields.push((name, self.ty(depth)?));
            check_field_count(fields.len())?;
            if !self.eat(',') {
                break;
            }
        }
        self.expect(close)?;
        ValueType::intern_struct(fields, self.limit)
    }

    /// A word, or any text in double quotes. A quote in it is doubled.
    fn field_name(&mut self) -> Result<String> {
        if !self.eat('"') {
            let word = self.word();
            return if word.is_empty() { Err(self.expected("a field name")) } else { Ok(word.to_owned()) };
        }
        let mut name = String::new();
        loop {
            let (part, rest) = self.rest.split_once('"').ok_or_else(|| self.expected("a closing quote"))?;
            name.push_str(part);
            let Some(after) = rest.strip_prefix('"') else {
                self.rest = rest;
                return Ok(name);
            };
            name.push('"');
            self.rest = after;
        }
    }

    /// Takes an opening bracket, and returns the closing one.
    fn open(&mut self, what: &str) -> Result<char> {
        if self.eat('<') {
            return Ok('>');
        }
        if self.eat('(') { Ok(')') } else { Err(self.expected(what)) }
    }

    fn word(&mut self) -> &'a str {
        let text: &'a str = self.rest.trim_start();
        let (word, rest) = text.split_at(text.find(|c| !is_word_char(c)).unwrap_or(text.len()));
        self.rest = rest;
        word
    }

    fn number<T: std::str::FromStr>(&mut self, what: &str) -> Result<T> {
        let before = self.rest;
        let Ok(number) = self.word().parse::<T>() else {
            self.rest = before;
            return Err(self.expected(what));
        };
        Ok(number)
    }

    /// Takes all of these words, or none.
    fn eat_words(&mut self, words: &[&str]) -> bool {
        let before = self.rest;
        let found = words.iter().all(|word| self.word().eq_ignore_ascii_case(word));
        if !found {
            self.rest = before;
        }
        found
    }

    fn eat(&mut self, symbol: char) -> bool {
        let rest = self.rest.trim_start().strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, symbol: char) -> Result<()> {
        if self.eat(symbol) {
            return Ok(());
        }
        if !self.rest.trim().is_empty() {
            return Err(self.expected(&format!("'{symbol}'")));
        }
        Err(Error::invalid(format!(
            "type '{}' lacks its closing '{symbol}'. YAML splits a value at a comma inside {{…}} and […]: \
             put the type in quotes, as in \"decimal(12,2)\"",
            shown(self.text)
        )))
    }

    fn expected(&self, what: &str) -> Error {
        let rest = self.rest.trim();
        let place = if rest.is_empty() { "at its end".to_owned() } else { format!("at '{}'", shown(rest)) };
        Error::invalid(format!("type '{}': expected {what} {place}", shown(self.text)))
    }

    fn unknown(&self, word: &str) -> Error {
        let names: Vec<_> = ValueType::ALL.iter().map(|t| t.name()).collect();
        let name = shown(if word.is_empty() { self.text } else { word });
        let meant = names.iter().copied().chain(["decimal", "list", "struct"]).find(|known| is_typo_of(&name, known));
        let hint = meant.map_or_else(String::new, |meant| format!(" (did you mean '{meant}'?)"));
        let names = names.join(", ");
        Error::invalid(format!("unknown type '{name}'{hint}: write one of {names}, decimal(p,s), list<type>, struct<name: type>"))
    }
}

/// A type in binary formats, which identify a variant by its position. Text formats have the type's name.
#[derive(Serialize, Deserialize)]
enum Binary {
    Int64,
    Float64,
    String,
    Bool,
    Timestamp,
    Date,
    Bytes,
    Json,
    Named(String),
}

impl Serialize for ValueType {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        if s.is_human_readable() {
            return s.collect_str(self);
        }
        let binary = match self {
            Self::Int64 => Binary::Int64,
            Self::Float64 => Binary::Float64,
            Self::String => Binary::String,
            Self::Bool => Binary::Bool,
            Self::Timestamp => Binary::Timestamp,
            Self::Date => Binary::Date,
            Self::Bytes => Binary::Bytes,
            Self::Json => Binary::Json,
            other => Binary::Named(other.to_string()),
        };
        binary.serialize(s)
    }
}

/// Parses inside the deserializer's call, so that an error gets the position of the name.
struct NameVisitor;

impl de::Visitor<'_> for NameVisitor {
    type Value = ValueType;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a type name, such as int64 or \"decimal(12,2)\" (in YAML, a struct type needs quotes)")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<ValueType, E> {
        Parser::new(name, MAX_DESERIALIZED_BYTES).whole().map_err(E::custom)
    }
}

impl<'de> Deserialize<'de> for ValueType {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        if d.is_human_readable() {
            return d.deserialize_str(NameVisitor);
        }
        Ok(match Binary::deserialize(d)? {
            Binary::Int64 => Self::Int64,
            Binary::Float64 => Self::Float64,
            Binary::String => Self::String,
            Binary::Bool => Self::Bool,
            Binary::Timestamp => Self::Timestamp,
            Binary::Date => Self::Date,
            Binary::Bytes => Self::Bytes,
            Binary::Json => Self::Json,
            Binary::Named(name) => return de::Visitor::visit_str(NameVisitor, &name),
        })
    }
}

impl JsonSchema for ValueType {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "ValueType".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let names: Vec<_> = Self::ALL.iter().map(|t| t.name()).collect();
        let mut examples = names.clone();
        examples.extend(["decimal(12,2)", "list<string>", "struct<a: int64, b: string>"]);
        let description = format!("The type of a key part or a declared column: `{}`, or an SQL name.", examples.join("`, `"));
        json_schema!({
            "description": description,
            "type": "string",
            // Editors complete the values of an enum. Types with parameters and SQL names match the second choice.
            "anyOf": [{"enum": names}, {"type": "string"}],
            "examples": examples
        })
    }
}
