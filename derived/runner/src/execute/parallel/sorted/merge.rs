//! K-way merge: sorted sequences of records go in, from memory or from spill files, and one sorted sequence comes out.

use super::record::{Place, Prefix, damaged, prefix};
use bytes::Bytes;
use common::Result;
use datafusion::execution::SpillFile;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use query::from_datafusion;

/// One sorted sequence.
pub struct Piece {
    buffer: Vec<u8>,
    /// The next record. `None` at the end.
    next: Option<Place>,
    more: BoxStream<'static, datafusion::error::Result<Bytes>>,
}

impl Piece {
    pub fn in_memory(records: Vec<u8>) -> Self {
        Self { next: Place::at(&records, 0), buffer: records, more: stream::empty().boxed() }
    }

    pub async fn of_file(file: &dyn SpillFile) -> Result<Self> {
        let mut source = Self { buffer: Vec::new(), next: None, more: file.read_stream().map_err(|e| from_datafusion(&e))? };
        source.refill(0).await?;
        Ok(source)
    }

    fn route(&self) -> Option<&[u8]> {
        self.next.as_ref().map(|next| &self.buffer[next.route.clone()])
    }

    fn prefix(&self) -> Prefix {
        self.route().map_or((u64::MAX, u64::MAX), prefix)
    }

    /// Drops the `used` bytes, and reads until the buffer has a whole record.
    async fn refill(&mut self, used: usize) -> Result<()> {
        self.buffer = self.buffer[used..].to_vec();
        while let Some(bytes) = self.more.try_next().await.map_err(|e| from_datafusion(&e))? {
            self.buffer.extend_from_slice(&bytes);
            self.next = Place::at(&self.buffer, 0);
            if self.next.is_some() {
                return Ok(());
            }
        }
        if self.buffer.is_empty() { Ok(()) } else { Err(damaged()) }
    }
}

/// A tournament tree over the inputs.
#[derive(Default)]
pub struct Merge {
    inputs: Vec<Piece>,
    /// The source with the lowest route below each node, and its prefix. Node n has the children 2n and 2n + 1. The second half
    /// are the leaves.
    winners: Vec<(Prefix, usize)>,
}

impl Merge {
    pub fn of(inputs: Vec<Piece>) -> Self {
        let leaves: Vec<_> = inputs.iter().map(Piece::prefix).zip(0_usize..).collect();
        let mut merge = Self { winners: leaves.repeat(2), inputs };
        (1..leaves.len()).rev().for_each(|node| merge.play(node));
        merge
    }

    /// Moves the next records to `out` until `is_enough` holds for the number of records so far, and the bytes of `out`.
    /// With `whole_routes`, it goes on to the end of the last route. Returns that number.
    pub async fn take(&mut self, out: &mut Vec<u8>, whole_routes: bool, is_enough: impl Fn(usize, usize) -> bool) -> Result<usize> {
        let (mut count, mut last) = (0, out.len());
        while let Some(&(_, winner)) = self.winners.get(1) {
            let source = &mut self.inputs[winner];
            let Some(place) = source.next.clone() else { break };
            if is_enough(count, out.len()) && !(whole_routes && Place::at(out, last).map(|last| &out[last.route]) == source.route()) {
                break;
            }
            (count, last) = (count + 1, out.len());
            out.extend_from_slice(&source.buffer[place.whole()]);
            source.next = Place::at(&source.buffer, place.end);
            if source.next.is_none() {
                source.refill(place.end).await?;
            }
            self.replay(winner);
        }
        Ok(count)
    }

    fn replay(&mut self, source: usize) {
        let mut node = self.inputs.len() + source;
        self.winners[node].0 = self.inputs[source].prefix();
        while node > 1 {
            node /= 2;
            self.play(node);
        }
    }

    #[inline]
    fn play(&mut self, node: usize) {
        let (left, right) = (self.winners[2 * node], self.winners[2 * node + 1]);
        let right_wins = if left.0 == right.0 {
            self.inputs[left.1].route().is_none_or(|left| self.inputs[right.1].route().is_some_and(|right| right < left))
        } else {
            right.0 < left.0
        };
        self.winners[node] = self.winners[2 * node + usize::from(right_wins)];
    }
}
