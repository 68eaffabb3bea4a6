//! Stack growth for recursion over deep plans.

use futures::FutureExt;
use futures::future::{BoxFuture, poll_fn};

/// Enough for one level of any recursion in this crate, with the DataFusion calls that it makes, in a debug build.
const RED_ZONE_BYTES: usize = 512 << 10;
const SEGMENT_BYTES: usize = 4 << 20;

/// Runs `work`, on a new stack segment if little is left of the current one.
pub(crate) fn grow<T>(work: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(RED_ZONE_BYTES, SEGMENT_BYTES, work)
}

/// As [`grow`], for each poll of a future.
pub(crate) fn grow_polls<'a, T: 'a>(mut future: BoxFuture<'a, T>) -> BoxFuture<'a, T> {
    poll_fn(move |context| grow(|| future.poll_unpin(context))).boxed()
}
