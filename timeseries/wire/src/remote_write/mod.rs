//! Prometheus remote write: decodes an uncompressed request.
//!
//! The two versions differ mainly in their labels: `inline_labels` reads those of 1.0, and `symbols` those of 2.0.

mod inline_labels;
mod label_format;
mod symbols;
#[cfg(test)]
mod tests;

use crate::collector::{Collector, Decoded, Pair};
use crate::error::{Error, Result};
use crate::histogram;
use crate::metadata::Metadata;
use crate::protobuf::{Message, Parsed, Value};
use inline_labels::InlineLabels;
use label_format::{LABELS_FIELD, LabelFormat};
use symbols::Symbols;

const SAMPLES_FIELD: u64 = 2;
/// A field of the request in version 1.0, and one of each series in 2.0.
const V1_METADATA_FIELD: u64 = 3;
const V2_METADATA_FIELD: u64 = 5;
const EXEMPLARS: &str = "exemplars are not stored; set send_exemplars to false";

/// The version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Remote write 1.0.
    V1,
    /// Remote write 2.0.
    V2,
}

impl Version {
    /// The version that a `Content-Type` declares. The default types of generic HTTP clients mean 1.0.
    pub fn of_content_type(header: &str) -> Result<Self> {
        const MEDIA_TYPES: [&str; 4] = ["application/x-protobuf", "application/octet-stream", "application/x-www-form-urlencoded", ""];
        let mut parts = header.split(';').map(str::trim);
        let is_known = parts.next().is_some_and(|given| MEDIA_TYPES.iter().any(|known| known.eq_ignore_ascii_case(given)));
        let proto = parts.filter_map(|part| part.split_once('=')).find(|(name, _)| name.eq_ignore_ascii_case("proto"));
        let message = proto.map_or(Self::V1.message(), |(_, value)| value.trim_matches('"'));
        [Self::V1, Self::V2].into_iter().find(|version| is_known && version.message() == message).ok_or_else(|| {
            let (v1, v2) = (Self::V1.message(), Self::V2.message());
            Error::WrongFormat(format!("Content-Type {header:?} is not supported: send application/x-protobuf with proto={v1} or {v2}"))
        })
    }

    fn message(self) -> &'static str {
        match self {
            Self::V1 => "prometheus.WriteRequest",
            Self::V2 => "io.prometheus.write.v2.Request",
        }
    }

    fn histograms_field(self) -> u64 {
        match self {
            Self::V1 => 4,
            Self::V2 => 3,
        }
    }

    /// Each version reserves the field that holds the other's series.
    fn of_series_field(number: u64) -> Option<Self> {
        match number {
            1 => Some(Self::V1),
            5 => Some(Self::V2),
            _ => None,
        }
    }
}

/// Decodes a request. Invalid series and samples are rejected one by one.
pub fn decode(request: &[u8], version: Version) -> Result<Decoded> {
    match version {
        Version::V1 => Decoder::new(version, InlineLabels, request).decode(Message(request)),
        Version::V2 => Decoder::new(version, Symbols::of(request)?, request).decode(Message(request)),
    }
}

struct Decoder<'a, F> {
    version: Version,
    format: F,
    collector: Collector<'a>,
    pairs: Vec<Pair<'a>>,
    /// The metric names with lower indexes have had their turn to give metadata.
    described: u32,
}

