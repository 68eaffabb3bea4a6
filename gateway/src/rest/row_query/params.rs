//! Query string parser of the row routes: parameters in, key parts and options out.
//!
//! Values stay bytes, because a raw row key need not be UTF-8. A plain name is a key part if the table has one of that name,
//! and an option otherwise. A qualifier in front of the name is explicit:
//!
//! | parameter | meaning |
//! |---|---|
//! | `key.NAME=value` | the key part |
//! | `null.NAME` | the key part is null |
//! | `where.NAME=value` | only rows with this value in a declared column or a key part |
//! | `option.NAME=value` | the option |
//! | `base64.NAME=value` | `row_key`, `prefix`, `from` or `to` of a table with raw keys, in base64 |

use base64::Engine;
use cluster_client::near;
use cluster_client::rows::values::{BASE64, shown};
use common::schema::{Column, Table};
use common::value::ValueType;
use common::{Error, Result, limits};
use std::collections::BTreeMap;

/// Parameters that are not key parts.
const OPTIONS: [&str; 12] =
    ["from", "to", "prefix", "columns", "limit", "page_token", "order", "cells", "cells_from", "cells_to", "as_of", "table"];
/// Options that bound the next key part.
pub const BOUNDS: [&str; 3] = ["prefix", "from", "to"];
/// Options that may change from page to page.
const PAGING: [&str; 2] = ["limit", "page_token"];

/// The parameters of a row request, resolved against its table.
#[derive(Debug, Default)]
pub struct RowParams {
    /// Key parts (or `row_key`) by name; `None` is null.
    parts: BTreeMap<String, Option<Vec<u8>>>,
    /// The columns of an inferred key, which count as key parts.
    inferred: Vec<(String, ValueType)>,
    options: BTreeMap<&'static str, Vec<u8>>,
    /// The values of `where.NAME`, by name.
    filters: BTreeMap<String, Vec<u8>>,
    /// A nullable string or bytes part that was given as `NAME=`.
    ambiguous_empty: Option<String>,
    /// All parameters as written, except those of paging.
    selection: Vec<(String, Vec<u8>)>,
}

impl RowParams {
    /// Parses a query string.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown or repeated parameter.
    pub fn parse(table: &Table, query: &str) -> Result<Self> {
        Self::with_inferred_key(table, &[], query)
    }

    /// The same for a table that may be stored by an inferred key.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn with_inferred_key(table: &Table, key: &[&Column], query: &str) -> Result<Self> {
        let mut params = Self { inferred: key.iter().map(|column| (column.name.clone(), column.ty)).collect(), ..Self::default() };
        for (name, value) in pairs(query) {
            let option = params.insert(table, &name, value.clone())?;
            if !option.is_some_and(|option| PAGING.contains(&option)) {
                params.selection.push((name, value));
            }
        }
        match params.options.remove("table") {
            Some(name) if name != table.name.as_bytes() => {
                Err(Error::invalid(format!("table: '{}' is not the table of the path, '{}': leave it out", printable(&name), table.name)))
            }
            _ => Ok(params),
        }
    }

    /// Adds one parameter; returns the option that it sets, if any.
    fn insert(&mut self, table: &Table, name: &str, value: Vec<u8>) -> Result<Option<&'static str>> {
        let is_part = |name: &str| part_names(table).any(|part| part == name);
        let is_inferred = |name: &str| self.inferred.iter().any(|(column, _)| column == name);
        match name.split_once('.') {
            _ if is_inferred(name) && !is_option(name) => self.insert_part(name, Some(value)).map(|()| None),
            Some(("key", column)) if is_inferred(column) => self.insert_part(column, Some(value)).map(|()| None),
            Some(("null", column)) if is_inferred(column) => self.insert_null(table, column, &value).map(|()| None),
            _ if is_part(name) => self.insert_plain_part(table, name, value).map(|()| None),
            Some(("key", part)) if is_part(part) => self.insert_part(part, Some(value)).map(|()| None),
            Some(("null", part)) if is_part(part) => self.insert_null(table, part, &value).map(|()| None),
            Some(("where", column)) => self.filters.insert(column.to_owned(), value).map_or(Ok(None), |_| Err(repeated(name))),
            Some(("base64", inner)) if table.key.is_empty() && (is_part(inner) || BOUNDS.contains(&inner)) => {
                self.insert(table, inner, decode_base64(name, &value)?)
            }
            _ => {
                let plain = name.strip_prefix("option.").unwrap_or(name);
                let option = OPTIONS.into_iter().find(|option| *option == plain).ok_or_else(|| unknown(table, &self.inferred, name))?;
                self.options.insert(option, value).map_or(Ok(Some(option)), |_| Err(repeated(option)))
            }
        }
    }

    /// `NAME=` is the empty value where the type has one, and null for other nullable parts.
    fn insert_plain_part(&mut self, table: &Table, name: &str, value: Vec<u8>) -> Result<()> {
        let codec = table.key_part(name).map(|(_, part)| part.codec);
        match codec.filter(|codec| codec.nullable && value.is_empty()).map(|codec| codec.ty) {
            Some(ValueType::String | ValueType::Bytes) => self.ambiguous_empty = Some(name.to_owned()),
            Some(_) => return self.insert_part(name, None),
            None => {}
        }
        self.insert_part(name, Some(value))
    }

    fn insert_null(&mut self, table: &Table, name: &str, value: &[u8]) -> Result<()> {
        if !matches!(value, b"" | b"true") {
            return Err(Error::invalid(format!("null.{name}: '{}' is not accepted: write null.{name}=true", printable(value))));
        }
        if self.inferred.is_empty() && !table.key_part(name).is_some_and(|(_, part)| part.codec.nullable) {
            return Err(Error::invalid(format!("null.{name}: key part '{name}' is not nullable: give its value")));
        }
        self.insert_part(name, None)
    }

    fn insert_part(&mut self, name: &str, value: Option<Vec<u8>>) -> Result<()> {
        self.parts.insert(name.to_owned(), value).map_or(Ok(()), |_| Err(repeated(name)))
    }

    /// A key part, if it is given; the inner `None` is null.
    pub fn part(&self, name: &str) -> Option<Option<&[u8]>> {
        self.parts.get(name).map(Option::as_deref)
    }

    /// How many key parts are given.
    pub fn part_count(&self) -> usize {
        self.parts.len()
    }

    /// The names and types of the inferred key's columns.
    pub fn inferred_key(&self) -> &[(String, ValueType)] {
        &self.inferred
    }

    /// The names and values of the `where.NAME` parameters.
    pub fn filters(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.filters
    }

    /// The value of an option.
    pub fn option(&self, name: &str) -> Option<&[u8]> {
        self.options.get(name).map(Vec::as_slice)
    }

    /// The value of an option as text.
    ///
    /// # Errors
    /// `InvalidArgument` if it is not UTF-8.
    pub fn text(&self, name: &str) -> Result<Option<&str>> {
        self.option(name).map(|value| utf8(name, value)).transpose()
    }

    /// The first of these options that is given.
    pub fn first_of<'n>(&self, names: &[&'n str]) -> Option<&'n str> {
        names.iter().copied().find(|name| self.options.contains_key(name))
    }

    /// Whether all its options are [`BOUNDS`].
    pub fn has_only_keys(&self) -> bool {
        self.options.keys().all(|option| BOUNDS.contains(option))
    }

    /// A nullable part that was given as `NAME=`, which a client may mean as null or as the empty value.
    pub fn ambiguous_empty(&self) -> Option<&str> {
        self.ambiguous_empty.as_deref()
    }

    /// The parameters that decide which rows a read returns.
    pub fn selection(&self) -> &[(String, Vec<u8>)] {
        &self.selection
    }
}

