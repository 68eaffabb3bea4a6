//! Request accounting: attributes object store requests, examined rows and CPU time to the reader that caused them.

use cpu_time::ThreadTime;
use futures::future::Either;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::Instrument;

tokio::task_local! {
    static READER: Requests;
}

/// Counts the requests to the object store that one reader's work makes.
#[derive(Clone, Debug, Default)]
pub struct Requests(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    requests: AtomicU64,
    cpu_nanos: AtomicU64,
    examined: AtomicU64,
}

impl Requests {
    /// Measures the CPU time of `work`. Each poll costs two system calls, so point lookups go without.
    pub fn time<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let reader = self.clone();
        async move {
            let mut work = pin!(work);
            poll_fn(|context| reader.time_call(|| work.as_mut().poll(context))).await
        }
    }

    /// Measures the CPU time of a call on this thread.
    pub fn time_call<T>(&self, call: impl FnOnce() -> T) -> T {
        let start = ThreadTime::try_now();
        let result = call();
        let used = start.and_then(|start| start.try_elapsed()).unwrap_or_default();
        self.0.cpu_nanos.fetch_add(u64::try_from(used.as_nanos()).unwrap_or_default(), Ordering::Relaxed);
        result
    }

    /// The whole microseconds of CPU time that were measured since the last call, including those of reads ahead.
    #[must_use]
    pub fn take_cpu_us(&self) -> u64 {
        self.0.cpu_nanos.swap(0, Ordering::Relaxed) / 1000
    }

    /// Counts what `work` asks of the store, reads ahead on other tasks included.
    pub fn count<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        READER.scope(self.clone(), work)
    }

    /// So many since the last call.
    #[must_use]
    pub fn take(&self) -> u64 {
        self.0.requests.swap(0, Ordering::Relaxed)
    }

    /// Some requests are made: whoever has the work done, if anybody asked to know, hears of it.
    pub(crate) fn add(n: u64) {
        // Most work is nobody's.
        let _ = READER.try_with(|reader| reader.0.requests.fetch_add(n, Ordering::Relaxed));
    }

    /// The rows that scans and change scans have examined since the last call, whether or not they returned them.
    #[must_use]
    pub fn take_examined(&self) -> u64 {
        self.0.examined.swap(0, Ordering::Relaxed)
    }

    /// Counts examined rows for the current reader, if there is one.
    pub(crate) fn add_examined(rows: usize) {
        let _ = READER.try_with(|reader| reader.0.examined.fetch_add(rows as u64, Ordering::Relaxed));
    }

    /// Prepares `work` for another task. It keeps this task's reader and tracing span.
    pub(crate) fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
        let work = work.in_current_span();
        match READER.try_with(Clone::clone) {
            Ok(reader) => Either::Left(reader.count(reader.time(work))),
            Err(_) => Either::Right(work),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn cpu_time_is_counted_for_its_reader_on_other_tasks_too() {
        let spin = || async {
            let start = ThreadTime::now();
            while start.elapsed().as_micros() < 1000 {}
        };
        let reader = Requests::default();
        reader.time(spin()).await;
        reader.count(async { tokio::spawn(Requests::carry(spin())).await.unwrap() }).await;
        assert!(reader.take_cpu_us() >= 2000);
        assert_eq!(reader.take_cpu_us(), 0);
    }

    #[tokio::test]
    async fn requests_are_counted_for_their_reader_on_other_tasks_too() {
        let (a, b) = (Requests::default(), Requests::default());
        let ahead = || tokio::spawn(Requests::carry(async { Requests::add(2) }));
        a.count(async { ahead().await.unwrap() }).await;
        b.count(async { Requests::add(1) }).await;
        ahead().await.unwrap();
        assert_eq!((a.take(), b.take(), a.take()), (2, 1, 0));
    }

    #[tokio::test]
    async fn work_on_another_task_stays_in_the_span_of_its_reader() {
        let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry());
        let span = tracing::debug_span!("reader");
        let task = span.in_scope(|| tokio::spawn(Requests::carry(async { tracing::Span::current().id() })));
        assert_eq!(task.await.unwrap(), Some(span.id().unwrap()));
    }
}
