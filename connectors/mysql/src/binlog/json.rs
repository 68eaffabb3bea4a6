//! MySQL's binary JSON and its partial updates. The output is the text that the server prints, so it equals a snapshot's.

use super::wire::{self, Reader};
use crate::values::time_text;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use mysql_async::binlog::jsonb::JsonbType::{self, *};
use mysql_async::binlog::jsondiff::JsonDiffOperation as Operation;
use mysql_async::consts::ColumnType::{self, *};
use std::fmt;

/// The server allows 100 levels.
const MAX_DEPTH: usize = 128;
/// The input of one line of Base64.
const BASE64_LINE_BYTES: usize = 57;

pub(super) enum Json {
    /// The JSON text of a scalar.
    Scalar(String),
    Array(Vec<Json>),
    /// Sorted by the length of the key, and then by its bytes.
    Object(Vec<(String, Json)>),
}

impl Json {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first() {
            Some((tag, data)) => value(JsonbType::try_from(*tag).ok()?, data, 0),
            // The implicit default of a NOT NULL column.
            None => Some(Self::Scalar("null".to_owned())),
        }
    }

    /// Applies the diffs of a partial update.
    pub fn patched(mut self, diffs: &[u8]) -> Option<Self> {
        let mut reader = Reader(diffs);
        while let Some(code) = reader.byte() {
            let (operation, path) = (Operation::try_from(code).ok()?, str::from_utf8(reader.packed_bytes()?).ok()?);
            let new = if operation == Operation::REMOVE { None } else { Some(Self::parse(reader.packed_bytes()?)?) };
            self.edit(path.strip_prefix('$')?, operation, new)?;
        }
        Some(self)
    }

    fn edit(&mut self, path: &str, operation: Operation, new: Option<Self>) -> Option<()> {
        match self {
            _ if path.is_empty() => *self = new?,
            Self::Object(members) if path.starts_with('.') => {
                let (key, rest) = path_key(&path[1..])?;
                let found = members.binary_search_by(|(name, _)| (name.len(), name).cmp(&(key.len(), &key)));
                match (rest, operation) {
                    ("", Operation::INSERT) => members.insert(found.err()?, (key, new?)),
                    ("", Operation::REMOVE) => drop(members.remove(found.ok()?)),
                    _ => members[found.ok()?].1.edit(rest, operation, new)?,
                }
            }
            Self::Array(items) => match (path_index(path, items.len())?, operation) {
                ((at, ""), Operation::INSERT) => items.insert(at.min(items.len()), new?),
                ((at, ""), Operation::REMOVE) if at < items.len() => drop(items.remove(at)),
                ((at, rest), _) => items.get_mut(at)?.edit(rest, operation, new)?,
            },
            // In a path, any other value is an array of itself.
            _ => self.edit(path_index(path, 1).filter(|(at, _)| *at == 0 && operation == Operation::REPLACE)?.1, operation, new)?,
        }
        Some(())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |at: usize| if at == 0 { "" } else { ", " };
        match self {
            Self::Scalar(text) => f.write_str(text),
            Self::Array(items) => {
                f.write_str("[")?;
                items.iter().enumerate().try_for_each(|(at, item)| write!(f, "{}{item}", separator(at)))?;
                f.write_str("]")
            }
            Self::Object(members) => {
                f.write_str("{")?;
                members.iter().enumerate().try_for_each(|(at, (key, item))| write!(f, "{}{}: {item}", separator(at), quoted(key)))?;
                f.write_str("}")
            }
        }
    }
}

/// Splits `name` or `"name"` off a path.
fn path_key(path: &str) -> Option<(String, &str)> {
    if path.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(path).into_iter::<String>();
        return Some((strings.next()?.ok()?, path.get(strings.byte_offset()..)?));
    }
    let (key, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
    Some((key.to_owned(), rest))
}

/// Splits `[N]`, `[last]` or `[last-N]` off a path.
fn path_index(path: &str, length: usize) -> Option<(usize, &str)> {
    let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
    let at = match index.strip_prefix("last") {
        None => index.parse().ok()?,
        Some("") => length.saturating_sub(1),
        Some(offset) => length.saturating_sub(1).saturating_add_signed(offset.parse().ok()?),
    };
    Some((at, rest))
}

