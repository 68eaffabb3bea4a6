//! A bounded queue of reports. Heartbeats add to it, and the recorder drains it on another thread.

use super::gateways::stats_bytes;
use super::recorder::Sample;
use protocol::rpc::master::telemetry::{HotKey, KeyBucket, ServerTelemetry, TabletHeat};
use std::time::Duration;

/// The limit of [`Inbox::bytes`].
pub(super) const MAX_INBOX_BYTES: usize = 8 << 20;
/// Above this size, a report loses its key ranges. The rest of the limit is reserved for the totals of reports.
const MAX_DETAILED_BYTES: usize = 7 << 20;

/// The samples that are not yet recorded, with their monotonic arrival times.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    samples: Vec<(Duration, Sample)>,
    bytes: usize,
}

impl Inbox {
    /// Adds as much of a sample as fits.
    pub(super) fn push(&mut self, mut sample: Sample, now: Duration) {
        let mut bytes = sample_bytes(&sample);
        if self.bytes + bytes > MAX_DETAILED_BYTES {
            if let Sample::Server(_, telemetry) = &mut sample {
                telemetry.tablets = Vec::new();
            }
            bytes = sample_bytes(&sample);
        }
        if self.bytes + bytes <= MAX_INBOX_BYTES {
            self.bytes += bytes;
            self.samples.push((now, sample));
        }
    }

    pub(super) fn take(&mut self) -> Vec<(Duration, Sample)> {
        std::mem::take(self).samples
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

fn sample_bytes(sample: &Sample) -> usize {
    let contents = match sample {
        Sample::Server(_, telemetry) => {
            size_of::<ServerTelemetry>() + telemetry.stats.version.len() + telemetry.tablets.iter().map(tablet_bytes).sum::<usize>()
        }
        Sample::Gateway(stats) => stats_bytes(stats),
    };
    size_of::<(Duration, Sample)>() + contents
}

fn tablet_bytes(tablet: &TabletHeat) -> usize {
    let bucket = |bucket: &KeyBucket| size_of::<KeyBucket>() + bucket.start.0.len() + bucket.end.as_ref().map_or(0, |end| end.0.len());
    let keys: usize = tablet.hot_keys.iter().map(|hot| size_of::<HotKey>() + hot.key.0.len()).sum();
    size_of::<TabletHeat>() + tablet.buckets.iter().map(bucket).sum::<usize>() + keys
}
