//! Range functions over raw native histograms.

use super::function::RangeFunction;
use super::samples::{Change, Position};
use crate::budget::Budget;
use crate::context::{Note, Notes};
use crate::error::Result;
use crate::histograms::arithmetic::{HistogramSum, add, divide, gauge, multiply, subtract};
use crate::time::seconds;
use series_model::{Composite, Histogram};
use std::sync::Arc;

/// Stored histograms are decoded for each use, because a decoded series takes several times the memory.
enum Form {
    Stored(Composite),
    Computed(Arc<Histogram>),
}

pub(crate) struct HistogramSample {
    pub(super) time: i64,
    form: Form,
    /// Whether a reset, or any change for `changes`, lies between the previous histogram and this one. [`mark`] sets both flags.
    pub(super) is_break: bool,
    is_gauge: bool,
}

impl HistogramSample {
    pub fn stored((time, composite): (i64, Composite)) -> Self {
        Self { time, form: Form::Stored(composite), is_break: false, is_gauge: false }
    }

    pub(super) fn computed(time: i64, histogram: Arc<Histogram>) -> Self {
        Self { time, form: Form::Computed(histogram), is_break: false, is_gauge: false }
    }

    pub(super) fn decode(&self) -> Result<Histogram> {
        Ok(match &self.form {
            Form::Stored(composite) => Histogram::from_composite(composite)?,
            Form::Computed(histogram) => (**histogram).clone(),
        })
    }
}

/// Compares neighbours once for all windows, if `function` depends on that.
pub(super) fn mark(samples: &mut [HistogramSample], function: RangeFunction, budget: &Budget) -> Result<()> {
    use RangeFunction::{Changes, Increase, Irate, Rate, Resets};
    let is_break: fn(&Histogram, &Histogram) -> bool = match function {
        Changes => |now, before| !now.has_values_of(before),
        Rate | Increase | Irate | Resets => Histogram::is_reset_after,
        _ => return Ok(()),
    };
    let mut previous = None;
    for sample in samples {
        budget.check()?;
        let histogram = sample.decode()?;
        sample.is_break = previous.as_ref().is_some_and(|previous| is_break(&histogram, previous));
        sample.is_gauge = histogram.is_gauge();
        previous = Some(histogram);
    }
    Ok(())
}

/// The functions whose result is a histogram.
pub(super) fn evaluate(function: RangeFunction, samples: &[HistogramSample], at: Position, notes: &mut Notes) -> Result<Option<Histogram>> {
    use RangeFunction::*;
    Ok(match (function, samples) {
        (Latest | Last, [.., sample]) | (First, [sample, ..]) => Some(sample.decode()?),
        (Sum | Avg, [first, others @ ..]) => {
            let mut sum = Some(HistogramSum::new(first.decode()?));
            for sample in others {
                let term = sample.decode()?;
                sum = sum.and_then(|sum| sum.plus(&term, notes));
            }
            sum.and_then(|sum| sum.divided_by(if function == Avg { samples.len() as f64 } else { 1.0 }))
        }
        (Idelta, [.., previous, last]) => difference(&previous.decode()?, last.decode()?, notes),
        (Irate, [.., previous, last]) => {
            increase(&samples[samples.len() - 2..], notes)?.map(|amount| divide(amount, seconds(last.time - previous.time)))
        }
        (Rate | Increase | Delta, [first, .., last]) => {
            let initial = first.decode()?;
            let amount = if function == Delta { difference(&initial, last.decode()?, notes) } else { increase(samples, notes)? };
            let (times, count) = ((first.time, last.time), samples.len() as f64);
            amount.map(|amount| {
                let factor = Change { amount: amount.count, first: initial.count, times, count }.factor(function, at);
                multiply(amount, factor)
            })
        }
        _ => None,
    })
}

/// The change of a gauge.
pub(super) fn difference(first: &Histogram, last: Histogram, notes: &mut Notes) -> Option<Histogram> {
    notes.extend((!first.is_gauge() || !last.is_gauge()).then_some(Note::NotGauge));
    subtract(last, first, notes)
}

/// The increase of a counter over at least two samples.
fn increase(samples: &[HistogramSample], notes: &mut Notes) -> Result<Option<Histogram>> {
    notes.extend(samples.iter().any(|sample| sample.is_gauge).then_some(Note::NotCounter));
    let last = samples[samples.len() - 1].decode()?;
    // A first sample directly before a reset contributes nothing, so its buckets need not be compatible.
    let mut total = if samples[1].is_break { Some(gauge(last)) } else { subtract(last, &samples[0].decode()?, notes) };
    for pair in samples[1..].windows(2).filter(|pair| pair[1].is_break) {
        let before_reset = pair[0].decode()?;
        total = total.and_then(|total| add(total, &before_reset, notes));
    }
    Ok(total)
}
