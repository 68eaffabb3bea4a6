//! The change records of a memtable. A range delete becomes one record for each row that it has deleted.
//!
//! Those rows are read at the seq before the delete. That seq is readable until the flush, because the floor never passes the flushed seq.

use super::files::Records;
use super::record::encode;
use crate::format::{Delete, StoredRow};
use crate::memtable::{Commit, Memtable};
use crate::range_delete::RangeDelete;
use crate::raw::Scan;
use crate::read::{Merge, Rules, Sources, View};
use crate::sstable::Reader;
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use common::version::ChangePosition;
use futures::{StreamExt, stream};
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// The records from `from` on. `sources` are all data of the tablet, including `memtable`.
pub(crate) fn read_memtable<R>(memtable: Arc<Memtable>, sources: Sources<R>, rules: Rules, from: ChangePosition) -> Records
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
{
    let first = memtable.commits().seek(&from);
    let commits = (first..).map_while(move |index| memtable.commits().get(index));
    let records = move |(time, commit): (Micros, Commit)| {
        let unread = |seq| if (time, seq) == (from.time, from.seq) { KeyRange::new(from.key.clone(), None) } else { KeyRange::ALL };
        match commit {
            Commit::Row(entry) => {
                let is_unread = unread(entry.seq).contains(entry.row().key());
                stream::iter(is_unread.then(|| encode(time, entry.seq, entry.row().to_stored()))).boxed()
            }
            Commit::Range(delete) => match delete.range.intersect(&unread(delete.seq)) {
                Some(range) => deleted_rows(&sources, rules.clone(), time, RangeDelete { range, seq: delete.seq }),
                None => stream::empty().boxed(),
            },
        }
    };
    stream::iter(commits).flat_map(records).boxed()
}

fn deleted_rows<R>(sources: &Sources<R>, rules: Rules, time: Micros, delete: RangeDelete) -> Records
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
{
    let (seq, before) = (delete.seq, Seq(delete.seq.0.saturating_sub(1)));
    let rows = Merge::new(sources, &Arc::new(Scan { fill_cache: false, ..Scan::all(vec![delete.range], before) }));
    stream::try_unfold((rows, View::whole(rules, time)), move |(mut rows, view)| async move {
        while let Some(row) = rows.next().await? {
            if let Some(row) = view.resolve(row, before) {
                let record = encode(time, seq, StoredRow { key: row.key, deletes: vec![Delete::Row], cells: Vec::new() })?;
                return Ok(Some((record, (rows, view))));
            }
        }
        Ok(None)
    })
    .boxed()
}
