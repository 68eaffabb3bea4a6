//! Roll-ups of native histograms, and their stored form.

use crate::composite::Composite;
use crate::error::{Error, Result};
use crate::histogram::{EXPONENTIAL_SCHEMAS, Histogram};

/// The keys of a histogram's fields have this many bits. The higher bits number the parts of a roll-up.
const PART_SHIFT: u32 = 40;

/// The aggregates of one or more consecutive native histograms.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramRollup {
    /// The number of samples.
    pub count: u64,
    /// The time of `first`.
    pub first_time: i64,
    /// The time of `last`.
    pub last_time: i64,
    /// The earliest sample.
    pub first: Histogram,
    /// The latest sample.
    pub last: Histogram,
    /// The sum of the samples. `None` if they mix exponential and custom buckets.
    pub sum: Option<Histogram>,
    /// The counter increase from `first` to `last`, across resets. `None` as for `sum`.
    pub increase: Option<Histogram>,
}

impl HistogramRollup {
    /// The roll-up of one sample.
    pub fn new(time: i64, histogram: Histogram) -> Self {
        let mut zero = histogram.clone();
        zero.map_counts(|_| 0.0);
        zero.compact();
        let (first, last) = (histogram.clone(), histogram.clone());
        Self { count: 1, first_time: time, last_time: time, first, last, sum: Some(histogram), increase: Some(zero) }
    }

    /// Adds the samples that directly follow these.
    pub fn append(&mut self, later: &Self) {
        add(&mut self.sum, later.sum.as_ref());
        add(&mut self.increase, Some(&later.first.increase_since(&self.last)));
        add(&mut self.increase, later.increase.as_ref());
        (self.count, self.last_time) = (self.count + later.count, later.last_time);
        self.last.clone_from(&later.last);
    }

    fn parts(&self) -> [Option<&Histogram>; 4] {
        [Some(&self.first), Some(&self.last), self.sum.as_ref(), self.increase.as_ref()]
    }

    /// The stored value in a row with the time `at`. If it has too many fields, `sum` and `increase` get wider buckets, or are left out.
    pub fn into_composite(mut self, at: i64) -> Result<Composite> {
        for schema in EXPONENTIAL_SCHEMAS.rev() {
            self.sum.iter_mut().chain(&mut self.increase).for_each(|total| total.reduce_to_schema(schema));
            if let Ok(composite) = self.encode(at) {
                return Ok(composite);
            }
        }
        Self { sum: None, increase: None, ..self }.encode(at)
    }

    fn encode(&self, at: i64) -> Result<Composite> {
        let header = [self.count as f64, (self.first_time - at) as f64, (self.last_time - at) as f64];
        let parts = (1_u64..).zip(self.parts()).filter_map(|(part, histogram)| Some((part << PART_SHIFT, histogram?)));
        let fields = parts.flat_map(|(part, histogram)| histogram.fields().map(move |(key, number)| (part | key, number)));
        Composite::new((0..).zip(header).chain(fields))
    }

    /// The inverse of [`Self::into_composite`].
    pub fn from_composite(at: i64, composite: &Composite) -> Result<Self> {
        let damaged = || Error::corrupt("a roll-up of histograms has missing or unknown fields");
        let mut parts: [Vec<(u64, f64)>; 5] = Default::default();
        for (key, number) in composite.fields() {
            parts.get_mut((key >> PART_SHIFT) as usize).ok_or_else(damaged)?.push((key % (1 << PART_SHIFT), number));
        }
        let [header, histograms @ ..] = parts;
        let [(_, count), (_, from), (_, to)] = header[..] else { return Err(damaged()) };
        let [first, last, sum, increase] =
            histograms.map(|fields| (!fields.is_empty()).then(|| Histogram::from_fields(fields)).transpose());
        let (first, last) = first?.zip(last?).ok_or_else(damaged)?;
        let (first_time, last_time) = (at.wrapping_add(from as i64), at.wrapping_add(to as i64));
        Ok(Self { count: count as u64, first_time, last_time, first, last, sum: sum?, increase: increase? })
    }
}

fn add(total: &mut Option<Histogram>, more: Option<&Histogram>) {
    *total = total.take().zip(more).and_then(|(mut total, more)| total.add(more).is_ok().then_some(total));
}
