//! Conversions of stream partitions and continuation tokens.

use crate::v2::row_range::{EndKey, StartKey};
use crate::v2::{RowRange, StreamContinuationToken, StreamPartition};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use cluster_client::cdc::StreamCursor;
use common::key::KeyRange;
use common::{Error, Result};

pub fn encode_partition(range: KeyRange) -> StreamPartition {
    let (start, end) = (StartKey::StartKeyClosed(range.start), EndKey::EndKeyOpen(range.end.unwrap_or_default()));
    StreamPartition { row_range: Some(RowRange { start_key: Some(start), end_key: Some(end) }) }
}

/// An absent or empty bound is no bound.
pub fn decode_partition(partition: Option<StreamPartition>) -> Result<KeyRange> {
    let wrong = || Error::invalid("a partition needs a start_key_closed that is below its end_key_open");
    let RowRange { start_key, end_key } = partition.and_then(|partition| partition.row_range).unwrap_or_default();
    let start = match start_key {
        None => Bytes::new(),
        Some(StartKey::StartKeyClosed(key)) => key,
        Some(StartKey::StartKeyOpen(_)) => return Err(wrong()),
    };
    let end = match end_key {
        None => None,
        Some(EndKey::EndKeyOpen(key)) => Some(key).filter(|key| !key.is_empty()),
        Some(EndKey::EndKeyClosed(_)) => return Err(wrong()),
    };
    Some(KeyRange { start, end }).filter(|range| !range.is_empty()).ok_or_else(wrong)
}

pub fn token_text(cursor: &StreamCursor) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(cursor.encode())
}

pub fn encode_token(cursor: &StreamCursor) -> StreamContinuationToken {
    StreamContinuationToken { partition: Some(encode_partition(cursor.range())), token: token_text(cursor) }
}

pub fn decode_token(token: StreamContinuationToken) -> Result<StreamCursor> {
    let cursor = StreamCursor::decode(&BASE64_URL_SAFE_NO_PAD.decode(token.token).unwrap_or_default())?;
    if token.partition.is_some() && decode_partition(token.partition)? != cursor.range() {
        return Err(Error::invalid("a continuation token is of another partition: pass the partition that it was returned for"));
    }
    Ok(cursor)
}
