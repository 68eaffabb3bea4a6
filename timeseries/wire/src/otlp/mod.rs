//! OTLP metrics: decodes an `ExportMetricsServiceRequest` into the series that Prometheus would make of it.
//!
//! - `names` translates the names of metrics and labels, and `attributes` turns attributes into labels.
//! - `points` turns data points into samples, and `collisions` keeps resources from overwriting each other.
//! - `json` converts the JSON encoding to protobuf.

mod attributes;
mod collisions;
mod json;
mod names;
mod points;

use crate::collector::{Checked, Collector, Decoded, Rejections, invalid};
use crate::error::{Error, Result, quoted};
use crate::metadata::Metadata;
use crate::protobuf::{Message, Parsed, put_bytes_field, put_integer_field, put_message_field};
use attributes::Resource;
use collisions::Collisions;
use points::{Point, Shape};

const CUMULATIVE: i64 = 2;
const NOT_CUMULATIVE: &str = "only cumulative temporality is stored; set OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=cumulative, \
                              or use the Collector's deltatocumulative processor";
const TARGET_INFO: Metadata<'_> = Metadata { name: "target_info", kind: "gauge", help: "Target metadata", unit: "" };
/// Half of PromQL's lookback, so that a join with `target_info` finds a sample for every point.
const TARGET_INFO_INTERVAL: i64 = 150_000_000;

/// The encoding of a request, and of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Binary protobuf.
    Protobuf,
    /// Protobuf's JSON mapping.
    Json,
}

impl Encoding {
    /// The encoding that a `Content-Type` declares.
    pub fn of_content_type(header: &str) -> Result<Self> {
        let given = header.split(';').next().unwrap_or_default().trim();
        [Self::Protobuf, Self::Json].into_iter().find(|encoding| encoding.content_type().eq_ignore_ascii_case(given)).ok_or_else(|| {
            Error::WrongFormat(format!("Content-Type {header:?} is not supported: send application/x-protobuf or application/json"))
        })
    }

    /// Its `Content-Type`.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Protobuf => "application/x-protobuf",
            Self::Json => "application/json",
        }
    }

    /// An `ExportMetricsServiceResponse`, which reports a partial success if anything was rejected, or there is a warning.
    pub fn response(self, rejected: &Rejections) -> Vec<u8> {
        let remarks = (!rejected.is_empty()).then(|| rejected.to_string()).into_iter().chain(rejected.warning.clone());
        let (mut out, count, message) = (Vec::new(), rejected.samples(), Vec::from_iter(remarks).join(" | "));
        match (self, message.is_empty()) {
            (Self::Protobuf, true) => {}
            (Self::Protobuf, false) => put_message_field(&mut out, 1, |out| {
                put_integer_field(out, 1, count as i64);
                put_bytes_field(out, 2, message.as_bytes());
            }),
            (Self::Json, true) => out.extend(b"{}"),
            (Self::Json, false) => {
                let response = serde_json::json!({"partialSuccess": {"rejectedDataPoints": count.to_string(), "errorMessage": message}});
                out.extend(response.to_string().bytes());
            }
        }
        out
    }
}

/// A table's settings for the translation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// The resource attributes that become labels of every series.
    pub promoted: &'a [String],
    /// Whether names stay as they are sent, without underscores and suffixes.
    pub keep_names: bool,
}

/// Decodes an uncompressed request. Invalid data points are rejected one by one.
pub fn decode(request: &[u8], encoding: Encoding, options: Options<'_>) -> Result<Decoded> {
    if encoding == Encoding::Json {
        return decode(&json::to_protobuf(request)?, Encoding::Protobuf, options);
    }
    let collisions = Message(request).messages(1).nth(1).map(|_| Collisions::default());
    let mut decoder = Decoder { collector: Collector::new(0), options, collisions, times: Vec::new() };
    Message(request).messages(1).try_for_each(|resource_metrics| decoder.add_resource(resource_metrics?))?;
    Ok(decoder.collector.finish())
}

/// A `Metric` message that has data.
struct Metric<'a> {
    name: &'a str,
    help: &'a str,
    unit: &'a str,
    /// The type in Prometheus.
    kind: &'static str,
    shape: Shape,
    is_cumulative: bool,
    data: Message<'a>,
}

