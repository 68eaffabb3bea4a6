//! Splits an input into its first group and the remainder, so that one very active user does not end segmented execution.

use super::{Batches, Expr, runs};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::common::Result;
use futures::channel::oneshot;
use futures::stream::{self, Fuse, StreamExt, TryStreamExt};

/// The batches that were read already, none of which is empty, and the others.
pub(super) type Remainder = (Vec<RecordBatch>, Fuse<Batches>);

/// The group to which all `held` rows belong. The remainder is sent before that stream ends.
pub(super) fn split((held, input): Remainder, keys: Vec<Expr>) -> (Batches, oneshot::Receiver<Remainder>) {
    let (remainder, receiver) = oneshot::channel();
    let group = held.first().map(|first| Group { member: first.slice(0, 1), keys, input, remainder });
    (stream::iter(held).map(Ok).chain(stream::try_unfold(group, advance)).boxed(), receiver)
}

struct Group {
    /// One of its rows.
    member: RecordBatch,
    keys: Vec<Expr>,
    input: Fuse<Batches>,
    remainder: oneshot::Sender<Remainder>,
}

/// The state is `None` after the group's last row. A send fails only if the query has ended.
async fn advance(state: Option<Group>) -> Result<Option<(RecordBatch, Option<Group>)>> {
    let Some(mut group) = state else { return Ok(None) };
    let Some(batch) = group.input.try_next().await? else {
        let _ = group.remainder.send((Vec::new(), group.input));
        return Ok(None);
    };
    let own = runs(group.keys.iter(), &concat_batches(&batch.schema(), [&group.member, &batch])?)?[0].end - 1;
    if own == batch.num_rows() {
        return Ok(Some((batch, Some(group))));
    }
    let _ = group.remainder.send((vec![batch.slice(own, batch.num_rows() - own)], group.input));
    Ok((own > 0).then(|| (batch.slice(0, own), None)))
}
