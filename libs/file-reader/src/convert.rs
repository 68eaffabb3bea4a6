//! Row conversion: an untyped record goes in, and a JSON object with values of the table's types comes out.
//!
//! A positional record can instead go to a [`RowSink`] field by field, which skips the object.

use crate::columns::{Columns, Slot, Target, member};
use crate::formats::{Field, Header, Kind, Record, json};
use crate::messages::{Warnings, shown};
use crate::values::{self, Context, Conventions, Fault, Survey, plain};
use common::limits::MAX_INGEST_LINE_BYTES;
use common::row::sink::{ColumnSink, RowSink};
use common::value::ValueType;
use std::io::Write;

/// The member positions, and the length of a name, for which the last lookup is cached.
const MAX_CACHED_MEMBERS: usize = 1_024;
const MAX_CACHED_NAME_BYTES: usize = 256;

/// A record of up to this size, with fields that a sink has numbered, is far below the size limit of a row as JSON.
pub(crate) const MAX_PASSED_BYTES: usize = 256 << 10;

/// A sink's numbers for the fields of a header, and for the row number. `None` if the sink does not take the field.
pub(crate) struct SinkFields {
    pub(crate) header: Vec<Option<usize>>,
    pub(crate) number: Option<usize>,
}

/// Converts the records of one input.
pub(crate) struct Converter {
    pub(crate) columns: Columns,
    pub(crate) conventions: Conventions,
    /// The fields of the header. `None` if records name their own fields.
    slots: Option<Vec<Slot>>,
    /// The last quoted name at each member position, with its target. Most JSON records have the same members.
    recent: Vec<(String, Target)>,
    /// The target of each field of the current record.
    targets: Vec<Target>,
    members: Vec<Field>,
}

impl Converter {
    pub(crate) fn new(columns: Columns, conventions: Conventions) -> Self {
        Self { columns, conventions, slots: None, recent: Vec::new(), targets: Vec::new(), members: Vec::new() }
    }

    /// Matches the header of positional records to the table.
    pub(crate) fn bind(&mut self, header: &Header, warnings: &mut Warnings) -> Result<(), String> {
        let style = self.conventions.style;
        let remedy = match (&header.text, header.names.len()) {
            (None, _) => String::new(),
            (_, 1) => format!("; if its fields are not separated by commas, set {}", style.spell("separator", "CHARACTER")),
            _ => format!("; if the input has no header, set {}", style.spell("header", "NAME,NAME")),
        };
        let slots = self.columns.bind(&header.names, &remedy, warnings)?;
        self.targets = slots.iter().map(|slot| slot.target).collect();
        self.slots = Some(slots);
        Ok(())
    }

    /// Appends the row of `record` to `out`, which is unchanged after an error. `number` is used if rows are numbered.
    pub(crate) fn convert(&mut self, record: &Record, number: u64, out: &mut Vec<u8>, warnings: &mut Warnings) -> Result<(), Fault> {
        if let Some(problem) = &record.problem {
            return Err(Fault::Invalid(problem.clone()));
        }
        let from = out.len();
        let mut result = if self.slots.is_some() {
            self.write_row(record, number, out, warnings)
        } else {
            self.rewrite_object(record, number, out, warnings)
        };
        if result.is_ok() && out.len() - from > MAX_INGEST_LINE_BYTES {
            result = Err(Fault::Invalid(format!("a row of more than {MAX_INGEST_LINE_BYTES} bytes as JSON")));
        }
        if result.is_err() {
            out.truncate(from);
        }
        result
    }

    /// Matches the header to the fields of `sink`. `None` if records name their own fields.
    pub(crate) fn sink_fields(&self, sink: &mut impl RowSink) -> Option<SinkFields> {
        let mut field = |member: &[u8], ty: Option<ValueType>| {
            let quoted = str::from_utf8(member).ok()?.strip_suffix(':')?;
            sink.field(&json::unquote(quoted), ty)
        };
        let of_slot = |slot: &Slot| match slot.target {
            Target::Column(at) => field(&slot.member, Some(self.columns.list[at].ty)),
            Target::Attribute => field(&slot.member, None),
            Target::Family => None,
        };
        let header = self.slots.as_ref()?.iter().map(of_slot).collect();
        Some(SinkFields { header, number: self.columns.number.as_deref().and_then(|member| field(member, Some(ValueType::Int64))) })
    }

