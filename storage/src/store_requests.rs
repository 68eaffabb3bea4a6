//! Request accounting: attributes object store requests to the reader that caused them.

use futures::future::Either;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::Instrument;

tokio::task_local! {
    static READER: Requests;
}

/// Counts the requests to the object store that one reader's work makes.
#[derive(Clone, Debug, Default)]
pub struct Requests(Arc<AtomicU64>);

impl Requests {
    /// Counts what `work` asks of the store, reads ahead on other tasks included.
    pub fn count<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        READER.scope(self.clone(), work)
    }

    /// So many since the last call.
    #[must_use]
    pub fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }

    /// Some requests are made: whoever has the work done, if anybody asked to know, hears of it.
    pub(crate) fn add(n: u64) {
        // Most work is nobody's.
        let _ = READER.try_with(|reader| reader.0.fetch_add(n, Ordering::Relaxed));
    }

    /// Prepares `work` for another task. It keeps this task's reader and tracing span.
    pub(crate) fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
        let work = work.in_current_span();
        match READER.try_with(Clone::clone) {
            Ok(reader) => Either::Left(reader.count(work)),
            Err(_) => Either::Right(work),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
