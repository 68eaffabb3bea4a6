//! Row mapping: a source row goes in, and a row key with a stored row, or a dead letter, comes out.

use super::binding::{Binding, Removals, bind};
use super::message::MessageRules;
use super::numbers;
use super::target::stored_columns;
use crate::dead_letters::DeadLetter;
use crate::redaction::Visible;
use bytes::Bytes;
use cluster_client::rows::bounded::check_depth;
use common::limits::MAX_CELL_BYTES;
use common::schema::Table;
use common::value::text::{is_json, write_string};
use common::value::{Value, ValueType};
use connector_api::document::{self, Object};
use connector_api::{DOCUMENT_COLUMN, Datum, Layout, Row};
use protocol::connectors::source::TableRules;
use ring::hmac;
use serde_json::value::RawValue;
use std::sync::Arc;

/// The result of a conversion. The error is the reason of a dead letter, and quotes no value.
pub(super) type Converted<T> = Result<T, String>;

/// The columns of one source row.
pub(super) struct Fields<'a> {
    datums: Vec<Datum<'a>>,
    /// The JSON column that was parsed last.
    parsed: Option<(usize, Object<'a>)>,
    /// The values that did not convert, and became null.
    pub null_values: u64,
    /// The members that the document omits, because they have not changed.
    pub unchanged: &'a [String],
}

impl<'a> Fields<'a> {
    /// Takes unchanged values from the old row, as far as it has them.
    pub fn complete(&mut self, old: &'a Row) {
        for (new, old) in self.datums.iter_mut().zip(old.iter()).filter(|(new, old)| **new == Datum::Unchanged && *old != Datum::Null) {
            *new = old;
        }
    }

    fn get(&self, column: usize) -> Datum<'a> {
        self.datums.get(column).copied().unwrap_or(Datum::Null)
    }

    /// The value at a binding's path. The outer `None` means malformed JSON.
    fn find(&mut self, binding: &Binding, json: &'a str) -> Option<Option<&'a RawValue>> {
        let place = &binding.place;
        if place.path.is_empty() {
            return serde_json::from_str(json).ok().map(Some);
        }
        if self.parsed.as_ref().is_none_or(|(column, _)| *column != place.column) {
            self.parsed = Some((place.column, Object::parse(json).or_else(|| is_json(json).then(Object::default))?));
        }
        Some(self.parsed.as_ref()?.1.find(&place.path).filter(|value| value.get() != "null"))
    }
}

/// Converts the rows of one layout.
pub(super) struct Mapper {
    table: Arc<Table>,
    rules: TableRules,
    pub layout: Layout,
    hash_key: Option<hmac::Key>,
    /// One entry for each key part but the salt.
    key: Vec<Option<Binding>>,
    /// One entry for each stored column.
    cells: Vec<Option<Binding>>,
    message: Option<MessageRules>,
}

impl Mapper {
    pub fn new(table: Arc<Table>, rules: TableRules, layout: Layout, hash_key: Option<hmac::Key>) -> Self {
        let bindings = bind(&table, &rules, &layout);
        let named = |name: &str| bindings.iter().find(|binding| binding.name == name).cloned();
        let key = table.spec.unsalted_key().map(|part| named(&part.name)).collect();
        let cells = stored_columns(&table).into_iter().map(|column| named(&column.name)).collect();
        let message = MessageRules::of(&table, &rules, &layout, &bindings);
        Self { table, rules, layout, hash_key, key, cells, message }
    }

    /// Whether a row key has repeated a private value of its message.
    pub fn has_exposed(&self) -> bool {
        self.message.as_ref().is_some_and(MessageRules::has_exposed)
    }

    /// The same mapping for rows with other columns. Those that it lacks are null.
    pub fn with_columns(&self, other: Layout) -> Self {
        Self::new(self.table.clone(), self.rules.clone(), Layout { columns: other.columns, ..self.layout.clone() }, self.hash_key.clone())
    }

    /// Whether key values must stay out of the catalog. A numeric range bound identifies nobody.
    pub fn has_private_key(&self) -> bool {
        self.key.iter().flatten().any(|part| part.is_private || (self.table.spec.subject.is_some() && part.ty != ValueType::Int64))
    }

