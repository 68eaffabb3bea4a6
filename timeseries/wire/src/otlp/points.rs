//! Samples from data points. Exponential histograms become native histograms, and other histograms become classic ones.

use super::attributes::Labels;
use crate::collector::{Checked, Collector, MAX_BUCKETS, check_buckets, invalid};
use crate::histogram::{bucket_index, check_total};
use crate::protobuf::Message;
use series_model::{Bucket, EXPONENTIAL_SCHEMAS, Histogram, STALE_NAN};

/// The fields that all kinds of histograms and summaries share.
const COUNT: u64 = 4;
const SUM: u64 = 5;
/// The flag of a point that ends its series.
const NO_RECORDED_VALUE: i64 = 1;
/// Prometheus gives this zero threshold to exponential histograms.
const MIN_ZERO_THRESHOLD: f64 = 1e-128;

/// The kind of a metric's data. The numbers are the fields of a `Metric`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Gauge = 5,
    Sum = 7,
    Histogram = 9,
    ExponentialHistogram = 10,
    Summary = 11,
}

impl Shape {
    pub const ALL: [Self; 5] = [Self::Gauge, Self::Sum, Self::Histogram, Self::ExponentialHistogram, Self::Summary];

    pub fn attributes_field(self) -> u64 {
        match self {
            Self::Gauge | Self::Sum | Self::Summary => 7,
            Self::Histogram => 9,
            Self::ExponentialHistogram => 1,
        }
    }

    fn flags_field(self) -> u64 {
        if matches!(self, Self::Histogram | Self::ExponentialHistogram) { 10 } else { 8 }
    }
}

/// The indexes of a series in the batch. `extra` replaces a label of its name.
pub fn identify(collector: &mut Collector<'_>, name: &str, labels: &Labels<'_>, extra: Option<(&str, &str)>) -> Checked<(u32, u32)> {
    let own = labels.iter().map(|(name, value)| (&**name, &**value)).filter(|(name, _)| extra.is_none_or(|extra| extra.0 != *name));
    let mut pairs: Vec<_> = own.chain(extra).map(|(name, value)| (name.as_bytes(), value.as_bytes())).collect();
    collector.expanded_bytes += name.len() + pairs.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    Ok((collector.builder.name(name.as_bytes())?, collector.builder.label_set(&mut pairs)?))
}

/// One data point on its way into a batch.
pub struct Point<'p, 'a> {
    message: Message<'p>,
    name: &'p str,
    labels: &'p Labels<'p>,
    collector: &'p mut Collector<'a>,
    pub time: i64,
    is_stale: bool,
}

impl<'p, 'a> Point<'p, 'a> {
    pub fn new(message: Message<'p>, name: &'p str, labels: &'p Labels<'p>, collector: &'p mut Collector<'a>) -> Checked<Self> {
        // Whole milliseconds, as in Prometheus.
        match (message.fixed64_of(3)? / 1_000_000 * 1000) as i64 {
            0 => Err(invalid("the data point has no time; set time_unix_nano")),
            time => Ok(Self { message, name, labels, collector, time, is_stale: false }),
        }
    }

    /// Adds the samples, and returns their time.
    pub fn add(mut self, shape: Shape) -> Checked<i64> {
        self.is_stale = self.message.integer_of(shape.flags_field())? & NO_RECORDED_VALUE != 0;
        match shape {
            Shape::Histogram => self.add_classic_histogram(),
            Shape::Summary => self.add_summary(),
            _ if self.is_stale => self.push("", None, STALE_NAN),
            Shape::Gauge | Shape::Sum => self.add_number(),
            Shape::ExponentialHistogram => self.add_native_histogram(),
        }?;
        Ok(self.time)
    }

    fn push(&mut self, suffix: &str, extra: Option<(&str, &str)>, value: f64) -> Checked<()> {
        let series = identify(self.collector, &[self.name, suffix].concat(), self.labels, extra)?;
        self.collector.push(series, self.time, if self.is_stale { STALE_NAN } else { value })
    }

    fn add_number(&mut self) -> Checked<()> {
        let value = match (self.message.get(4)?, self.message.get(6)?) {
            (Some(double), _) => double.double()?,
            (None, Some(integer)) => integer.double()?.to_bits().cast_signed() as f64,
            (None, None) => return Err(invalid("the data point has no value; set as_double or as_int")),
        };
        self.push("", None, value)
    }

    fn add_classic_histogram(&mut self) -> Checked<()> {
        let (counts, bounds) = (self.message.doubles_of(6)?, self.message.doubles_of(7)?);
        check_buckets(counts.len())?;
        if (!counts.is_empty() && counts.len() != bounds.len() + 1) || !bounds.is_sorted_by(|a, b| a < b) {
            return Err(invalid("a histogram needs ascending bounds, and one more bucket count than bounds"));
        }
        let (total, mut cumulative) = (self.message.fixed64_of(COUNT)? as f64, 0.0);
        for (bound, count) in bounds.iter().zip(counts) {
            cumulative += count.to_bits() as f64;
            self.push("_bucket", Some(("le", &number_label(*bound))), cumulative)?;
        }
        self.push("_bucket", Some(("le", "+Inf")), total)?;
        if let Some(sum) = self.message.get(SUM)? {
            self.push("_sum", None, sum.double()?)?;
        }
        self.push("_count", None, total)
    }

    fn add_summary(&mut self) -> Checked<()> {
        check_buckets(self.message.all(6).count())?;
        for quantile in self.message.messages(6) {
            let quantile = quantile?;
            self.push("", Some(("quantile", &number_label(quantile.double_of(1)?))), quantile.double_of(2)?)?;
        }
        self.push("_sum", None, self.message.double_of(SUM)?)?;
        self.push("_count", None, self.message.fixed64_of(COUNT)? as f64)
    }

    fn add_native_histogram(&mut self) -> Checked<()> {
        let (message, coarsest) = (self.message, *EXPONENTIAL_SCHEMAS.start());
        let histogram = Histogram {
            count: message.fixed64_of(COUNT)? as f64,
            sum: message.double_of(SUM)?,
            schema: message.sint32_of(6)?,
            zero_count: message.fixed64_of(7)? as f64,
            positive: buckets(Message(message.bytes_of(8)?))?,
            negative: buckets(Message(message.bytes_of(9)?))?,
            zero_threshold: message.double_of(14)?.max(MIN_ZERO_THRESHOLD),
            ..Histogram::default()
        };
        if histogram.schema < coarsest {
            return Err(invalid(format!("the scale {} is below {coarsest}; allow the histogram more buckets", histogram.schema)));
        }
        check_total(&histogram)?;
        let series = identify(self.collector, self.name, self.labels, None)?;
        self.collector.push_histogram(series, self.time, histogram)
    }
}

/// Bucket 0 begins at 1 in OTLP, and ends at 1 in Prometheus.
fn buckets(message: Message<'_>) -> Checked<Vec<Bucket>> {
    let (mut filled, mut index) = (Vec::new(), i64::from(message.sint32_of(1)?));
    for counts in message.all(2) {
        counts?.for_each_integer(|count| {
            index += 1;
            filled.extend((count > 0 && filled.len() <= MAX_BUCKETS).then_some((index, count as f64)));
        })?;
    }
    check_buckets(filled.len())?;
    filled.into_iter().map(|(index, count)| Ok(Bucket { index: bucket_index(index)?, count })).collect()
}

fn number_label(number: f64) -> String {
    match number {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => number.to_string(),
    }
}