/// A parameter's value as text.
///
/// # Errors
/// `InvalidArgument` if it is not UTF-8.
pub fn utf8<'v>(name: &str, value: &'v [u8]) -> Result<&'v str> {
    str::from_utf8(value).map_err(|_| Error::invalid(format!("{name}: '{}' is not UTF-8: percent-encode UTF-8 text", printable(value))))
}

/// Whether a key part's name is also that of an option.
pub fn is_option(name: &str) -> bool {
    OPTIONS.contains(&name)
}

fn pairs(query: &str) -> impl Iterator<Item = (String, Vec<u8>)> {
    query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (String::from_utf8_lossy(&form_decode(name)).into_owned(), form_decode(value))
    })
}

/// Decodes as the WHATWG URL standard does: `+` is a space, and a `%` without two hex digits is itself.
pub fn form_decode(text: &str) -> Vec<u8> {
    let (mut rest, mut out) = (text.as_bytes(), Vec::with_capacity(text.len()));
    while let Some((&byte, tail)) = rest.split_first() {
        let mut escaped = [0];
        if byte == b'%' && tail.get(..2).is_some_and(|digits| hex::decode_to_slice(digits, &mut escaped).is_ok()) {
            out.push(escaped[0]);
            rest = &tail[2..];
        } else {
            out.push(if byte == b'+' { b' ' } else { byte });
            rest = tail;
        }
    }
    out
}

/// Decodes base64. It has no spaces, so a space was an unescaped `+`.
///
/// # Errors
/// `InvalidArgument`, naming the parameter.
pub fn decode_base64(name: &str, value: &[u8]) -> Result<Vec<u8>> {
    let restored: Vec<u8> = value.iter().map(|&byte| if byte == b' ' { b'+' } else { byte }).collect();
    BASE64.decode(restored).map_err(|_| Error::invalid(format!("{name}: '{}' is not base64: write standard base64", printable(value))))
}

fn part_names(table: &Table) -> impl Iterator<Item = &str> {
    let raw = table.key.is_empty().then_some(Table::ROW_KEY);
    table.key.iter().filter(|part| !part.hidden).map(|part| part.name.as_str()).chain(raw)
}

fn printable(value: &[u8]) -> String {
    shown(&value.escape_ascii().to_string())
}

fn repeated(name: &str) -> Error {
    Error::invalid(format!("parameter '{name}' is given more than once: give it once; POST /v1/rows:batchGet reads several keys"))
}

fn unknown(table: &Table, inferred: &[(String, ValueType)], name: &str) -> Error {
    let parts = part_names(table).chain(inferred.iter().map(|(name, _)| name.as_str())).collect::<Vec<_>>().join(", ");
    if table.column(name).is_some() {
        let parts = if parts.is_empty() { "the table has none" } else { parts.as_str() };
        return Error::invalid(format!(
            "'{name}' is not a key part ({parts}): read …/rows with 'where.{name}', or ask for values of columns in SQL, POST /v1/sql"
        ));
    }
    let near = if name.len() > limits::MAX_TABLE_NAME_BYTES { Vec::new() } else { near(name, part_names(table).chain(OPTIONS)) };
    let hint = if near.is_empty() { format!("rows are read by {parts}") } else { format!("did you mean {}?", near.join(" or ")) };
    Error::invalid(format!("unknown parameter '{}': {hint}", shown(name)))
}