    pub fn fields<'a>(&self, row: &'a Row) -> Fields<'a> {
        let mut datums = Vec::with_capacity(self.layout.columns.len());
        datums.extend(row.iter());
        Fields { datums, parsed: None, null_values: 0, unchanged: &[] }
    }

    pub fn key(&self, fields: &mut Fields<'_>) -> Converted<Bytes> {
        let mut values = Vec::with_capacity(self.key.len());
        for (binding, part) in self.key.iter().zip(self.table.spec.unsalted_key()) {
            if let Some((message, binding)) = self.message.as_ref().zip(binding.as_ref()) {
                message.check_key_part(binding, &fields.datums)?;
            }
            let value = binding.as_ref().map(|binding| self.value(binding, fields)).transpose()?.flatten();
            if value.is_none() && !part.nullable {
                return Err(format!("key part '{}' has no value", part.name));
            }
            values.push(value);
        }
        self.table.key_schema().encode_unsalted(&values).map_err(|e| e.message)
    }

    /// The stored row, in which unchanged values remain [`Datum::Unchanged`]. `bytes` is its expected size.
    pub fn cells(&self, fields: &mut Fields<'_>, bytes: usize) -> Converted<Row> {
        let mut row = Row::with_capacity(0, bytes);
        for binding in &self.cells {
            let Some(binding) = binding else {
                row.push(Datum::Null);
                continue;
            };
            match self.push_cell(binding, fields, &mut row) {
                Err(_) if binding.conversion.sets_null && self.has_document(binding, fields) => {
                    fields.null_values += 1;
                    row.push(Datum::Null);
                }
                outcome => outcome?,
            }
        }
        match row.as_bytes().len() {
            size if size > MAX_CELL_BYTES => Err(format!("the row has {size} bytes; at most {MAX_CELL_BYTES} are allowed")),
            _ => Ok(row),
        }
    }

    fn push_cell(&self, binding: &Binding, fields: &mut Fields<'_>, row: &mut Row) -> Converted<()> {
        let is_copied = binding.ty == binding.source_type && binding.ty != ValueType::Json && !binding.hash;
        match fields.get(binding.place.column) {
            _ if fields.unchanged.iter().any(|member| self.is_within(binding, member)) => row.push(Datum::Unchanged),
            Datum::Unchanged => row.push(Datum::Unchanged),
            // The subject of a tombstone can come from its key.
            Datum::Null if self.message.is_none() => row.push(Datum::Null),
            Datum::Cell(cell) if is_copied && self.message.as_ref().is_none_or(|message| !message.concern(binding)) => {
                Value::check_cell(binding.ty, cell).map_err(|_| misfit(binding))?;
                row.push(Datum::Cell(cell));
            }
            _ => match self.value(binding, fields)? {
                Some(value) => row.push_value(&value),
                None => row.push(Datum::Null),
            },
        }
        Ok(())
    }

    fn reads_document(&self, binding: &Binding) -> bool {
        self.layout.columns[binding.place.column].name == DOCUMENT_COLUMN
    }

    /// Whether a binding's value is a member of the document, or a part of one.
    fn is_within(&self, binding: &Binding, member: &str) -> bool {
        let path = &binding.place.path;
        self.reads_document(binding) && (path.first().is_some_and(|first| first == member) || path.join(".") == member)
    }

    /// The indexes of the stored cells that hold the whole document, and that have one of these members in it.
    pub fn cells_with(&self, members: &[String]) -> Vec<usize> {
        let holds = |binding: &Binding, member: &String| {
            let Removals { private, extracted } = &binding.removals;
            let is_removed = private.iter().chain(extracted).any(|path| path.as_slice() == std::slice::from_ref(member));
            self.reads_document(binding) && binding.place.path.is_empty() && !is_removed
        };
        let has_any = |at: &usize| self.cells[*at].as_ref().is_some_and(|binding| members.iter().any(|member| holds(binding, member)));
        if members.is_empty() { Vec::new() } else { (0..self.cells.len()).filter(has_any).collect() }
    }

    /// False for a malformed message, which must become a dead letter and not a row of nulls.
    fn has_document(&self, binding: &Binding, fields: &Fields<'_>) -> bool {
        match fields.get(binding.place.column) {
            _ if !self.reads_document(binding) => true,
            Datum::Cell(json) => str::from_utf8(json).is_ok_and(is_json),
            Datum::Text(json) => is_json(json),
            Datum::Null | Datum::Unchanged => true,
        }
    }

    fn value(&self, binding: &Binding, fields: &mut Fields<'_>) -> Converted<Option<Value>> {
        match self.message.as_ref().map_or(Visible::Whole, |message| message.visible(binding, &fields.datums)) {
            Visible::Whole => self.convert(binding, fields),
            Visible::Nothing => Ok(None),
            Visible::Part(json) => {
                let datums = vec![Datum::Cell(json.as_bytes()); self.layout.columns.len()];
                self.convert(binding, &mut Fields { datums, parsed: None, null_values: 0, unchanged: &[] })
            }
        }
    }

    /// Reads only the binding's own column.
    fn convert(&self, binding: &Binding, fields: &mut Fields<'_>) -> Converted<Option<Value>> {
        let value = match (fields.get(binding.place.column), binding.source_type) {
            (Datum::Null | Datum::Unchanged, _) => None,
            (Datum::Text(json), ValueType::Json) => self.json_value(binding, fields, json.as_bytes())?,
            (Datum::Cell(json), ValueType::Json) => self.json_value(binding, fields, json)?,
            (Datum::Text(text), _) => Some(cast(Value::String(text.to_owned()), binding)?),
            (Datum::Cell(cell), ty) => Some(cast(Value::from_slice(ty, cell).map_err(|_| misfit(binding))?, binding)?),
        };
        if let Some(Value::Json(json)) = &value {
            check_depth(json).map_err(|message| format!("column '{}': {message}", binding.name))?;
        }
        if !binding.hash {
            return Ok(value);
        }
        let key = self.hash_key.as_ref().ok_or("the source has no hash_key")?;
        Ok(value.map(|value| Value::String(hex::encode(hmac::sign(key, value.to_text().as_bytes())))))
    }

    fn json_value<'a>(&self, binding: &Binding, fields: &mut Fields<'a>, json: &'a [u8]) -> Converted<Option<Value>> {
        let malformed = || match self.layout.columns[binding.place.column].name.as_str() {
            // Confluent's wire format begins with a zero, and a schema id of four bytes.
            DOCUMENT_COLUMN if matches!(json, [0, _, _, _, _, ..]) => {
                "the document is not valid JSON, and seems to be Avro or Protobuf: set the connection's schema_registry".to_owned()
            }
            DOCUMENT_COLUMN => "the document is not valid JSON".to_owned(),
            name => format!("the source's column '{name}' is not valid JSON"),
        };
        let Some(found) = str::from_utf8(json).ok().and_then(|json| fields.find(binding, json)).ok_or_else(malformed)? else {
            return Ok(None);
        };
        let removals = binding.removals.list();
        if removals.is_empty() && binding.ty != ValueType::Json {
            return typed(found, binding);
        }
        let rest = document::without(found.get(), &removals).map_err(|e| e.message)?;
        if binding.ty == ValueType::Json {
            return Ok(Some(Value::Json(rest)));
        }
        typed(&RawValue::from_string(rest).map_err(|_| malformed())?, binding)
    }

    fn bindings(&self) -> impl Iterator<Item = &Binding> {
        self.key.iter().chain(&self.cells).flatten()
    }

    /// The text of a source row's subject, if the table declares one and it is readable.
    pub fn subject(&self, row: &Row) -> Option<String> {
        let column = &self.table.spec.subject.as_ref()?.column;
        let binding = self.bindings().find(|binding| binding.name == *column)?;
        self.value(binding, &mut self.fields(row)).ok()?.map(|value| value.to_text())
    }

    /// The key of a source row as the source has it, without casts and hashes.
    pub fn source_key(&self, row: &Row) -> Option<Vec<Value>> {
        let part = |name: &String| match self.layout.columns.iter().zip(row.iter()).find(|(column, _)| column.name == *name)? {
            (column, Datum::Cell(cell)) => Value::from_slice(column.ty, cell).ok(),
            (_, Datum::Text(text)) => Some(Value::String(text.to_owned())),
            _ => None,
        };
        self.layout.key.iter().map(part).collect()
    }

    /// The dead letter of a source row. It has the source columns that the table stores in the clear.
    pub fn dead_letter(&self, row: &Row, reason: String) -> DeadLetter {
        let (fields, mut json) = (self.fields(row), String::from("{"));
        for (at, column) in self.layout.columns.iter().enumerate() {
            let visible = self.message.as_ref().map_or(Visible::Whole, |message| message.redact(at, &fields.datums, true));
            let datum = match &visible {
                Visible::Whole => fields.get(at),
                Visible::Part(rest) => Datum::Cell(rest.as_bytes()),
                Visible::Nothing => Datum::Null,
            };
            let Some(value) = self.shown(at, datum) else { continue };
            write_string(&column.name, &mut json);
            json.push(':');
            value.write_json(&mut json);
            json.push(',');
        }
        let subject = self.subject(row);
        let (identity, row) = (row.as_bytes().to_vec(), format!("{}}}", json.trim_end_matches(',')));
        DeadLetter { table: self.table.clone(), identity, reason, row, subject }
    }

    fn shown(&self, column: usize, datum: Datum<'_>) -> Option<Value> {
        let whole = || self.bindings().filter(|binding| binding.place.column == column && binding.place.path.is_empty());
        let binding = whole().next().filter(|_| whole().all(|binding| !binding.is_private))?;
        let value = match datum {
            Datum::Null | Datum::Unchanged => return None,
            Datum::Text(text) => Value::String(text.to_owned()),
            Datum::Cell(cell) => Value::from_slice(binding.source_type, cell).unwrap_or_else(|_| Value::Bytes(cell.to_vec().into())),
        };
        let private = Removals { extracted: Vec::new(), ..binding.removals.clone() };
        match value {
            Value::Json(json) if is_json(&json) => {
                let rest = document::without(&json, &private.list()).ok()?;
                Some(if check_depth(&rest).is_ok() { Value::Json(rest) } else { Value::String(rest) })
            }
            other => private.private.is_empty().then_some(other),
        }
    }
}

