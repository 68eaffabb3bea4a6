//! Log files: SSTables of change records. After a split, both tablets share the files and skip each other's records.

use crate::compaction::{Output, Target};
use crate::format::{SliceKey, SstableRef};
use crate::raw::{RawRow, Scan};
use crate::read::{Merge, Sources};
use crate::sstable::{Reader, Writer};
use common::Result;
use common::ids::{FamilyId, Seq};
use common::key::KeyRange;
use common::version::ChangePosition;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::fmt::Debug;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// Files of one size tier are merged when there are this many.
const MERGE_WIDTH: usize = 8;
/// The size tiers in bytes. Larger files are never merged.
const TIERS: [Range<u64>; 4] = [0..64 << 10, 64 << 10..512 << 10, 512 << 10..4 << 20, 4 << 20..32 << 20];

/// Change records in the order of their positions.
pub(crate) type Records = BoxStream<'static, Result<RawRow>>;

/// The position after a file's last commit.
pub(crate) fn end_of(file: &SstableRef) -> Option<ChangePosition> {
    let last = ChangePosition::decode(&file.keys.as_ref()?.1)?;
    Some(ChangePosition::after_commit(last.time, last.seq))
}

/// The records in a range of encoded positions.
pub(crate) fn read_files<R>(files: Vec<R>, positions: KeyRange) -> Records
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
{
    let scan = Arc::new(Scan { fill_cache: false, ..Scan::all(vec![positions], Seq::MAX) });
    let merge = Merge::new(&Sources { memtables: Vec::new(), sstables: files }, &scan);
    stream::try_unfold(merge, |mut merge| async move {
        let Some(mut record) = merge.next().await? else { return Ok(None) };
        // After a split and a merge, two files can have the same record.
        record.cells.truncate(1);
        Ok(Some((record, merge)))
    })
    .boxed()
}

/// Writes one file, or none if there are no records.
pub(crate) async fn write_file(mut records: Records, target: Target) -> Result<Option<Output>> {
    let Some(first) = records.try_next().await? else { return Ok(None) };
    let mut writer = Writer::new(target.store, (target.names)(), Arc::new(target.layout.untyped()));
    if let Err(e) = copy(&first, records, &mut writer).await {
        writer.abort().await;
        return Err(e);
    }
    let finished = writer.finish().await?;
    Ok(Some(Output { finished, slice: SliceKey::default(), families: vec![FamilyId(1)], event_times: None, late_cells: false, low: true }))
}

async fn copy(first: &RawRow, mut rest: Records, writer: &mut Writer) -> Result<()> {
    writer.add(first).await?;
    while let Some(record) = rest.try_next().await? {
        writer.add(&record).await?;
        tokio::task::coop::consume_budget().await;
    }
    Ok(())
}

/// The oldest files of the first full size tier, or none.
pub(crate) fn pick_merge<R: Deref<Target = Reader> + Clone>(files: &[R]) -> Vec<R> {
    let oldest =
        |tier: &Range<u64>| Vec::from_iter(files.iter().filter(|file| tier.contains(&file.entry().size)).take(MERGE_WIDTH).cloned());
    TIERS.iter().map(oldest).find(|picked| picked.len() == MERGE_WIDTH).unwrap_or_default()
}
