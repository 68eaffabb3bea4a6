//! The data model of metrics tables: labels, matchers, batches of samples, query results and roll-ups.
//!
//! A series is a metric name and a canonical label set (see [`labels`]). Times are microseconds since the Unix epoch.

mod batch;
pub mod binary;
mod composite;
mod error;
mod histogram;
mod histogram_fields;
mod histogram_rollup;
pub mod key;
pub mod labels;
mod matcher;
mod re2;
mod rollup;
mod rollup_series;
mod select;
mod series;
mod stale;
mod strings;
mod time;

pub use batch::{BatchBuilder, Sample, SampleBatch, series_hash};
pub use composite::{Composite, CompositeBuilder};
pub use error::{Error, Result};
pub use histogram::{Bucket, CUSTOM_SCHEMA, EXPONENTIAL_SCHEMAS, Histogram, IncompatibleBuckets, ResetHint};
pub use histogram_rollup::HistogramRollup;
pub use key::KeyBounds;
pub use labels::{MAX_SERIES_BYTES, NAME_LABEL};
pub use matcher::{MatchOp, Matcher, matches_all};
pub use re2::anchored_regex;
pub use rollup::{Rollup, counter_step};
pub use rollup_series::RollupSeries;
pub use select::{Select, SelectOutput};
pub use series::{
    STALE_NAN, STALE_NAN_BITS, Series, is_stale, read_composites, read_rollups, read_series, write_composites, write_rollups, write_series,
};
pub use strings::{Interner, Strings};
pub use time::{HOUR, InclusiveTimeRange, hour_start};