    /// Gives a positional record to `sink` field by field. If that fails, the record has to be [converted](Self::convert).
    ///
    /// `json` is a buffer for single values.
    pub(crate) fn pass(
        &mut self,
        (record, number): (&Record, u64),
        (sink, fields): (&mut impl RowSink, &SinkFields),
        json: &mut Vec<u8>,
        warnings: &mut Warnings,
    ) -> bool {
        if record.problem.is_some() || record.text.len() > MAX_PASSED_BYTES {
            return false;
        }
        sink.begin_row();
        if self.columns.number.is_some() {
            let numbered = fields.number.zip(i64::try_from(number).ok());
            if !numbered.is_some_and(|(field, number)| sink.put_cell(field, &number.to_be_bytes())) {
                return false;
            }
        }
        let mut buffer = [0; 16];
        for (at, field) in record.fields.iter().enumerate() {
            let text = record.value(field);
            if self.conventions.is_null(field.kind, text) {
                continue;
            }
            let Some(to) = fields.header[at] else { return false };
            let is_taken = match self.plain_cell(at, field.kind, text, &mut buffer) {
                Some(cell) => sink.put_cell(to, cell),
                None => self.field_json(record, at, json, warnings).is_some_and(|json| sink.put_json(to, json)),
            };
            if !is_taken {
                return false;
            }
        }
        sink.end_row()
    }

    /// Appends some fields of a positional record to the columns of `sink`. `fields` has the index and the sink's number of each.
    ///
    /// If that fails, the record has to be [converted](Self::convert).
    pub(crate) fn append(
        &mut self,
        record: &Record,
        (sink, fields): (&mut impl ColumnSink, &[(usize, usize)]),
        json: &mut Vec<u8>,
        warnings: &mut Warnings,
    ) -> bool {
        let mut buffer = [0; 16];
        for &(at, to) in fields {
            let (kind, text) = (record.fields[at].kind, record.value(&record.fields[at]));
            if self.conventions.is_null(kind, text) {
                sink.column(to).push_null();
            } else if let Some(cell) = self.plain_cell(at, kind, text, &mut buffer) {
                sink.column(to).push(cell);
            } else if !self.field_json(record, at, json, warnings).is_some_and(|json| sink.push_json(to, json)) {
                return false;
            }
        }
        true
    }

    /// The type of the key part or declared column that receives the field at index `at` of the header.
    #[inline]
    pub(crate) fn column_type(&self, at: usize) -> Option<ValueType> {
        match self.targets[at] {
            Target::Column(column) => Some(self.columns.list[column].ty),
            Target::Family | Target::Attribute => None,
        }
    }

    /// The cell of the field at index `at`, if it is in a [plain] form.
    #[inline]
    fn plain_cell<'a>(&self, at: usize, kind: Kind, text: &'a str, buffer: &'a mut [u8; 16]) -> Option<&'a [u8]> {
        plain::cell(self.column_type(at)?, kind, text, &self.conventions, buffer)
    }

