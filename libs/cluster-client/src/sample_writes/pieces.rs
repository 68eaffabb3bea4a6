//! Cuts the samples of a batch, given by their ascending positions, into requests.

use common::ids::TabletId;
use common::{Error, Result};
use protocol::catalog::Tablet;
use series_model::{Composite, SampleBatch};

/// A tablet inserts a piece under one lock, so this bounds the wait of its readers.
const MAX_PIECE_SAMPLES: usize = 1 << 16;
/// Bytes of names, labels and histograms in a piece, before compression.
const MAX_PIECE_TEXT_BYTES: usize = 16 << 20;

/// Groups samples by tablet, and keeps their order. `tablets` are all of a table, in key order.
pub(super) fn by_tablet(batch: &SampleBatch, samples: Vec<u32>, tablets: &[Tablet]) -> Result<Vec<(TabletId, Vec<u32>)>> {
    let (first, later) = tablets.split_first().ok_or_else(|| Error::unavailable("the table has no tablets yet"))?;
    if later.is_empty() {
        return Ok(vec![(first.id, samples)]);
    }
    let boundaries: Vec<&[u8]> = later.iter().map(|tablet| &tablet.range.start[..]).collect();
    let mut routed: Vec<_> = batch.partition(&boundaries).into_iter().map(|(part, all)| (tablets[part].id, all)).collect();
    if samples.len() < batch.len() {
        routed.iter_mut().for_each(|(_, all)| all.retain(|position| samples.binary_search(position).is_ok()));
    }
    routed.retain(|(_, samples)| !samples.is_empty());
    Ok(routed)
}

/// How many of these samples go into the first request.
pub(super) fn first_length(batch: &SampleBatch, samples: &[u32]) -> usize {
    let most = samples.len().min(MAX_PIECE_SAMPLES);
    if batch.memory_bytes() <= MAX_PIECE_TEXT_BYTES {
        return most;
    }
    let mut bytes = 0;
    let fits = |position: &&u32| {
        let sample = batch.get(**position as usize);
        bytes += sample.name.len() + sample.labels.len() + batch.composite(**position).map_or(0, Composite::memory_bytes);
        bytes <= MAX_PIECE_TEXT_BYTES
    };
    samples[..most].iter().take_while(fits).count().max(1)
}
