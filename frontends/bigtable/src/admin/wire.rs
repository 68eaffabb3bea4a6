//! Wire types: the generated admin messages, and conversions of protobuf's well-known types.

use common::time::Micros;
use common::{Error, Result};
pub use googleapis_tonic_google_bigtable_admin_v2::google::bigtable::admin::v2 as pb;
pub use googleapis_tonic_google_bigtable_admin_v2::google::{longrunning, rpc};
use prost_types::{Any, FieldMask, Timestamp};
use std::time::Duration;

const MICROS_PER_SECOND: i64 = 1_000_000;

pub fn required<T>(field: &str, value: Option<T>) -> Result<T> {
    value.ok_or_else(|| Error::invalid(format!("{field} is missing: set it")))
}

/// The paths of a mask that must not be empty.
pub fn mask_paths(mask: Option<FieldMask>) -> Result<Vec<String>> {
    required("update_mask", mask.map(|mask| mask.paths).filter(|paths| !paths.is_empty()))
}

/// The entries of one page. Without a size there is only one page, because some clients never ask for a second.
pub fn page_size(size: i32) -> Result<usize> {
    let size = usize::try_from(size).map_err(|_| Error::invalid(format!("page_size {size} is negative: use 0 for no limit")))?;
    Ok(if size == 0 { usize::MAX } else { size })
}

pub fn timestamp(time: Micros) -> Timestamp {
    Timestamp { seconds: time.0.div_euclid(MICROS_PER_SECOND), nanos: (time.0.rem_euclid(MICROS_PER_SECOND) * 1000) as i32 }
}

pub fn micros(time: Timestamp) -> Micros {
    Micros(time.seconds.saturating_mul(MICROS_PER_SECOND).saturating_add(i64::from(time.nanos / 1000)))
}

pub fn encode_duration(duration: Duration) -> prost_types::Duration {
    prost_types::Duration { seconds: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX), nanos: duration.subsec_nanos().cast_signed() }
}

pub fn decode_duration(field: &str, duration: prost_types::Duration) -> Result<Duration> {
    match (u64::try_from(duration.seconds), u32::try_from(duration.nanos)) {
        (Ok(seconds), Ok(nanos)) => Ok(Duration::new(seconds, nanos)),
        _ => Err(Error::invalid(format!("{field} is negative: use a positive duration"))),
    }
}

/// Wraps the admin message with this type name.
pub fn any(name: &str, message: &impl prost::Message) -> Any {
    Any { type_url: format!("type.googleapis.com/google.bigtable.admin.v2.{name}"), value: message.encode_to_vec() }
}