    /// Replaces `out` by the JSON value of the field at index `at`.
    fn field_json<'o>(&mut self, record: &Record, at: usize, out: &'o mut Vec<u8>, warnings: &mut Warnings) -> Option<&'o str> {
        let field = &record.fields[at];
        out.clear();
        match self.targets[at] {
            Target::Column(column) => self.write_value(column, record, field, out, warnings).ok()?,
            _ => values::write_attribute(field.kind, record.value(field), &self.conventions, out),
        }
        str::from_utf8(out.as_slice()).ok()
    }

    /// Counts the values of `record` that answer the question of `survey`.
    pub(crate) fn survey(&self, record: &Record, survey: &mut Survey) {
        for (at, field) in record.fields.iter().enumerate() {
            let target = match &self.slots {
                Some(slots) => slots[at].target,
                None => self.columns.target(&json::unquote(record.name(field))),
            };
            if let Target::Column(column) = target {
                survey.count(column, self.columns.list[column].ty, field.kind, record.value(field));
            }
        }
    }

    /// Writes a positional record. Nulls are left out.
    fn write_row(&mut self, record: &Record, number: u64, out: &mut Vec<u8>, warnings: &mut Warnings) -> Result<(), Fault> {
        out.push(b'{');
        let start = out.len();
        self.write_number(number, out);
        for (at, field) in record.fields.iter().enumerate() {
            let (text, target, before) = (record.value(field), self.targets[at], out.len());
            if self.conventions.is_null(field.kind, text) {
                continue;
            }
            out.extend((before > start).then_some(b','));
            if target == Target::Family
                && let Some(members) = self.attributes(record, field, warnings)
            {
                json::write_document(members, out);
                out.truncate(if members.is_empty() { before } else { out.len() });
                continue;
            }
            out.extend_from_slice(self.slots.as_ref().map_or(&[][..], |slots| slots[at].member.as_slice()));
            let value = out.len();
            match target {
                Target::Column(column) => self.write_value(column, record, field, out, warnings)?,
                Target::Family if self.columns.has_raw_key && text.starts_with('{') && json::is_valid(text) => {
                    json::write_document(text, out)
                }
                _ => values::write_attribute(field.kind, text, &self.conventions, out),
            }
            if out[value..] == *b"null" {
                out.truncate(before);
            }
        }
        out.push(b'}');
        Ok(())
    }

    /// Copies a JSON object, and replaces only the values that need it.
    fn rewrite_object(&mut self, record: &Record, number: u64, out: &mut Vec<u8>, warnings: &mut Warnings) -> Result<(), Fault> {
        self.resolve(record, warnings);
        let text = record.text.as_bytes();
        let mut copied = text.len() - text.trim_ascii_start().len() + 1;
        out.extend_from_slice(&text[..copied]);
        if self.write_number(number, out) && !record.fields.is_empty() {
            out.push(b',');
        }
        for (at, field) in record.fields.iter().enumerate().filter(|(_, field)| field.kind != Kind::Null) {
            match self.targets[at] {
                Target::Column(column) => {
                    // The server takes a name with a dot for a path.
                    if record.name(field).contains('.') {
                        out.extend_from_slice(&text[copied..field.name.start]);
                        out.extend(member(&self.columns.list[column].name));
                    } else {
                        out.extend_from_slice(&text[copied..field.value.start]);
                    }
                    self.write_value(column, record, field, out, warnings)?;
                }
                Target::Family => match self.attributes(record, field, warnings) {
                    Some("") => {
                        out.extend_from_slice(&text[copied..field.value.start]);
                        out.extend_from_slice(b"null");
                    }
                    Some(members) => {
                        out.extend_from_slice(&text[copied..field.name.start]);
                        out.extend_from_slice(members.as_bytes());
                    }
                    None => continue,
                },
                Target::Attribute => continue,
            }
            copied = field.value.end;
        }
        out.extend_from_slice(&text[copied..]);
        Ok(())
    }

    /// Finds the target of each member. JSON names must match exactly, because attributes may differ from columns in case.
    fn resolve(&mut self, record: &Record, warnings: &mut Warnings) {
        self.targets.clear();
        for (at, field) in record.fields.iter().enumerate() {
            let quoted = record.name(field);
            if let Some((_, target)) = self.recent.get(at).filter(|(name, _)| name == quoted) {
                self.targets.push(*target);
                continue;
            }
            let name = json::unquote(quoted);
            let target = self.columns.target(&name);
            if target == Target::Attribute
                && let Some(similar) = self.columns.similar(&name)
            {
                warnings.once_per_column("similar", similar, record.position, || {
                    let (name, column) = (shown(&name), &self.columns.list[similar].name);
                    format!("'{name}' does not fill the column '{column}': to map it, add `from: {{{column}: {name}}}` to the table")
                });
            }
            self.targets.push(target);
            if at < MAX_CACHED_MEMBERS && quoted.len() <= MAX_CACHED_NAME_BYTES {
                self.recent.resize(self.recent.len().max(at + 1), (String::new(), Target::Attribute));
                quoted.clone_into(&mut self.recent[at].0);
                self.recent[at].1 = target;
            }
        }
    }

    /// The members of `field` without their braces, if the record is a row of `select *` and `field` holds its undeclared attributes.
    fn attributes<'a>(&mut self, record: &'a Record, field: &Field, warnings: &mut Warnings) -> Option<&'a str> {
        let declared = self.targets.iter().filter(|target| matches!(target, Target::Column(_))).count();
        let is_complete = declared + usize::from(self.columns.number.is_some()) == self.columns.list.len();
        if self.columns.has_raw_key || !is_complete || self.targets.contains(&Target::Attribute) {
            return None;
        }
        let text = record.value(field).trim();
        self.members.clear();
        json::split(text, true, &mut self.members).ok()?;
        if self.members.iter().any(|member| matches!(self.columns.target(&json::unquote(&text[member.name.clone()])), Target::Column(_))) {
            return None;
        }
        if !self.members.is_empty() {
            let family = self.columns.undeclared().unwrap_or_default();
            warnings.once("attributes", record.position, || format!("the members of '{family}' are stored as undeclared attributes"));
        }
        Some(text[1..text.len() - 1].trim())
    }

    fn write_number(&self, number: u64, out: &mut Vec<u8>) -> bool {
        let Some(member) = &self.columns.number else { return false };
        out.extend_from_slice(member);
        _ = write!(out, "{number}");
        true
    }

    fn write_value(&mut self, at: usize, record: &Record, field: &Field, out: &mut Vec<u8>, warnings: &mut Warnings) -> Result<(), Fault> {
        let (column, text, from) = (&self.columns.list[at], record.value(field), out.len());
        let mut context = Context { conventions: &mut self.conventions, warnings, column, index: at, position: record.position };
        let why = match values::write(column.ty, field.kind, text, &mut context, out) {
            // The server accepts or rejects JSON in a form that is unknown here.
            Err(Fault::Mismatch) if field.kind == Kind::Json => {
                out.truncate(from);
                out.extend_from_slice(text.as_bytes());
                return Ok(());
            }
            Err(Fault::Mismatch) => values::mismatch(column.ty, text, self.conventions.style),
            Err(Fault::Invalid(why)) => why,
            other => return other,
        };
        Err(Fault::Invalid(format!("column '{}': {why}", column.name)))
    }
}
