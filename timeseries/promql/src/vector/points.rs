//! The values of one series, with run-length encoded steps.

use crate::budget::Budget;
use crate::error::Result;
use series_model::Histogram;
use std::ops::Range;
use std::slice;
use std::sync::Arc;

/// The float result that means "no value". It is the stale marker, a signalling NaN that arithmetic never produces.
pub(crate) const ABSENT: f64 = series_model::STALE_NAN;

#[inline]
pub(crate) fn is_present(value: f64) -> bool {
    !series_model::is_stale(value)
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Float(f64),
    Histogram(Arc<Histogram>),
}

impl Value {
    #[inline]
    pub fn float(&self) -> Option<f64> {
        if let Self::Float(value) = self { Some(*value) } else { None }
    }

    pub fn histogram(&self) -> Option<&Histogram> {
        if let Self::Histogram(histogram) = self { Some(&**histogram) } else { None }
    }
}

impl From<Histogram> for Value {
    fn from(mut histogram: Histogram) -> Self {
        histogram.compact();
        Self::Histogram(Arc::new(histogram))
    }
}

/// Values in ascending step order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Points {
    runs: Vec<Range<u32>>,
    /// One for each step of `runs`. [`ABSENT`] stands for the next of `histograms`.
    values: Vec<f64>,
    histograms: Option<Box<Histograms>>,
}

#[derive(Clone, Debug, Default)]
struct Histograms {
    list: Vec<Arc<Histogram>>,
    bytes: usize,
}

impl Points {
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub fn has_histograms(&self) -> bool {
        self.histograms.is_some()
    }

    /// The memory that it owns once it is shrunk.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.runs[..]) + size_of_val(&self.values[..]) + self.histograms.as_ref().map_or(0, |histograms| histograms.bytes)
    }

    pub fn shrink(&mut self) {
        self.runs.shrink_to_fit();
        self.values.shrink_to_fit();
    }

    pub fn clear(&mut self) {
        self.runs.clear();
        self.values.clear();
        self.histograms = None;
    }

    /// Appends a float, unless it is [`ABSENT`].
    #[inline]
    pub fn push_float(&mut self, step: usize, value: f64) {
        if is_present(value) {
            self.push_slot(step as u32, value);
        }
    }

    /// Appends a value. The caller accounts for the finished series, but its histograms must fit the budget while it grows.
    #[inline]
    pub fn push(&mut self, step: usize, value: Value, budget: &mut Budget) -> Result<()> {
        self.append(step, value);
        self.histograms.as_ref().map_or(Ok(()), |histograms| budget.make_room(histograms.bytes))
    }

    /// Appends a value that is already accounted for.
    #[inline]
    pub fn append(&mut self, step: usize, value: Value) {
        match value {
            Value::Float(value) => self.push_float(step, value),
            Value::Histogram(histogram) => {
                self.push_slot(step as u32, ABSENT);
                let histograms = self.histograms.get_or_insert_default();
                histograms.bytes += histogram.bytes();
                histograms.list.push(histogram);
            }
        }
    }

    #[inline]
    fn push_slot(&mut self, step: u32, value: f64) {
        debug_assert!(self.runs.last().is_none_or(|run| run.end <= step));
        match self.runs.last_mut() {
            Some(run) if run.end == step => run.end += 1,
            _ => self.runs.push(step..step + 1),
        }
        self.values.push(value);
    }

    pub fn iter(&self) -> Cursor<'_> {
        let histograms = self.histograms.as_ref().map(|histograms| histograms.list.iter()).unwrap_or_default();
        let mut runs = self.runs.iter();
        Cursor { run: runs.next().cloned().unwrap_or_default(), runs, values: self.values.iter(), histograms }
    }

    /// The first step of each run of consecutive steps, and its floats. A histogram is [`ABSENT`].
    pub fn runs(&self) -> impl Iterator<Item = (usize, &[f64])> {
        let mut end = 0;
        self.runs.iter().map(move |run| {
            end += run.len();
            (run.start as usize, &self.values[end - run.len()..end])
        })
    }

    pub fn steps(&self) -> impl Iterator<Item = usize> {
        self.runs.iter().flat_map(|run| run.start as usize..run.end as usize)
    }

    pub fn floats(&self) -> impl Iterator<Item = (usize, f64)> {
        self.runs().flat_map(|(first, values)| (first..).zip(values.iter().copied())).filter(|(_, value)| is_present(*value))
    }

    /// The first value, or NaN if it is not a float.
    pub fn first_float(&self) -> f64 {
        self.values.first().copied().unwrap_or(f64::NAN)
    }

    /// The values of a scalar, which has a float at every step.
    pub fn into_scalar(self) -> Vec<f64> {
        self.values
    }
}

impl FromIterator<(usize, f64)> for Points {
    fn from_iter<I: IntoIterator<Item = (usize, f64)>>(floats: I) -> Self {
        let mut points = Self::default();
        floats.into_iter().for_each(|(step, value)| points.push_float(step, value));
        points
    }
}

/// An iterator over steps and their values.
#[derive(Clone)]
pub(crate) struct Cursor<'a> {
    /// Empty only at the end.
    run: Range<u32>,
    runs: slice::Iter<'a, Range<u32>>,
    values: slice::Iter<'a, f64>,
    histograms: slice::Iter<'a, Arc<Histogram>>,
}

impl Cursor<'_> {
    #[inline]
    pub fn next_step(&self) -> Option<usize> {
        (self.run.start < self.run.end).then_some(self.run.start as usize)
    }
}

impl Iterator for Cursor<'_> {
    type Item = (usize, Value);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (step, value) = (self.run.next()?, *self.values.next()?);
        if self.run.start == self.run.end {
            self.run = self.runs.next().cloned().unwrap_or_default();
        }
        Some((step as usize, if is_present(value) { Value::Float(value) } else { Value::Histogram(self.histograms.next()?.clone()) }))
    }
}
