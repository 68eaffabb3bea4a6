//! Roll-up streams: the roll-ups of a chunk, with one column for each aggregate.
//!
//! Most aggregates of counters and constants follow from the first and the last value. Their columns list only the exceptions.

use super::{floats, integers};
use series_model::binary::{Reader, put_varint};
use series_model::{Error, Result, Rollup, counter_step};

/// A column with more than one exception in this many roll-ups is stored whole.
const SPARSE_SHARE: usize = 4;

/// Calls a function with each float column and its prediction, which uses only earlier columns.
macro_rules! each_aggregate {
    ($function:ident($($argument:expr),*) $($suffix:tt)?) => {
        $function($($argument),*, |r| &mut r.first, |_| 0.0)$($suffix)?;
        $function($($argument),*, |r| &mut r.last, |r| r.first)$($suffix)?;
        $function($($argument),*, |r| &mut r.min, |r| if r.last < r.first { r.last } else { r.first })$($suffix)?;
        $function($($argument),*, |r| &mut r.max, |r| if r.last < r.first { r.first } else { r.last })$($suffix)?;
        $function($($argument),*, |r| &mut r.increase, |r| counter_step(r.first, r.last))$($suffix)?;
        $function($($argument),*, |r| &mut r.sum, |r| (r.first + r.last) / 2.0 * r.count as f64)$($suffix)?;
    };
}

/// Appends the stream of a chunk with these times. It is empty if the chunk has no roll-up.
pub(crate) fn encode(rollups: &[Rollup], times: &[i64], out: &mut Vec<u8>) {
    if rollups.iter().all(|rollup| rollup.count == 0) {
        return;
    }
    let mut rollups = rollups.to_vec();
    rollups.resize(times.len(), Rollup::default());
    integers::encode(&mut Vec::from_iter(rollups.iter().map(|rollup| rollup.count.cast_signed())), out);
    integers::encode(&mut Vec::from_iter(rollups.iter().zip(times).map(|(rollup, time)| rollup.first_time.wrapping_sub(*time))), out);
    integers::encode(&mut Vec::from_iter(rollups.iter().zip(times).map(|(rollup, time)| rollup.last_time.wrapping_sub(*time))), out);
    each_aggregate!(encode_column(&mut rollups, out));
}

fn encode_column(rollups: &mut [Rollup], out: &mut Vec<u8>, field: impl Fn(&mut Rollup) -> &mut f64, predict: impl Fn(&Rollup) -> f64) {
    let mut values: Vec<f64> = rollups.iter_mut().map(|rollup| *field(rollup)).collect();
    // The bits of a computed NaN depend on the processor.
    let is_exception = |at: &usize| values[*at].is_nan() || values[*at].to_bits() != predict(&rollups[*at]).to_bits();
    let mut positions: Vec<i64> = (0..rollups.len()).filter(is_exception).map(|at| at as i64).collect();
    if positions.len() * SPARSE_SHARE <= rollups.len() {
        values = positions.iter().map(|at| values[*at as usize]).collect();
    }
    put_varint(out, values.len() as u64);
    if !values.is_empty() {
        floats::encode(&values, out);
        if values.len() < rollups.len() {
            integers::encode(&mut positions, out);
        }
    }
}

/// Appends one roll-up for each of `times`.
pub(crate) fn decode(stream: &[u8], times: &[i64], out: &mut Vec<Rollup>) -> Result<()> {
    let (mut reader, start) = (Reader(stream), out.len());
    let mut column = || integers::decode_vec(&mut reader, times.len());
    let (counts, firsts, lasts) = (column()?, column()?, column()?);
    out.extend(times.iter().zip(counts).zip(firsts).zip(lasts).map(|(((time, count), first), last)| Rollup {
        count: count.cast_unsigned(),
        first_time: time.wrapping_add(first),
        last_time: time.wrapping_add(last),
        ..Rollup::default()
    }));
    each_aggregate!(decode_column(&mut reader, &mut out[start..])?);
    Ok(())
}

fn decode_column(
    reader: &mut Reader,
    rollups: &mut [Rollup],
    field: impl Fn(&mut Rollup) -> &mut f64,
    predict: impl Fn(&Rollup) -> f64,
) -> Result<()> {
    let (stored, mut values) = (reader.at_most(rollups.len())?, Vec::new());
    if stored > 0 {
        floats::decode(reader, stored, &mut values)?;
    }
    if stored == rollups.len() {
        rollups.iter_mut().zip(values).for_each(|(rollup, value)| *field(rollup) = value);
        return Ok(());
    }
    rollups.iter_mut().for_each(|rollup| *field(rollup) = predict(rollup));
    if stored > 0 {
        for (position, value) in integers::decode_vec(reader, stored)?.into_iter().zip(values) {
            *field(rollups.get_mut(position as usize).ok_or_else(|| Error::corrupt("an aggregate has no roll-up"))?) = value;
        }
    }
    Ok(())
}
