//! K-way merge: several sorted row streams of one table go in, and one sorted stream comes out.

use common::Result;
use common::row::Row;
use futures::TryStreamExt;
use futures::stream::{BoxStream, StreamExt, try_unfold};
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The rows of a read, some at a time.
pub type Rows = BoxStream<'static, Result<Vec<Row>>>;

/// How rows follow each other; by default as their keys do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Order {
    /// Bytes in front of each key that do not count.
    pub skip: usize,
    /// The largest first.
    pub reverse: bool,
}

impl Order {
    fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        let rising = a.get(self.skip..).cmp(&b.get(self.skip..));
        if self.reverse { rising.reverse() } else { rising }
    }
}

/// One input stream and its buffered rows.
struct MergeInput {
    next: VecDeque<Row>,
    rest: Rows,
}

impl MergeInput {
    /// Refills the buffer if it is empty. Returns whether a row is available.
    async fn fill(&mut self) -> Result<bool> {
        while self.next.is_empty() {
            let Some(rows) = self.rest.try_next().await? else { return Ok(false) };
            self.next = rows.into();
        }
        Ok(true)
    }
}

/// The rows of reads that each give them in this order, all in this order.
pub fn merged(mut parts: Vec<Rows>, order: Order) -> Rows {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    let parts: Vec<_> = parts.into_iter().map(|rest| MergeInput { next: VecDeque::new(), rest }).collect();
    try_unfold(parts, move |mut parts| async move { Ok(next_of(&mut parts, order).await?.map(|rows| (rows, parts))) }).boxed()
}

/// The next rows of all parts: as far as it is known that nothing comes between them.
async fn next_of(parts: &mut Vec<MergeInput>, order: Order) -> Result<Option<Vec<Row>>> {
    let mut at = 0;
    while let Some(part) = parts.get_mut(at) {
        if part.fill().await? {
            at += 1;
        } else {
            parts.swap_remove(at);
        }
    }
    let Some(known) = parts.iter().filter_map(|part| part.next.back()).map(|row| row.key.clone()).min_by(|a, b| order.compare(a, b)) else {
        return Ok(None);
    };
    let mut rows = Vec::new();
    for part in parts {
        let count = part.next.partition_point(|row| order.compare(&row.key, &known).is_le());
        rows.extend(part.next.drain(..count));
    }
    rows.sort_unstable_by(|a, b| order.compare(&a.key, &b.key));
    Ok(Some(rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use common::Error;
    use futures::stream;

    fn row(key: u8) -> Row {
        Row { key: Bytes::copy_from_slice(&[key]), cells: Vec::new() }
    }

    fn read(batches: &[&[u8]]) -> Rows {
        let batches: Vec<Result<Vec<Row>>> = batches.iter().map(|keys| Ok(keys.iter().copied().map(row).collect())).collect();
        stream::iter(batches).boxed()
    }

    #[tokio::test]
    async fn reads_of_scattered_windows_give_their_rows_in_key_order() {
        let parts = vec![read(&[&[1, 4, 9], &[12]]), read(&[&[], &[2, 3], &[10, 11]]), read(&[]), read(&[&[0]])];
        let batches: Vec<Vec<Row>> = merged(parts, Order::default()).try_collect().await.unwrap();
        assert!(batches.iter().all(|rows| !rows.is_empty()));
        assert_eq!(batches.concat(), [0, 1, 2, 3, 4, 9, 10, 11, 12].map(row));
        let broken = stream::iter([Err(Error::unavailable("away"))]).boxed();
        assert!(merged(vec![read(&[&[1]]), broken], Order::default()).try_collect::<Vec<_>>().await.is_err());
    }
}
