//! The result of a select, and its encoding between servers.

use crate::binary::{Reader, put_bytes, put_varint};
use crate::error::Result;

/// The bits of [`STALE_NAN`].
pub const STALE_NAN_BITS: u64 = 0x7ff0_0000_0000_0002;
/// Prometheus's stale marker, which ends a series.
pub const STALE_NAN: f64 = f64::from_bits(STALE_NAN_BITS);

/// Whether a value is the stale marker. Other NaNs are ordinary values.
#[inline]
pub fn is_stale(value: f64) -> bool {
    value.to_bits() == STALE_NAN_BITS
}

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
        series.push(Series { name, labels, times, values });
    }
    Ok(series)
}
