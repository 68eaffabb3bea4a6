//! Request accounting: attributes object store requests to the reader that caused them.

use futures::future::Either;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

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

    /// Work for another task, counted for the reader of this one.
    pub(crate) fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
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
}
