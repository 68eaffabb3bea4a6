//! Validation of a `ReadChangeStream` request.

use super::partitions::{decode_partition, decode_token};
use crate::admin::wire::{decode_duration, micros};
use crate::v2::ReadChangeStreamRequest;
use crate::v2::read_change_stream_request::StartFrom;
use cluster_client::cdc::StreamStart;
use common::key::KeyRange;
use common::time::Micros;
use common::{Error, Result};
use std::time::Duration;

const DEFAULT_HEARTBEAT: Duration = Duration::from_secs(5);
const MIN_HEARTBEAT: Duration = Duration::from_millis(50);
const MAX_HEARTBEAT: Duration = Duration::from_secs(3_600);

pub struct StreamRequest {
    pub partition: KeyRange,
    pub start: StreamStart,
    pub end: Option<Micros>,
    pub heartbeat: Duration,
}

impl StreamRequest {
    pub fn parse(request: ReadChangeStreamRequest) -> Result<Self> {
        let end = request.end_time.map(micros);
        let start = match request.start_from {
            None => StreamStart::Now,
            Some(StartFrom::StartTime(time)) if end.is_some_and(|end| end < micros(time)) => {
                return Err(Error::invalid("end_time is before start_time"));
            }
            Some(StartFrom::StartTime(time)) => StreamStart::Time(micros(time)),
            Some(StartFrom::ContinuationTokens(list)) => {
                StreamStart::Cursors(list.tokens.into_iter().map(decode_token).collect::<Result<_>>()?)
            }
        };
        let heartbeat = request.heartbeat_duration.map(|duration| decode_duration("heartbeat_duration", duration)).transpose()?;
        let heartbeat = heartbeat.filter(|duration| !duration.is_zero()).unwrap_or(DEFAULT_HEARTBEAT).clamp(MIN_HEARTBEAT, MAX_HEARTBEAT);
        Ok(Self { partition: decode_partition(request.partition)?, start, end, heartbeat })
    }
}
