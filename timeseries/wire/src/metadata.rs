//! Metric metadata: the type, help text and unit that senders state for a metric.

use crate::protobuf::{Message, Parsed, put_bytes_field, put_integer_field};
use series_model::{MAX_SERIES_BYTES, Strings};

/// The metric types, by their numbers in both versions of remote write.
const KINDS: [&str; 8] = ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];
/// Further entries of a request are ignored.
const MAX_ENTRIES: usize = 10_000;
/// Longer texts are cut.
const MAX_HELP_BYTES: usize = 512;
const MAX_UNIT_BYTES: usize = 64;

/// The description of a metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Metadata<'a> {
    /// The name of the metric family. Its series may have a suffix, such as `_bucket`.
    pub name: &'a str,
    /// The type, such as `counter`.
    pub kind: &'a str,
    /// The help text.
    pub help: &'a str,
    /// The unit, such as `seconds`.
    pub unit: &'a str,
}

impl<'a> Metadata<'a> {
    /// Text that is not UTF-8 counts as missing.
    pub(crate) fn of_fields(name: &'a [u8], kind: i64, help: &'a [u8], unit: &'a [u8]) -> Self {
        let [name, help, unit] = [name, help, unit].map(|text| str::from_utf8(text).unwrap_or_default());
        Self { name, kind: KINDS.get(kind as usize).unwrap_or(&KINDS[0]), help, unit }
    }

    /// Reads a `MetricMetadata` of remote write 1.0.
    pub(crate) fn decode(message: Message<'a>) -> Parsed<Self> {
        Ok(Self::of_fields(message.bytes_of(2)?, message.integer_of(1)?, message.bytes_of(4)?, message.bytes_of(5)?))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_integer_field(out, 1, KINDS.iter().position(|kind| *kind == self.kind).unwrap_or(0) as i64);
        for (number, text) in [(2, self.name), (4, self.help), (5, self.unit)] {
            put_bytes_field(out, number, text.as_bytes());
        }
    }

    /// Turns the name of a series of a classic histogram or a summary into that of its family.
    pub(crate) fn of_family(self) -> Self {
        let has_parts = matches!(self.kind, "histogram" | "gaugehistogram" | "summary");
        let family = ["_bucket", "_sum", "_count", "_gsum", "_gcount"].iter().find_map(|suffix| self.name.strip_suffix(suffix));
        Self { name: family.filter(|_| has_parts).unwrap_or(self.name), ..self }
    }
}

/// The metadata of one request. Remote write 2.0 repeats it in every request, so the list allocates nothing for an entry.
#[derive(Debug, Default)]
pub struct MetadataList(Strings);

impl MetadataList {
    const TEXTS_PER_ENTRY: usize = 4;

    /// Adds an entry, unless it says nothing.
    pub(crate) fn push(&mut self, Metadata { name, kind, help, unit }: Metadata<'_>) {
        let is_blank = kind == KINDS[0] && help.is_empty() && unit.is_empty();
        if !is_blank && (1..=MAX_SERIES_BYTES).contains(&name.len()) && self.0.len() < MAX_ENTRIES * Self::TEXTS_PER_ENTRY {
            for text in [name, kind, &help[..help.floor_char_boundary(MAX_HELP_BYTES)], &unit[..unit.floor_char_boundary(MAX_UNIT_BYTES)]] {
                self.0.push(text);
            }
        }
    }

    /// Whether the request has no metadata.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entries. A name may repeat.
    pub fn iter(&self) -> impl Iterator<Item = Metadata<'_>> {
        let mut texts = self.0.iter();
        std::iter::from_fn(move || Some(Metadata { name: texts.next()?, kind: texts.next()?, help: texts.next()?, unit: texts.next()? }))
    }
}
