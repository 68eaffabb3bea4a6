//! Encodes the results of a remote read.
//!
//! Clients merge results on the assumption that series are sorted by their label pairs, which is not the order of row keys. So series are
//! encoded as they arrive, and sorted at the end.

use super::request::ResponseType;
use super::{histogram_chunk, xor};
use crate::error::{Error, Result};
use crate::histogram;
use crate::protobuf::{put_bytes_field, put_double_field, put_integer_field, put_message_field};
use series_model::binary::put_varint;
use series_model::{Composite, Histogram, NAME_LABEL, Series, labels};
use std::borrow::Cow;

const SAMPLES_PER_CHUNK: usize = 120;
/// Prometheus does not join the frames of one series, so frames are large. This many samples stay well below its limit of 50 MB.
const SAMPLES_PER_PART: usize = 1_200_000;
/// A frame takes no further part once it has this size.
const FULL_FRAME_BYTES: usize = 1 << 20;
/// A part of a series with histograms ends at this size.
const FULL_PART_BYTES: usize = 24 << 20;
const XOR_ENCODING: i64 = 1;
const FLOAT_HISTOGRAM_ENCODING: i64 = 3;

/// Consecutive samples of one series, as encoded fields of its message.
struct Part {
    query: usize,
    sort_key: Vec<u8>,
    labels: Vec<u8>,
    samples: Vec<u8>,
}

/// The results of all queries of a request.
pub struct Results {
    response_type: ResponseType,
    queries: usize,
    parts: Vec<Part>,
    bytes: usize,
}

impl Results {
    /// Empty results for this many queries.
    pub fn new(response_type: ResponseType, queries: usize) -> Self {
        Self { response_type, queries, parts: Vec::new(), bytes: 0 }
    }

    /// The bytes of memory in use.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a series to the result of a query. The same series may be added again with later samples.
    pub fn add(&mut self, query: usize, series: &Series) -> series_model::Result<()> {
        if !series.composites.is_empty() {
            return self.add_with_histograms(query, series);
        }
        for samples in in_millis(&series.times, series.values.iter().copied()).chunks(SAMPLES_PER_PART) {
            self.add_part(query, series, encode_samples(samples, self.response_type));
        }
        Ok(())
    }

    fn add_with_histograms(&mut self, query: usize, series: &Series) -> series_model::Result<()> {
        let mut composites = series.composites.iter().peekable();
        let composites = series.times.iter().map(|time| composites.next_if(|next| next.0 == *time).map(|next| &next.1));
        let samples: Vec<(i64, (f64, Option<&Composite>))> = in_millis(&series.times, series.values.iter().copied().zip(composites));
        let mut part = Vec::new();
        for run in samples.chunk_by(|(_, a), (_, b)| a.1.is_some() == b.1.is_some()).flat_map(|run| run.chunks(SAMPLES_PER_CHUNK)) {
            if part.len() >= FULL_PART_BYTES {
                self.add_part(query, series, std::mem::take(&mut part));
            }
            let (mut floats, mut histograms) = (Vec::new(), Vec::new());
            for (time, (value, composite)) in run {
                match composite {
                    None => floats.push((*time, *value)),
                    Some(composite) => histograms.push((*time, Histogram::from_composite(composite)?)),
                }
            }
            part.extend(encode_samples(&floats, self.response_type));
            put_histograms(&mut part, &histograms, self.response_type);
        }
        self.add_part(query, series, part);
        Ok(())
    }

    fn add_part(&mut self, query: usize, series: &Series, mut samples: Vec<u8>) {
        let (sort_key, labels) = encode_labels(series);
        samples.shrink_to_fit();
        self.bytes += size_of::<Part>() + sort_key.capacity() + labels.capacity() + samples.capacity();
        self.parts.push(Part { query, sort_key, labels, samples });
    }

