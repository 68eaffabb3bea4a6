//! Select messages: label matchers and a time range go to a tablet of a metrics table, and pages of series come back.

use super::{ReadAt, Target, WireRange, required};
use crate::rpc::payload::Json;
use bytes::Bytes;
use common::key::KeyRange;
use common::{Error, Result};
use futures::stream::BoxStream;
use series_model::{Select, Series, read_composites, read_rollups, read_series, write_composites, write_rollups, write_series};

/// A select of the newest samples of one tablet.
#[derive(Clone, Debug)]
pub struct SeriesRead {
    /// The tablet.
    pub target: Target,
    /// Row keys within the tablet.
    pub ranges: Vec<KeyRange>,
    /// The series and times.
    pub select: Select,
    /// For a roll-up table, the version that the tablet must have reached.
    pub at_least: Option<ReadAt>,
}

/// A part of the answer to a [`SeriesRead`]. It may be empty.
#[derive(Debug)]
pub struct SeriesPage {
    /// In key order. A long series comes in consecutive parts.
    pub series: Vec<Series>,
    /// The requests to the object store that the page took.
    pub object_requests: u64,
}

/// The answer to a [`SeriesRead`].
pub type SeriesPages = BoxStream<'static, Result<SeriesPage>>;

impl SeriesPage {
    /// The size of its names, labels and samples.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.series.iter().map(Series::memory_bytes).sum()
    }
}

/// [`SeriesRead`] on the wire.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireSeriesRead {
    /// The tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    #[prost(message, repeated, tag = "2")]
    ranges: Vec<WireRange>,
    #[prost(message, optional, tag = "3")]
    select: Option<Json>,
    #[prost(message, optional, tag = "4")]
    at_least: Option<ReadAt>,
}

/// [`SeriesPage`] on the wire.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireSeriesPage {
    #[prost(bytes = "bytes", tag = "1")]
    series: Bytes,
    #[prost(uint64, tag = "2")]
    object_requests: u64,
    #[prost(bytes = "bytes", tag = "3")]
    composites: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    rollups: Bytes,
}

impl TryFrom<SeriesRead> for WireSeriesRead {
    type Error = Error;

    fn try_from(read: SeriesRead) -> Result<Self> {
        let ranges = read.ranges.into_iter().map(Into::into).collect();
        Ok(Self { target: Some(read.target), ranges, select: Some(Json::of(&read.select)?), at_least: read.at_least })
    }
}

impl TryFrom<WireSeriesRead> for SeriesRead {
    type Error = Error;

    fn try_from(wire: WireSeriesRead) -> Result<Self> {
        let ranges = wire.ranges.into_iter().map(Into::into).collect();
        Ok(Self {
            target: required(wire.target, "target")?,
            ranges,
            select: required(wire.select, "select")?.parse()?,
            at_least: wire.at_least,
        })
    }
}

impl From<SeriesPage> for WireSeriesPage {
    fn from(page: SeriesPage) -> Self {
        const LENGTH_BYTES: usize = 8;
        let mut out = Vec::with_capacity(page.bytes() + page.series.len() * LENGTH_BYTES);
        for series in &page.series {
            write_series(&mut out, &series.name, &series.labels, &series.times, &series.values);
        }
        Self {
            series: out.into(),
            object_requests: page.object_requests,
            composites: write_composites(&page.series).into(),
            rollups: write_rollups(&page.series).into(),
        }
    }
}

impl TryFrom<WireSeriesPage> for SeriesPage {
    type Error = Error;

    fn try_from(wire: WireSeriesPage) -> Result<Self> {
        let damaged = |e: series_model::Error| Error::internal(format!("cannot decode a page of series: {e}"));
        let mut series = read_series(&wire.series).map_err(damaged)?;
        read_composites(&wire.composites, &mut series).map_err(damaged)?;
        read_rollups(&wire.rollups, &mut series).map_err(damaged)?;
        Ok(Self { series, object_requests: wire.object_requests })
    }
}
