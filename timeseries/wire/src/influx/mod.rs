//! InfluxDB line protocol: each numeric field becomes a sample of the metric `<measurement>_<field>`, and tags become labels.

mod syntax;
#[cfg(test)]
mod tests;

use crate::collector::{Checked, Collector, Decoded, invalid, push_label};
use crate::error::{Error, Result, quoted};
use series_model::BatchBuilder;
use std::borrow::Cow;
use syntax::{Field, split, unescape};

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const DATABASE_LABEL: &[u8] = b"db";
const MAX_FIELDS: usize = 100_000;
const TYPICAL_LINE_BYTES: usize = 200;

/// The unit of timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// Nanoseconds, which are rounded down to microseconds.
    Nanos,
    /// This many microseconds.
    Micros(i64),
    /// The coarsest of s, ms, µs and ns that gives a time before the year 2128.
    Auto,
}

impl Precision {
    /// Parses the parameter `precision` of any InfluxDB version.
    pub fn parse(text: &str) -> Result<Self> {
        Ok(match text {
            "n" | "ns" | "nanosecond" => Self::Nanos,
            "u" | "us" | "µ" | "µs" | "microsecond" => Self::Micros(1),
            "ms" | "millisecond" => Self::Micros(1000),
            "s" | "second" => Self::Micros(1_000_000),
            "m" => Self::Micros(60_000_000),
            "h" => Self::Micros(3_600_000_000),
            "auto" => Self::Auto,
            _ => return Err(Error::Malformed(format!("precision {text:?} is not valid: write ns, us, ms, s, m, h or auto"))),
        })
    }

    fn to_micros(self, timestamp: i64) -> i64 {
        match (self, timestamp.unsigned_abs() / 5_000_000_000) {
            (Self::Micros(unit), _) => timestamp.saturating_mul(unit),
            (Self::Auto, 0) => timestamp * 1_000_000,
            (Self::Auto, 1..1000) => timestamp * 1000,
            (Self::Auto, 1000..1_000_000) => timestamp,
            _ => timestamp.div_euclid(1000),
        }
    }
}

/// The parameters of a write request.
#[derive(Clone, Debug)]
pub struct Options {
    /// The unit of timestamps.
    pub precision: Precision,
    /// The time of lines without a timestamp, in microseconds.
    pub now: i64,
    /// The label `db` of lines that have no such tag.
    pub database: Option<String>,
}

/// Decodes an uncompressed request. Invalid lines and string fields are rejected one by one.
pub fn decode(text: &[u8], options: &Options) -> Result<Decoded> {
    let mut text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    let collector = Collector::new(text.len() / TYPICAL_LINE_BYTES);
    let mut decoder = Decoder { options, collector, line_number: 1, fields: Vec::new(), name: Vec::new() };
    while !text.is_empty() {
        let (line, rest) = text.split_at(syntax::line_length(text));
        decoder.add_line(line.trim_ascii())?;
        decoder.line_number += 1 + memchr::memchr_iter(b'\n', line).count();
        text = rest.get(1..).unwrap_or_default();
    }
    Ok(decoder.collector.finish())
}

struct Decoder<'a> {
    options: &'a Options,
    collector: Collector<'a>,
    line_number: usize,
    /// The fields of the current line.
    fields: Vec<Field<'a>>,
    /// The current metric name. It starts with the line's measurement and an underscore.
    name: Vec<u8>,
}

impl<'a> Decoder<'a> {
    fn add_line(&mut self, line: &'a [u8]) -> Result<()> {
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(());
        }
        match self.parse(line) {
            Ok((label_set, time)) => self.add_fields(label_set, time)?,
            Err(reason) => self.collector.rejected.add(1, || format!("line {}: {reason}", self.line_number)),
        }
        self.collector.check_limits()
    }

    /// Fills `fields` and `name`, and returns the line's label set and time.
    fn parse(&mut self, line: &'a [u8]) -> Checked<(u32, i64)> {
        let (key, rest) = split(line, b' ').ok_or_else(|| invalid(format!("{} has no fields; add one such as load=1.5", quoted(line))))?;
        let (measurement, tags) = split(key, b',').unwrap_or((key, b""));
        if measurement.is_empty() {
            return Err(invalid("the measurement is empty"));
        }
        self.name.clear();
        self.name.extend_from_slice(&unescape(measurement));
        self.name.push(b'_');
        let timestamp = self.parse_fields(rest.trim_ascii_start())?;
        let time = match syntax::parse(timestamp) {
            Some(timestamp) => self.options.precision.to_micros(timestamp),
            None if timestamp.is_empty() => self.options.now,
            None => return Err(invalid(format!("the timestamp {} is not a 64-bit integer", quoted(timestamp)))),
        };
        let database = self.options.database.as_deref();
        self.collector.expanded_bytes += database.map_or(0, str::len);
        Ok((self.collector.label_set(tags, |builder| label_set(tags, database, builder))?, time))
    }

    /// Returns the text after the fields.
    fn parse_fields(&mut self, mut text: &'a [u8]) -> Checked<&'a [u8]> {
        self.fields.clear();
        while self.fields.len() < MAX_FIELDS {
            let (field, rest) = syntax::field(text)?;
            self.fields.push(field);
            match rest.strip_prefix(b",") {
                Some(rest) => text = rest,
                None => return Ok(rest.trim_ascii_start()),
            }
        }
        Err(invalid(format!("the line has more than {MAX_FIELDS} fields; split it")))
    }

    fn add_fields(&mut self, label_set: u32, time: i64) -> Result<()> {
        let Self { collector, name, fields, line_number, .. } = self;
        let prefix = name.len();
        for (key, value) in fields {
            name.truncate(prefix);
            name.extend_from_slice(&unescape(key));
            let added = match value {
                Some(value) => collector.builder.name(name).and_then(|name| collector.push((name, label_set), time, *value)),
                None => Err(invalid("a string cannot be a sample; exclude the field or make it a tag")),
            };
            if let Err(reason) = added {
                collector.rejected.add(1, || format!("line {line_number}, field {}: {reason}", quoted(key)));
            }
            collector.expanded_bytes += prefix;
            collector.check_limits()?;
        }
        Ok(())
    }
}

fn label_set(mut tags: &[u8], database: Option<&str>, builder: &mut BatchBuilder) -> Checked<u32> {
    let mut labels = Vec::with_capacity(16);
    while !tags.is_empty() {
        let (tag, rest) = split(tags, b',').unwrap_or((tags, b""));
        let (name, value) = split(tag, b'=').ok_or_else(|| invalid(format!("the tag {} has no value; write name=value", quoted(tag))))?;
        push_label(&mut labels, (unescape(name), unescape(value)))?;
        tags = rest;
    }
    if let Some(database) = database.filter(|_| labels.iter().all(|(name, _)| **name != *DATABASE_LABEL)) {
        labels.push((Cow::Borrowed(DATABASE_LABEL), Cow::Borrowed(database.as_bytes())));
    }
    builder.label_set(&mut labels.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>())
}
