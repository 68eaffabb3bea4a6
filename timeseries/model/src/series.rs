//! The result of a select, and its encoding between servers.

use crate::binary::{Reader, put_bytes, put_signed, put_varint};
use crate::composite::Composite;
use crate::error::{Error, Result};
use crate::key::is_histogram_time;
use crate::rollup::Rollup;
pub use crate::stale::{STALE_NAN, STALE_NAN_BITS, is_stale};

/// The samples of one series, including stale markers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Series {
    /// The metric name.
    pub name: String,
    /// The canonical labels.
    pub labels: String,
    /// Strictly ascending times.
    pub times: Vec<i64>,
    /// One value for each time.
    pub values: Vec<f64>,
    /// The samples that are not floats, by ascending time. Each is also in `times`, with a stale marker as its placeholder in `values`.
    pub composites: Vec<(i64, Composite)>,
    /// From a roll-up table: one for each of `times` that has no composite value.
    pub rollups: Vec<Rollup>,
}

impl Series {
    /// Each of [`Self::rollups`] with the start of its interval.
    pub fn timed_rollups(&self) -> impl Iterator<Item = (i64, &Rollup)> {
        self.times.iter().copied().filter(|time| !is_histogram_time(*time)).zip(&self.rollups)
    }

    /// The size of the name, the labels and the samples.
    pub fn memory_bytes(&self) -> usize {
        let composites: usize = self.composites.iter().map(|(_, composite)| composite.memory_bytes()).sum();
        self.name.len() + self.labels.len() + self.times.len() * size_of::<(i64, f64)>() + composites + size_of_val(self.rollups.as_slice())
    }
}

/// Appends one series to a response. The columns are uncompressed, so both sides only copy them.
pub fn write_series(out: &mut Vec<u8>, name: &str, labels: &str, times: &[i64], values: &[f64]) {
    debug_assert_eq!(times.len(), values.len());
    put_bytes(out, name.as_bytes());
    put_bytes(out, labels.as_bytes());
    put_varint(out, times.len() as u64);
    out.extend(times.iter().flat_map(|time| time.to_le_bytes()));
    out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
}

/// Decodes the output of any number of calls to [`write_series`].
pub fn read_series(bytes: &[u8]) -> Result<Vec<Series>> {
    let mut reader = Reader(bytes);
    let mut series = Vec::new();
    while !reader.is_empty() {
        let (name, labels, count) = (reader.text()?.to_owned(), reader.text()?.to_owned(), reader.count()?);
        let times = reader.words(count)?.iter().map(|word| i64::from_le_bytes(*word)).collect();
        let values = reader.words(count)?.iter().map(|word| f64::from_le_bytes(*word)).collect();
        series.push(Series { name, labels, times, values, ..Series::default() });
    }
    Ok(series)
}

/// Encodes the composite values of a response. They travel apart from the floats.
pub fn write_composites(series: &[Series]) -> Vec<u8> {
    let mut out = Vec::new();
    for (position, series) in series.iter().enumerate() {
        for (time, composite) in &series.composites {
            put_varint(&mut out, position as u64);
            put_signed(&mut out, *time);
            composite.encode(&mut out);
        }
    }
    out
}

/// Adds the output of [`write_composites`] to the series of the same response.
pub fn read_composites(bytes: &[u8], series: &mut [Series]) -> Result<()> {
    let mut reader = Reader(bytes);
    while !reader.is_empty() {
        let series = series.get_mut(reader.varint()? as usize).ok_or_else(|| Error::corrupt("a composite value has no series"))?;
        series.composites.push((reader.signed()?, Composite::decode(&mut reader)?));
    }
    Ok(())
}

/// Encodes the roll-ups of a response. It is empty for samples.
pub fn write_rollups(series: &[Series]) -> Vec<u8> {
    const HEADER_BYTES: usize = 8;
    let with_rollups = series.iter().enumerate().filter(|(_, series)| !series.rollups.is_empty());
    let mut out = Vec::with_capacity(with_rollups.clone().map(|(_, series)| HEADER_BYTES + size_of_val(series.rollups.as_slice())).sum());
    for (position, series) in with_rollups {
        put_varint(&mut out, position as u64);
        put_varint(&mut out, size_of_val(series.rollups.as_slice()) as u64);
        series.rollups.iter().for_each(|rollup| out.extend_from_slice(&rollup.to_bytes()));
    }
    out
}

/// Adds the output of [`write_rollups`] to the series of the same response.
pub fn read_rollups(bytes: &[u8], series: &mut [Series]) -> Result<()> {
    let mut reader = Reader(bytes);
    while !reader.is_empty() {
        let series = series.get_mut(reader.varint()? as usize).ok_or_else(|| Error::corrupt("a roll-up has no series"))?;
        series.rollups = reader.bytes()?.as_chunks().0.iter().map(Rollup::from_bytes).collect();
    }
    Ok(())
}