    /// Returns the body of the response.
    pub fn finish(mut self) -> Result<Vec<u8>> {
        self.parts.sort_by(|a, b| (a.query, &a.sort_key).cmp(&(b.query, &b.sort_key)));
        let (mut parts, mut out) = (self.parts.into_iter().peekable(), Vec::with_capacity(self.bytes));
        for query in 0..self.queries {
            let joined = std::iter::from_fn(|| {
                let mut series = parts.next_if(|part| part.query == query)?;
                while (self.response_type == ResponseType::Samples || series.samples.len() < FULL_FRAME_BYTES)
                    && let Some(next) = parts.next_if(|part| part.query == query && part.sort_key == series.sort_key)
                {
                    series.samples.extend(next.samples);
                }
                Some(series)
            });
            match self.response_type {
                ResponseType::Samples => put_message_field(&mut out, 1, |out| joined.for_each(|series| series.put(out))),
                ResponseType::Chunks => joined.for_each(|series| series.put_frame(&mut out)),
            }
        }
        match self.response_type {
            ResponseType::Samples => snap::raw::Encoder::new().compress_vec(&out).map_err(|e| Error::TooLarge(e.to_string())),
            ResponseType::Chunks => Ok(out),
        }
    }
}

impl Part {
    fn put(&self, out: &mut Vec<u8>) {
        put_message_field(out, 1, |out| {
            out.extend_from_slice(&self.labels);
            out.extend_from_slice(&self.samples);
        });
    }

    /// Appends a `ChunkedReadResponse` after its length and checksum.
    fn put_frame(&self, out: &mut Vec<u8>) {
        let mut message = Vec::new();
        self.put(&mut message);
        put_integer_field(&mut message, 2, self.query as i64);
        put_varint(out, message.len() as u64);
        out.extend(crc32c::crc32c(&message).to_be_bytes());
        out.extend(message);
    }
}

/// The last sample of each millisecond.
fn in_millis<T>(times: &[i64], values: impl Iterator<Item = T>) -> Vec<(i64, T)> {
    let mut samples: Vec<(i64, T)> = Vec::with_capacity(times.len());
    for (micros, value) in times.iter().zip(values) {
        let millis = micros.div_euclid(1000);
        samples.pop_if(|last| last.0 == millis);
        samples.push((millis, value));
    }
    samples
}

/// Returns a key that sorts as Prometheus sorts series, and the label fields.
fn encode_labels(series: &Series) -> (Vec<u8>, Vec<u8>) {
    let mut pairs: Vec<_> = labels::iter(&series.labels).collect();
    pairs.insert(pairs.partition_point(|pair| *pair.0 < *NAME_LABEL), (Cow::Borrowed(NAME_LABEL), Cow::Borrowed(&series.name)));
    let (mut sort_key, mut fields) = (Vec::new(), Vec::new());
    for (name, value) in &pairs {
        for text in [name, value] {
            // UTF-8 has no byte 255, so adding 1 frees 0 as the terminator.
            sort_key.extend(text.bytes().map(|byte| byte + 1).chain([0]));
        }
        put_message_field(&mut fields, 1, |out| {
            put_bytes_field(out, 1, name.as_bytes());
            put_bytes_field(out, 2, value.as_bytes());
        });
    }
    (sort_key, fields)
}

fn encode_samples(samples: &[(i64, f64)], response_type: ResponseType) -> Vec<u8> {
    let mut out = Vec::new();
    match response_type {
        ResponseType::Samples => samples.iter().for_each(|(time, value)| {
            put_message_field(&mut out, 2, |out| {
                put_double_field(out, 1, *value);
                put_integer_field(out, 2, *time);
            });
        }),
        ResponseType::Chunks => {
            samples.chunks(SAMPLES_PER_CHUNK).for_each(|chunk| put_chunk(&mut out, chunk, XOR_ENCODING, xor::put_chunk))
        }
    }
    out
}

fn put_histograms(out: &mut Vec<u8>, samples: &[(i64, Histogram)], response_type: ResponseType) {
    match response_type {
        ResponseType::Samples => {
            samples.iter().for_each(|(time, value)| put_message_field(out, 4, |out| histogram::encode(*time, value, out)));
        }
        ResponseType::Chunks => {
            let chunks = samples.chunk_by(|a, b| histogram_chunk::continues(&a.1, &b.1));
            chunks.for_each(|chunk| put_chunk(out, chunk, FLOAT_HISTOGRAM_ENCODING, histogram_chunk::put_chunk));
        }
    }
}

fn put_chunk<T>(out: &mut Vec<u8>, samples: &[(i64, T)], encoding: i64, encode: impl Fn(&mut Vec<u8>, &[(i64, T)])) {
    put_message_field(out, 2, |out| {
        put_integer_field(out, 1, samples[0].0);
        put_integer_field(out, 2, samples[samples.len() - 1].0);
        put_integer_field(out, 3, encoding);
        put_message_field(out, 4, |out| encode(out, samples));
    });
}
