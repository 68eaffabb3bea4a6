//! The options of `stele import metrics`.

use crate::client::UrlArgs;
use clap::{Args, ValueEnum};
use common::time::Micros;
use series_model::{Matcher, labels};
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Options of `stele import metrics`.
#[derive(Debug, Args)]
pub struct MetricsArgs {
    /// URLs of Prometheus servers, or OpenMetrics files, which may be compressed.
    #[arg(required = true, value_name = "SOURCE")]
    pub(super) sources: Vec<String>,
    /// The metrics table, as dataset.name.
    #[arg(long, default_value = prometheus_frontend::DEFAULT_TABLE)]
    pub(super) table: String,
    /// Import only the series of this selector, such as `{job="api"}`.
    #[arg(long = "match", value_name = "SELECTOR", value_parser = Selector::parse)]
    pub(super) selector: Option<Selector>,
    /// Import samples from this time on, such as 2026-01-31 or 2026-01-31T12:00:00Z [default: all].
    #[arg(long, value_name = "TIME", value_parser = millis)]
    start: Option<i64>,
    /// Import samples before this time [default: all of a file, and up to now from a server].
    #[arg(long, value_name = "TIME", value_parser = millis)]
    pub(super) end: Option<i64>,
    /// Add this label to every series, to keep the series of several servers apart. Repeat it for more labels.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    pub(super) labels: Vec<(String, String)>,
    /// The unit of the timestamps in files. Without it, a file must end with `# EOF` and have seconds.
    #[arg(long, value_name = "UNIT")]
    pub(super) time_unit: Option<TimeUnit>,
    /// Keep `le` and `quantile` as files spell them, as Prometheus 2 does. By default, `le="1"` becomes `le="1.0"`, as in Prometheus 3.
    #[arg(long)]
    pub(super) verbatim_labels: bool,
    /// A file with the bearer token for the servers. For Basic authentication, put the user and password in the URL.
    #[arg(long, value_name = "FILE")]
    pub(super) source_token_file: Option<PathBuf>,
    /// Warn and go on when the table rejects samples, such as those beyond its retention.
    #[arg(long)]
    pub(super) skip_rejected: bool,
    /// The folder for the checkpoint file, which is deleted when the import is complete.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) checkpoint_dir: PathBuf,
    /// Ignore the checkpoint of an earlier attempt.
    #[arg(long)]
    pub(super) restart: bool,
    #[command(flatten)]
    pub(super) url: UrlArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum TimeUnit {
    /// Seconds, as in OpenMetrics.
    S,
    /// Milliseconds, as in the Prometheus text format.
    Ms,
}

#[derive(Clone, Debug)]
pub(super) struct Selector {
    pub(super) text: String,
    matchers: Vec<Matcher>,
}

impl Selector {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { text: text.to_owned(), matchers: promql::parse_selector(text).map_err(|e| e.to_string())? })
    }
}

impl MetricsArgs {
    pub(super) fn matchers(&self) -> &[Matcher] {
        self.selector.as_ref().map_or(&[], |selector| &selector.matchers)
    }

    /// The selected milliseconds.
    pub(super) fn times(&self) -> RangeInclusive<i64> {
        self.start.unwrap_or(i64::MIN)..=self.end.map_or(i64::MAX, |end| end - 1)
    }
}

fn millis(text: &str) -> Result<i64, String> {
    Micros::parse(text).map(|time| time.0.div_euclid(1000))
}

fn label(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').filter(|(_, value)| !value.is_empty()).ok_or("write NAME=VALUE, such as region=eu")?;
    labels::canonical([(name, value)]).map_err(|e| e.to_string())?;
    Ok((name.to_owned(), value.to_owned()))
}
