//! Tablet pieces: cuts the large tablets of a distributed scan into key ranges, so that several tasks share them.
//!
//! A piece is its tablet with a narrower range. The cuts are only a matter of balance: any keys give the same rows.

use super::prepare::staged_tasks;
use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use datafusion::prelude::SessionConfig;
use futures::future::join_all;
use protocol::catalog::Tablet;
use protocol::rpc::tablet::StatusResponse;

/// A scan gets about this many pieces for each task, so that pieces of unequal size even out.
const PIECES_PER_TASK: u64 = 2;
/// A piece has at least this many rows.
const MIN_PIECE_ROWS: u64 = 16_384;
/// A tablet is asked for this many keys for each piece, because the scan may read only a part of it.
const KEYS_PER_PIECE: u64 = 8;

/// Whether the scans of this session are cut.
pub(crate) fn cuts_tablets(config: &SessionConfig) -> bool {
    staged_tasks(config) > 1
}

/// The pieces of `tablets`, in key order, for a scan of the sorted `ranges`. A tablet that does not answer stays whole.
pub(crate) async fn cut_tablets(
    cluster: &Cluster,
    config: &SessionConfig,
    tablets: &[Tablet],
    sizes: &[(Tablet, StatusResponse)],
    ranges: &[KeyRange],
) -> Vec<Tablet> {
    let rows_of = |tablet: &Tablet| {
        let at = sizes.binary_search_by(|(sized, _)| sized.range.start.cmp(&tablet.range.start));
        at.map_or(0, |at| sizes[at].1.row_estimate)
    };
    let (total, wanted) = (tablets.iter().map(rows_of).sum(), staged_tasks(config) as u64 * PIECES_PER_TASK);
    let mut requests = Vec::with_capacity(tablets.len());
    for tablet in tablets {
        requests.push(cut(cluster, tablet, piece_count(rows_of(tablet), total, wanted), ranges));
    }
    join_all(requests).await.concat()
}

/// A tablet's share of the `wanted` pieces.
fn piece_count(rows: u64, total_rows: u64, wanted: u64) -> u64 {
    ((rows.saturating_mul(wanted) + total_rows / 2) / total_rows.max(1)).min(rows / MIN_PIECE_ROWS).max(1)
}

async fn cut(cluster: &Cluster, tablet: &Tablet, count: u64, ranges: &[KeyRange]) -> Vec<Tablet> {
    let keys = if count > 1 { cluster.split_keys(tablet, (count * KEYS_PER_PIECE) as u32).await.unwrap_or_default() } else { Vec::new() };
    piece_ranges(&tablet.range, keys, count as usize, ranges).into_iter().map(|range| Tablet { range, ..tablet.clone() }).collect()
}

/// At most `count` adjacent ranges that cover `tablet`. They end at evenly spaced ones of the `keys` that the scan reads.
fn piece_ranges(tablet: &KeyRange, mut keys: Vec<Bytes>, count: usize, ranges: &[KeyRange]) -> Vec<KeyRange> {
    let is_read =
        |key: &Bytes| ranges[..ranges.partition_point(|range| range.start <= *key)].last().is_some_and(|range| range.contains(key));
    keys.retain(|key| *key > tablet.start && tablet.contains(key) && is_read(key));
    keys.sort_unstable();
    keys.dedup();
    let (count, mut start, mut pieces) = (count.min(keys.len() + 1), tablet.start.clone(), Vec::new());
    for piece in 1..count {
        let end = keys[piece * (keys.len() + 1) / count - 1].clone();
        pieces.push(KeyRange { start: std::mem::replace(&mut start, end.clone()), end: Some(end) });
    }
    pieces.push(KeyRange { start, end: tablet.end.clone() });
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_tablets_get_several_pieces() {
        let million = 1_000_000;
        assert_eq!(
            [piece_count(million, million, 6), piece_count(million, 2 * million, 6), piece_count(million, 9 * million, 6)],
            [6, 3, 1]
        );
        assert_eq!([piece_count(0, 0, 6), piece_count(20_000, 20_000, 6), piece_count(40_000, 40_000, 6)], [1, 1, 2]);
    }

    #[test]
    fn pieces_cover_their_tablet_and_divide_what_is_read() {
        let range = |start: &'static str, end: &'static str| KeyRange { start: start.into(), end: Some(end.into()) };
        let keys = || ["a", "b", "c", "d", "e", "f", "g", "z"].map(Bytes::from).to_vec();
        let tablet = range("b", "x");
        assert_eq!(piece_ranges(&tablet, keys(), 3, &[KeyRange::ALL]), [range("b", "d"), range("d", "f"), range("f", "x")]);
        assert_eq!(piece_ranges(&tablet, keys(), 3, &[range("fa", "h")]), [range("b", "g"), range("g", "x")]);
        assert_eq!(piece_ranges(&tablet, Vec::new(), 3, &[KeyRange::ALL]), [range("b", "x")]);
    }
}
