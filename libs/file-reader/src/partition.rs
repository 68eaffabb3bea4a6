//! Hive partitioning: the `name=value` folders of a path go in, and further fields of each record come out.

use crate::columns::{Columns, Target, fold, member};
use crate::formats::{Field, Header, Kind, Record, json};
use crate::messages::{Warnings, shown};
use common::{Error, Result};

/// The value that Hive and Spark write for null.
const NULL_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";

#[derive(Clone, Debug)]
struct Part {
    name: String,
    value: Option<String>,
    /// Whether it may become an undeclared attribute.
    is_listed: bool,
    /// The index of the header field with the same name.
    shadowed_by: Option<usize>,
}

/// The partition columns of one file. A field of the file has priority over a folder with the same name.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    parts: Vec<Part>,
}

impl Partition {
    /// Reads the folders of a file's path. Of two folders with the same name, the inner one counts.
    ///
    /// `given` is the path that the user wrote, and `listed` is the rest, which is empty if `given` is the file. The folders in
    /// `given` only fill declared columns.
    ///
    /// # Errors
    /// `InvalidArgument` if a name or a value is not UTF-8 after percent-decoding.
    pub fn of_path(given: &str, listed: &str) -> Result<Self> {
        let outer = given.split('/').map(|folder| (folder, false));
        let mut folders: Vec<_> = outer.chain(listed.split_terminator('/').map(|folder| (folder, true))).collect();
        folders.pop();
        let mut parts: Vec<Part> = Vec::new();
        for (folder, is_listed) in folders {
            let Some((name, value)) = folder.split_once('=').filter(|(name, _)| !name.is_empty()) else { continue };
            let (Some(name), Some(value)) = (decode(name), decode(value)) else {
                return Err(Error::invalid(format!("'{given}': the folder '{folder}' is not UTF-8 after percent-decoding: rename it")));
            };
            parts.retain(|part| part.name != name);
            let value = Some(value).filter(|value| !value.is_empty() && value != NULL_VALUE);
            parts.push(Part { name, value, is_listed, shadowed_by: None });
        }
        Ok(Self { parts })
    }

    /// Whether the path has no partition columns.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Whether the header has a field with the name of a part.
    pub(crate) fn is_shadowed(&self) -> bool {
        self.parts.iter().any(|part| part.shadowed_by.is_some())
    }

    /// Drops the parts that the table does not take, and gives the others the names of their columns.
    pub(crate) fn select(&mut self, columns: &Columns) {
        self.parts.retain_mut(|part| {
            let column = match columns.target(&part.name) {
                Target::Column(at) => Some(at),
                _ => columns.similar(&part.name),
            };
            if let Some(at) = column {
                part.name.clone_from(&columns.list[at].name);
            }
            column.is_some() || part.is_listed
        });
    }

    /// The names of a header, followed by those of the parts.
    pub(crate) fn complete(&self, names: &[String]) -> Vec<String> {
        let added = self.parts.iter().filter(|part| part.position(names).is_none()).map(|part| &part.name);
        names.iter().chain(added).cloned().collect()
    }

    /// Adds the parts to the header of an input that is not empty.
    pub(crate) fn extend_header(&mut self, header: &mut Header) {
        for part in &mut self.parts {
            part.shadowed_by = part.position(&header.names);
        }
        if !header.names.is_empty() {
            header.names = self.complete(&header.names);
        }
    }

    /// Adds the parts to a valid record, which is a JSON object unless it has a header.
    pub(crate) fn extend_record(&self, record: &mut Record, has_header: bool, warnings: &mut Warnings) {
        for part in &self.parts {
            let own = if has_header {
                part.shadowed_by.and_then(|at| record.fields.get(at))
            } else {
                record.fields.iter().find(|field| json::unquote(record.name(field)) == part.name)
            };
            match own {
                Some(field) => part.compare(record, field, warnings),
                None if has_header => part.push_field(record),
                None => part.push_member(record),
            }
        }
    }
}

impl Part {
    fn position(&self, names: &[String]) -> Option<usize> {
        let folded = fold(&self.name);
        names.iter().position(|name| *name == self.name || (!folded.is_empty() && fold(name) == folded))
    }

    /// Warns if the record's own field differs from the folder.
    fn compare(&self, record: &Record, field: &Field, warnings: &mut Warnings) {
        let (text, value) = (record.value(field), self.value.as_deref().unwrap_or_default());
        let is_same = match field.kind {
            Kind::Null => value.is_empty(),
            Kind::Json if text.starts_with('"') => json::unquote(text) == value,
            _ => text == value,
        };
        if !is_same {
            warnings.once("partition", record.position, || {
                format!("'{}' is '{}' in the file and '{}' in its path: the file's value is used", self.name, shown(text), shown(value))
            });
        }
    }

    fn push_field(&self, record: &mut Record) {
        let from = record.text.len();
        record.text.push_str(self.value.as_deref().unwrap_or_default());
        let kind = if self.value.is_some() { Kind::Bare } else { Kind::Null };
        record.fields.push(Field { name: 0..0, value: from..record.text.len(), kind });
    }

    /// Inserts a member before the closing brace. A number or a boolean is unquoted, and is typed like a CSV field.
    fn push_member(&self, record: &mut Record) {
        let mut bytes = member(&self.name);
        let name_length = bytes.len() - 1;
        let (kind, text) = self.value.as_deref().map_or((Kind::Null, "null"), |value| (Kind::Bare, value));
        let is_number = text.parse::<f64>().is_ok_and(f64::is_finite) && json::is_valid(text);
        let kind = if kind == Kind::Null || is_number || matches!(text, "true" | "false") {
            bytes.extend_from_slice(text.as_bytes());
            kind
        } else {
            json::write_string(text, &mut bytes);
            Kind::Json
        };
        record.text.truncate(record.text.rfind('}').unwrap_or(record.text.len()));
        record.text.extend((!record.fields.is_empty()).then_some(','));
        let from = record.text.len();
        record.text.push_str(&String::from_utf8_lossy(&bytes));
        record.fields.push(Field { name: from..from + name_length, value: from + name_length + 1..record.text.len(), kind });
        record.text.push('}');
    }
}

/// Percent-decodes a text. A `%` without two hexadecimal digits stays.
fn decode(text: &str) -> Option<String> {
    let (mut bytes, mut at) = (Vec::new(), 0);
    while let Some(&byte) = text.as_bytes().get(at) {
        let digits = text.get(at + 1..at + 3).filter(|digits| byte == b'%' && digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let escaped = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(escaped.unwrap_or(byte));
        at += if escaped.is_some() { 3 } else { 1 };
    }
    String::from_utf8(bytes).ok()
}