/// Converts a JSON value to its declared type.
fn typed(json: &RawValue, binding: &Binding) -> Converted<Option<Value>> {
    let is_inexact = binding.conversion.rounds || binding.conversion.epoch_unit.is_some();
    // Extended JSON says itself what is a time.
    let is_time = || json.get().starts_with('{') && json.get().contains("\"$date\"");
    let text = (is_inexact && !is_time()).then(|| document::typed(ValueType::String, json).ok().flatten()).flatten();
    match text {
        Some(Value::String(text)) if numbers::is_number(&text) => parse(&text, binding).map(Some),
        _ => document::typed(binding.ty, json).map_err(|_| misfit_of(json.get().trim_matches('"'), binding)),
    }
}

fn parse(text: &str, binding: &Binding) -> Converted<Value> {
    let value = match binding.conversion.epoch_unit {
        Some(unit) if numbers::is_number(text) => numbers::epoch_time(text, unit, binding.ty, binding.is_key),
        _ if binding.conversion.rounds => numbers::rounded(text, binding.ty),
        _ => Value::parse(binding.ty, text).ok(),
    };
    value.ok_or_else(|| misfit_of(text, binding))
}

/// Converts a value to its declared type, through its text.
fn cast(value: Value, binding: &Binding) -> Converted<Value> {
    match (value, binding.ty) {
        (value, ty) if value.ty() == ty => Ok(value),
        (Value::Int64(flag @ (0 | 1)), ValueType::Bool) => Ok(Value::Bool(flag == 1)),
        (Value::String(text), ValueType::Bytes) => Ok(Value::Bytes(text.into())),
        (Value::Bytes(bytes), ValueType::Uuid) => Value::from_slice(ValueType::Uuid, &bytes).map_err(|_| misfit(binding)),
        (value, _) => parse(&value.to_text(), binding),
    }
}

fn misfit(binding: &Binding) -> String {
    format!("the value of '{}' does not fit the type {}", binding.name, binding.ty)
}

/// The reason for a value with this text, which it does not quote.
fn misfit_of(text: &str, binding: &Binding) -> String {
    let is_time = matches!(binding.ty, ValueType::Timestamp | ValueType::Date);
    let hint = if is_time && numbers::is_number(text) { " (a number needs the right `epoch_unit`)" } else { "" };
    misfit(binding) + hint
}
