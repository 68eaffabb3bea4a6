//! The client side of remote read and remote write 1.0. Both have the same series message, so an import copies it without decoding.

use crate::error::{Error, Result};
use crate::metadata::Metadata;
use crate::protobuf::{Message, put_bytes_field, put_double_field, put_integer_field, put_message_field};
use series_model::{MatchOp, Matcher, NAME_LABEL};
use std::ops::RangeInclusive;

/// The fields of a `TimeSeries`.
const LABELS: u8 = 1;
const SAMPLES: u8 = 2;
const HISTOGRAMS: u8 = 4;

/// The compressed body of a remote read that asks for plain samples.
pub fn read_request(matchers: &[Matcher], millis: RangeInclusive<i64>) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    put_message_field(&mut out, 1, |out| {
        put_integer_field(out, 1, *millis.start());
        put_integer_field(out, 2, *millis.end());
        matchers.iter().for_each(|matcher| put_message_field(out, 3, |out| put_matcher(out, matcher)));
    });
    compress(&out)
}

fn put_matcher(out: &mut Vec<u8>, matcher: &Matcher) {
    let operator = match matcher.op() {
        MatchOp::Equal => 0,
        MatchOp::NotEqual => 1,
        MatchOp::Regex => 2,
        MatchOp::NotRegex => 3,
    };
    put_integer_field(out, 1, operator);
    put_bytes_field(out, 2, matcher.name().as_bytes());
    put_bytes_field(out, 3, matcher.value().as_bytes());
}

/// The series messages in the uncompressed response to a [`read_request`].
pub fn read_response(response: &[u8]) -> Result<Vec<&[u8]>> {
    Message(Message(response).bytes_of(1)?).messages(1).map(|series| Ok(series?.0)).collect()
}

/// Builds remote write requests.
#[derive(Debug, Default)]
pub struct WriteRequest {
    body: Vec<u8>,
    samples: u64,
    /// The label fields that every series gets.
    extra_labels: Vec<u8>,
    /// The fields of the series that [`Self::add_sample`] continues.
    open_labels: Vec<u8>,
    open_samples: Vec<u8>,
}

impl WriteRequest {
    /// An empty request, which adds `labels` to all series.
    pub fn new(labels: &[(String, String)]) -> Self {
        let mut request = Self::default();
        labels.iter().for_each(|(name, value)| put_label(&mut request.extra_labels, name, value));
        request
    }

    /// The uncompressed size so far.
    pub fn bytes(&self) -> usize {
        self.body.len() + self.open_samples.len()
    }

    /// Adds a series of [`read_response`].
    pub fn add_series(&mut self, series: &[u8]) {
        self.close_series();
        self.samples += [SAMPLES, HISTOGRAMS].map(|field| Message(series).all(field.into()).count() as u64).iter().sum::<u64>();
        put_bytes_field(&mut self.body, 1, &[series, &self.extra_labels].concat());
    }

    /// Adds a float sample. Consecutive samples of a series share its labels.
    pub fn add_sample(&mut self, name: &str, labels: &[(String, String)], millis: i64, value: f64) {
        let mut fields = Vec::with_capacity(self.open_labels.len());
        put_label(&mut fields, NAME_LABEL, name);
        labels.iter().for_each(|(name, value)| put_label(&mut fields, name, value));
        if fields != self.open_labels {
            self.close_series();
            self.open_labels = fields;
        }
        put_message_field(&mut self.open_samples, SAMPLES, |out| {
            put_double_field(out, 1, value);
            put_integer_field(out, 2, millis);
        });
        self.samples += 1;
    }

    /// Adds the description of a metric.
    pub fn add_metadata(&mut self, metadata: &Metadata<'_>) {
        put_message_field(&mut self.body, 3, |out| metadata.encode(out));
    }

    /// Empties the request, and returns its compressed body and its number of samples.
    pub fn take(&mut self) -> Result<(Vec<u8>, u64)> {
        self.close_series();
        Ok((compress(&std::mem::take(&mut self.body))?, std::mem::take(&mut self.samples)))
    }

    fn close_series(&mut self) {
        if !self.open_samples.is_empty() {
            put_bytes_field(&mut self.body, 1, &[&self.open_labels[..], &self.extra_labels, &self.open_samples].concat());
            self.open_samples.clear();
        }
    }
}

fn put_label(out: &mut Vec<u8>, name: &str, value: &str) {
    put_message_field(out, LABELS, |out| {
        put_bytes_field(out, 1, name.as_bytes());
        put_bytes_field(out, 2, value.as_bytes());
    });
}

fn compress(message: &[u8]) -> Result<Vec<u8>> {
    snap::raw::Encoder::new().compress_vec(message).map_err(|e| Error::TooLarge(e.to_string()))
}
