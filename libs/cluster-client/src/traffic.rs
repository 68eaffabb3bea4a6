//! Read cost counters: the bytes received from tablets, and the examined rows, CPU time and object store requests that they took.

use arrow::record_batch::RecordBatch;
use futures::{Stream, StreamExt};
use protocol::catalog::Cost;
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

tokio::task_local! {
    /// Microseconds of CPU time that tablets have reported during the current poll of [`with_tablet_cpu`].
    static REPORTED_CPU: Cell<u64>;
    /// Rows that tablets have reported during the current poll of [`with_rows_examined`].
    static EXAMINED: Cell<u64>;
}

/// Calls `record` with the microseconds of CPU time that tablets report to `stream`. Of nested streams, only the innermost counts them.
///
/// A process that serves several queries at once needs this, because [`crate::Cluster::received`] sums them all.
pub fn with_tablet_cpu<S: Stream + Unpin>(mut stream: S, record: impl Fn(u64)) -> impl Stream<Item = S::Item> {
    futures::stream::poll_fn(move |context| {
        REPORTED_CPU.sync_scope(Cell::new(0), || {
            let polled = stream.poll_next_unpin(context);
            record(REPORTED_CPU.with(Cell::get));
            polled
        })
    })
}

/// Calls `record` with the rows that tablets examine for a scan or a change scan, including the rows that they do not return.
///
/// The sum is never less than the rows returned, which is all that is known of tablets that do not report.
pub fn with_rows_examined<S>(mut batches: S, record: impl Fn(u64)) -> impl Stream<Item = S::Item>
where
    S: Stream<Item = common::Result<RecordBatch>> + Unpin,
{
    let (mut reported, mut returned) = (0_u64, 0_u64);
    futures::stream::poll_fn(move |context| {
        EXAMINED.sync_scope(Cell::new(0), || {
            let (before, polled) = (reported.max(returned), batches.poll_next_unpin(context));
            reported += EXAMINED.with(Cell::get);
            if let Poll::Ready(Some(Ok(batch))) = &polled {
                returned += batch.num_rows() as u64;
            }
            record(reported.max(returned) - before);
            polled
        })
    })
}

pub(super) fn report_examined(rows: u64) {
    // Most calls belong to no measured stream.
    let _ = EXAMINED.try_with(|sum| sum.set(sum.get().saturating_add(rows)));
}

/// What tablets have sent, and the requests to the object store that it took them.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    bytes: AtomicU64,
    cpu_us: AtomicU64,
    object_requests: AtomicU64,
}

impl Traffic {
    pub(super) fn add(&self, bytes: usize, object_requests: u64) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.object_requests.fetch_add(object_requests, Ordering::Relaxed);
    }

    pub(super) fn add_cpu(&self, cpu_us: Option<u64>) {
        let Some(cpu_us) = cpu_us else { return };
        self.cpu_us.fetch_add(cpu_us, Ordering::Relaxed);
        // Most calls belong to no measured stream.
        let _ = REPORTED_CPU.try_with(|sum| sum.set(sum.get().saturating_add(cpu_us)));
    }

    pub(super) fn cost(&self) -> Cost {
        Cost {
            cpu_us: self.cpu_us.load(Ordering::Relaxed),
            bytes_read: self.bytes.load(Ordering::Relaxed),
            object_requests: self.object_requests.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reported_cpu_time_counts_for_the_process_and_for_the_innermost_stream() {
        let (traffic, inner, outer) = (Traffic::default(), Cell::new(0), Cell::new(0));
        let scan = futures::stream::iter([Some(3), None, Some(4)]).map(|cpu_us| traffic.add_cpu(cpu_us));
        let staging = with_tablet_cpu(scan, |us| inner.set(inner.get() + us)).map(|()| traffic.add_cpu(Some(10)));
        with_tablet_cpu(staging, |us| outer.set(outer.get() + us)).count().await;
        assert_eq!((inner.get(), outer.get(), traffic.cost().cpu_us), (7, 30, 37));
    }
}
