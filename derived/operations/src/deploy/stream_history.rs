//! Warns when a new table spec discards the history of a change stream, which the Bigtable admin API may have enabled.

use common::schema::TableSpec;
use common::time::parse_duration;

/// A warning if `new` disables the change stream of `old`, or shortens its retention.
#[must_use]
pub fn stream_history_warning(old: &TableSpec, new: &TableSpec) -> Option<String> {
    let retention = &old.change_stream.as_ref()?.retention;
    let effect = match &new.change_stream {
        None => "this disables the change stream, so its readers fail and its history is lost".to_owned(),
        Some(stream) if parse_duration(&stream.retention).ok()? < parse_duration(retention).ok()? => {
            format!("this shortens the change stream's retention, so its history older than {} is lost", stream.retention)
        }
        Some(_) => return None,
    };
    Some(format!("{effect}. To keep the stream as it was, declare `change_stream: {{retention: {retention}}}`"))
}