fn value(tag: JsonbType, data: &[u8], depth: usize) -> Option<Json> {
    let mut reader = Reader(data);
    Some(Json::Scalar(match tag {
        _ if depth > MAX_DEPTH => return None,
        JSONB_TYPE_SMALL_OBJECT | JSONB_TYPE_SMALL_ARRAY => return container(data, 2, tag == JSONB_TYPE_SMALL_OBJECT, depth),
        JSONB_TYPE_LARGE_OBJECT | JSONB_TYPE_LARGE_ARRAY => return container(data, 4, tag == JSONB_TYPE_LARGE_OBJECT, depth),
        JSONB_TYPE_LITERAL => (*["null", "true", "false"].get(reader.size(1)?)?).to_owned(),
        JSONB_TYPE_INT16 => wire::signed(reader.take(2)?).to_string(),
        JSONB_TYPE_INT32 => wire::signed(reader.take(4)?).to_string(),
        JSONB_TYPE_INT64 => wire::signed(reader.take(8)?).to_string(),
        JSONB_TYPE_UINT16 => reader.number(2)?.to_string(),
        JSONB_TYPE_UINT32 => reader.number(4)?.to_string(),
        JSONB_TYPE_UINT64 => reader.number(8)?.to_string(),
        JSONB_TYPE_DOUBLE => double(f64::from_bits(reader.number(8)?)),
        JSONB_TYPE_STRING => quoted(str::from_utf8(varint_bytes(&mut reader)?).ok()?),
        JSONB_TYPE_OPAQUE => opaque(reader.byte()?, varint_bytes(&mut reader)?)?,
    }))
}

/// The count, the size, key entries and value entries, with offsets of `width` bytes. A value that fits replaces its offset.
fn container(data: &[u8], width: usize, is_object: bool, depth: usize) -> Option<Json> {
    let mut header = Reader(data);
    let (count, data) = (header.size(width)?, data.get(..header.size(width)?)?);
    let key = |_| Some(str::from_utf8(data.get(header.size(width)?..)?.get(..header.size(2)?)?).ok()?.to_owned());
    let keys = (0..if is_object { count } else { 0 }).map(key).collect::<Option<Vec<_>>>()?;
    let item = |_| {
        let tag = JsonbType::try_from(header.byte()?).ok()?;
        let is_inline = matches!(tag, JSONB_TYPE_LITERAL | JSONB_TYPE_INT16 | JSONB_TYPE_UINT16)
            || (width == 4 && matches!(tag, JSONB_TYPE_INT32 | JSONB_TYPE_UINT32));
        value(tag, if is_inline { header.take(width)? } else { data.get(header.size(width)?..)? }, depth + 1)
    };
    let items = (0..count).map(item).collect::<Option<Vec<_>>>()?;
    Some(if is_object { Json::Object(keys.into_iter().zip(items).collect()) } else { Json::Array(items) })
}

fn varint_bytes<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let width = reader.0.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
    let length = reader.take(width)?.iter().rfold(0, |length, byte| (length << 7) | usize::from(byte & 0x7F));
    reader.take(length)
}

/// A SQL value that JSON has no type for.
fn opaque(column_type: u8, data: &[u8]) -> Option<String> {
    let packed = || data.try_into().ok().map(i64::from_le_bytes);
    Some(quoted(&match ColumnType::try_from(column_type) {
        Ok(MYSQL_TYPE_NEWDECIMAL) => return wire::decimal(data.get(2..)?, data[0], data[1]),
        Ok(MYSQL_TYPE_DATE) => wire::unpack_datetime(packed()?).date_text(),
        Ok(MYSQL_TYPE_DATETIME | MYSQL_TYPE_TIMESTAMP) => wire::unpack_datetime(packed()?).text(),
        Ok(MYSQL_TYPE_TIME) => time_text(wire::unpack_time(packed()?)),
        _ => {
            let lines: Vec<_> = data.chunks(BASE64_LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
            format!("base64:type{column_type}:{}", lines.join("\n"))
        }
    }))
}

fn double(number: f64) -> String {
    match (number.abs(), number.fract() == 0.0) {
        (1e15.., true) | (..1e-15, false) => format!("{number:e}"),
        (_, true) => format!("{number}.0"),
        (_, false) => {
            // The server rounds a tie in the last digit to even. Rust does so only with an explicit precision.
            let shortest = number.to_string();
            let even = format!("{number:.*}", shortest.split_once('.').map_or(0, |(_, fraction)| fraction.len()));
            if even.parse::<f64>() == Ok(number) { even } else { shortest }
        }
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
