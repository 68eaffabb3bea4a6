//! Repolling of a future that wakes itself, without a trip through the scheduler.
//!
//! Hyper passes a request body to its handler through a channel within one task, so each such request wakes its own task. Tokio treats
//! that as a yield: it queues the task and unparks another worker, which takes a system call and often moves the task to another core.

use futures::task::AtomicWaker;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// A future that still wakes itself after so many polls yields to other tasks.
const MAX_POLLS: usize = 2;
/// The bits of [`Signal::state`].
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Polls one future again if it is woken during a poll.
pub struct Repoll {
    signal: Arc<Signal>,
    waker: Waker,
}

#[derive(Default)]
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

impl Repoll {
    /// For a future that has not been polled yet.
    pub fn new() -> Self {
        let signal = Arc::<Signal>::default();
        Self { waker: Waker::from(signal.clone()), signal }
    }

    /// Polls `future` on behalf of the task of `cx`.
    pub fn poll<F: Future>(&self, mut future: Pin<&mut F>, cx: &Context<'_>) -> Poll<F::Output> {
        self.signal.task.register(cx.waker());
        for _ in 0..MAX_POLLS {
            self.signal.state.swap(POLLING, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&self.waker));
            let was_woken = self.signal.state.swap(0, Ordering::AcqRel) & WOKEN != 0;
            if polled.is_ready() || !was_woken {
                return polled;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The result of one poll of a future that wakes itself so often before it ends, and the wake-ups of its task.
    fn poll_once(mut self_wakes: usize) -> (Poll<()>, usize) {
        let future = poll_fn(move |cx| {
            let Some(left) = self_wakes.checked_sub(1) else { return Poll::Ready(()) };
            self_wakes = left;
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        let task = Arc::<Task>::default();
        let polled = Repoll::new().poll(pin!(future), &Context::from_waker(&Waker::from(task.clone())));
        (polled, task.0.load(Ordering::Relaxed))
    }

    #[test]
    fn one_self_wake_does_not_reach_the_task_and_a_busy_future_yields() {
        assert_eq!(poll_once(1), (Poll::Ready(()), 0));
        assert_eq!(poll_once(usize::MAX), (Poll::Pending, 1));
    }

    #[tokio::test]
    async fn no_wake_up_from_another_thread_is_lost() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        let sending = std::thread::spawn(move || (0..2_000_u64).for_each(|n| sender.blocking_send(n).unwrap()));
        let mut summing = pin!(async {
            let mut sum = 0;
            while let Some(n) = receiver.recv().await {
                sum += n;
            }
            sum
        });
        let repoll = Repoll::new();
        assert_eq!(poll_fn(|cx| repoll.poll(summing.as_mut(), cx)).await, 1_999_000_u64);
        sending.join().unwrap();
    }
}