impl<'a> Metric<'a> {
    fn parse(message: Message<'a>) -> Parsed<Option<Self>> {
        for shape in Shape::ALL {
            let Some(data) = message.messages(shape as u64).last().transpose()? else { continue };
            let kind = match shape {
                Shape::Sum if data.integer_of(3)? != 0 => "counter",
                Shape::Gauge | Shape::Sum => "gauge",
                Shape::Histogram | Shape::ExponentialHistogram => "histogram",
                Shape::Summary => "summary",
            };
            let is_cumulative = matches!(shape, Shape::Gauge | Shape::Summary) || data.integer_of(2)? == CUMULATIVE;
            let (name, help, unit) = (message.text_of(1)?, message.text_of(2)?, message.text_of(3)?);
            return Ok(Some(Self { name, help, unit, kind, shape, is_cumulative, data }));
        }
        Ok(None)
    }

    fn stored_name(&self, options: Options<'_>) -> Checked<String> {
        if !self.is_cumulative {
            return Err(invalid(NOT_CUMULATIVE));
        }
        series_model::labels::check_name(self.name)?;
        if self.unit.len() > series_model::MAX_SERIES_BYTES {
            return Err(invalid("the unit is longer than a series may be; shorten it"));
        }
        if options.keep_names {
            return Ok(self.name.to_owned());
        }
        names::check_translatable(self.name)?;
        let is_ratio = self.shape == Shape::Gauge && self.unit == "1";
        let suffix = if self.kind == "counter" { Some("total") } else { is_ratio.then_some("ratio") };
        Ok(names::metric(self.name, self.unit, suffix))
    }
}

struct Decoder<'a> {
    collector: Collector<'a>,
    options: Options<'a>,
    /// `None` for a request with one resource.
    collisions: Option<Collisions>,
    /// The times of the current resource's points.
    times: Vec<i64>,
}

impl Decoder<'_> {
    fn add_resource(&mut self, message: Message<'_>) -> Result<()> {
        let resource = Resource::parse(Message(message.bytes_of(1)?), self.options);
        self.times.clear();
        if let (Some(collisions), Ok(resource)) = (&mut self.collisions, &resource) {
            collisions.begin(resource);
        }
        for scope in message.messages(2) {
            for metric in scope?.messages(2) {
                let Some(metric) = Metric::parse(metric?)? else { continue };
                match (&resource, &metric.stored_name(self.options)) {
                    (Ok(resource), Ok(name)) => self.add_metric(resource, &metric, name)?,
                    (Err(reason), _) | (_, Err(reason)) => self.reject(metric.name, metric.data.all(1).count(), reason),
                }
            }
        }
        if let Ok(resource) = &resource
            && let Err(reason) = self.add_target_info(resource)
        {
            self.reject(TARGET_INFO.name, 0, &reason);
        }
        self.collector.check_limits()
    }

    fn add_metric(&mut self, resource: &Resource<'_>, metric: &Metric<'_>, name: &str) -> Result<()> {
        self.collector.metadata.push(Metadata { name, kind: metric.kind, help: metric.help, unit: &names::unit(metric.unit) });
        for point in metric.data.messages(1) {
            let point = point?;
            self.collector.expanded_bytes += resource.bytes();
            let labels = resource.labels_of(point, metric.shape.attributes_field(), self.options);
            let added = labels.and_then(|labels| {
                if self.times.is_empty() && self.collector.rejected.warning.is_none() {
                    self.collector.rejected.warning = resource.lost_identity(&labels);
                }
                let point = Point::new(point, name, &labels, &mut self.collector)?;
                self.collisions.iter_mut().try_for_each(|collisions| collisions.check(name, &labels, point.time))?;
                point.add(metric.shape)
            });
            match added {
                Ok(time) => self.times.push(time),
                Err(reason) => self.reject(metric.name, 1, &reason),
            }
            self.collector.check_limits()?;
        }
        Ok(())
    }

    fn add_target_info(&mut self, resource: &Resource<'_>) -> Checked<()> {
        self.times.sort_unstable();
        let (Some(labels), Some(&first), Some(&last)) = (&resource.info, self.times.first(), self.times.last()) else { return Ok(()) };
        let series = points::identify(&mut self.collector, TARGET_INFO.name, labels, None)?;
        self.collector.metadata.push(TARGET_INFO);
        self.times.iter_mut().for_each(|time| *time -= (*time - first) % TARGET_INFO_INTERVAL);
        self.times.push(last);
        self.times.dedup();
        self.times.iter().try_for_each(|time| self.collector.push(series, *time, 1.0))
    }

    fn reject(&mut self, metric: &str, points: usize, reason: &series_model::Error) {
        self.collector.rejected.add(points, || format!("{reason} (metric {})", quoted(metric.as_bytes())));
    }
}