impl<'a, F: LabelFormat<'a>> Decoder<'a, F> {
    fn new(version: Version, format: F, request: &[u8]) -> Self {
        Self { version, format, collector: Collector::new(request.len() / F::TYPICAL_SERIES_BYTES), pairs: Vec::new(), described: 0 }
    }

    fn decode(mut self, mut request: Message<'a>) -> Result<Decoded> {
        while let Some((number, value)) = request.field()? {
            match Version::of_series_field(number) {
                Some(version) if version == self.version => self.add_series(Message(value.bytes()?))?,
                Some(other) => {
                    let advice = format!("send application/x-protobuf;proto={}", other.message());
                    return Err(Error::WrongFormat(format!("the body has another protocol version than its Content-Type: {advice}")));
                }
                None if (number, self.version) == (V1_METADATA_FIELD, Version::V1) => {
                    // Unreadable metadata costs no samples.
                    self.collector.metadata.push(value.bytes().map(Message).and_then(Metadata::decode).unwrap_or_default());
                }
                None => {}
            }
        }
        Ok(self.collector.finish())
    }

    fn add_series(&mut self, series: Message<'a>) -> Result<()> {
        let (identity, rest) = match self.format.split(series).filter(|parts| count(parts.rest, LABELS_FIELD.into()).is_ok_and(|n| n == 0))
        {
            Some(parts) => (self.format.identify_cached(&parts, &mut self.pairs, &mut self.collector), parts.rest),
            None => (self.format.identify(series, &mut self.pairs, &mut self.collector), series),
        };
        match identity {
            Ok(identity) => self.add_samples(series, identity, rest)?,
            Err(reason) => self.reject(series, count(rest, SAMPLES_FIELD)? + count(rest, self.version.histograms_field())?, &reason),
        }
        self.collector.check_limits()
    }

    fn add_samples(&mut self, series: Message<'a>, identity: (u32, u32), mut rest: Message<'a>) -> Result<()> {
        while let Some((number, value)) = rest.field()? {
            match (number, self.version) {
                (SAMPLES_FIELD, _) => {
                    let (millis, value) = sample(value)?;
                    if let Err(reason) = self.collector.push(identity, millis.saturating_mul(1000), value) {
                        self.reject(series, 1, &reason);
                    }
                    self.collector.check_limits()?;
                }
                _ if number == self.version.histograms_field() => self.add_histogram(series, identity, Message(value.bytes()?))?,
                (V2_METADATA_FIELD, Version::V2) if identity.0 >= self.described => _ = self.add_metadata(identity.0, value),
                // Version 2.0 forbids success for dropped exemplars. They are not part of 1.0's specification.
                (4, Version::V2) => self.reject(series, 0, &EXEMPLARS),
                _ => {}
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn add_histogram(&mut self, series: Message<'a>, identity: (u32, u32), message: Message<'a>) -> Result<()> {
        let decoded = histogram::decode(message);
        let pushed = decoded.and_then(|(millis, decoded)| self.collector.push_histogram(identity, millis.saturating_mul(1000), decoded));
        if let Err(reason) = pushed {
            self.reject(series, 1, &reason);
        }
        self.collector.check_limits()
    }

    /// Takes the metadata of the first series of a metric. Names are numbered in order of appearance.
    #[inline(never)]
    fn add_metadata(&mut self, name: u32, value: Value<'a>) -> Parsed<()> {
        self.described = name + 1;
        let message = Message(value.bytes()?);
        let (help, unit) = (self.format.symbol(message.integer_of(3)?), self.format.symbol(message.integer_of(4)?));
        let name = self.collector.builder.names().get(name).as_bytes();
        self.collector.metadata.push(Metadata::of_fields(name, message.integer_of(1)?, help, unit).of_family());
        Ok(())
    }

    #[cold]
    fn reject(&mut self, series: Message<'a>, samples: usize, reason: &dyn std::fmt::Display) {
        self.collector.rejected.add(samples, || format!("{reason} (series {})", self.format.describe(series)));
    }
}

/// The occurrences of a field.
#[inline]
fn count(mut message: Message<'_>, field: u64) -> Parsed<usize> {
    let mut found = 0;
    while let Some((number, _)) = message.field()? {
        found += usize::from(number == field);
    }
    Ok(found)
}

/// A sample's time and value. Protobuf omits those that are zero.
#[inline]
fn sample(field: Value<'_>) -> Parsed<(i64, f64)> {
    let (mut message, mut millis, mut value) = (Message(field.bytes()?), 0, 0.0);
    while let Some((number, field)) = message.field()? {
        match number {
            1 => value = field.double()?,
            2 => millis = field.integer()?,
            _ => {}
        }
    }
    Ok((millis, value))
}
