//! History ids: tie a position, such as a feed cursor or a page token, to the sequence of writes that it was taken from.
//!
//! A restore rewinds a table, and later writes reuse its seqs. A position from before the restore would then skip rows silently.
//! Each position therefore carries a [`History`], which these facts determine:
//!
//! - the cluster id;
//! - the record [`CLUSTER`], which each restore of the masters' state replaces;
//! - the record [`table_key`], which each restore of that table replaces;
//! - the record [`STARTS`], which tells a folder of `stele up` from its copies.

use super::{Catalog, RecordWrite};
use common::Result;
use common::ids::TableId;
use serde::{Deserialize, Serialize};

/// The record of the last restore of the masters' state.
pub const CLUSTER: &str = "history/cluster";
/// The record with a random id for each recent start of `stele up`, oldest first. A copy of the folder lacks the later ones.
pub const STARTS: &str = "history/starts";
/// The starts that [`STARTS`] keeps. A position that was issued before the oldest one fails.
pub const MAX_STARTS: usize = 1024;

/// The record of the last restore of one table.
#[must_use]
pub fn table_key(table: TableId) -> String {
    format!("history/tables/{table}")
}

/// The write that appends a start to the ids in [`STARTS`].
///
/// # Errors
/// `Internal` if the list has no JSON form.
pub fn append_start(mut starts: Vec<u32>, id: std::num::NonZeroU32) -> Result<RecordWrite> {
    starts.push(id.get());
    RecordWrite::put(STARTS, &&starts[starts.len().saturating_sub(MAX_STARTS)..])
}

/// The history of one table. The default stands for a position that names none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// A hash of the cluster id and the restores; 0 if unknown.
    pub lineage: u64,
    /// The start of `stele up` that issued the position; 0 in a cluster of separate roles.
    pub start: u32,
}

impl History {
    /// The history that new positions in a table belong to.
    #[must_use]
    pub fn of(catalog: &Catalog, table: TableId) -> Self {
        Self { lineage: lineage(catalog, table), start: starts(catalog).last().copied().unwrap_or(0) }
    }

    /// Whether the table still has every write that a position of this history has seen.
    #[must_use]
    pub fn continues_in(self, catalog: &Catalog, table: TableId) -> bool {
        let is_same = match self.lineage {
            0 => restores(catalog, table) == [None, None],
            named => named == lineage(catalog, table),
        };
        is_same && (self.start == 0 || starts(catalog).contains(&self.start))
    }
}

fn starts(catalog: &Catalog) -> Vec<u32> {
    catalog.record(STARTS).and_then(|record| record.parse().ok()).unwrap_or_default()
}

fn restores(catalog: &Catalog, table: TableId) -> [Option<&str>; 2] {
    [catalog.record(CLUSTER), catalog.record(&table_key(table))].map(|record| record.map(|record| record.value.0.as_str()))
}

/// FNV-1a. Positions store the result, so the function never changes.
fn lineage(catalog: &Catalog, table: TableId) -> u64 {
    let Some(cluster) = &catalog.cluster else { return 0 };
    let [masters, own] = restores(catalog, table).map(Option::unwrap_or_default);
    let bytes = [cluster.as_str(), masters, own].into_iter().flat_map(|part| part.bytes().chain([0]));
    bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Record;
    use common::time::Micros;
    use std::sync::Arc;

    const TABLE: TableId = TableId(7);

    fn cluster(id: &str) -> Catalog {
        Catalog { cluster: Some(id.into()), ..Catalog::default() }
    }

    fn with(catalog: &Catalog, RecordWrite { key, value, .. }: RecordWrite) -> Catalog {
        let record = Record { key: key.clone(), value: value.unwrap(), version: 1, written_at: Micros(1) };
        Catalog { records: catalog.records.update(key, Arc::new(record)), ..catalog.clone() }
    }

    fn started(catalog: &Catalog, id: u32) -> Catalog {
        with(catalog, append_start(starts(catalog), id.try_into().unwrap()).unwrap())
    }

    #[test]
    fn every_restore_ends_a_history_and_the_positions_of_earlier_releases() {
        let first = cluster("a");
        let (named, released) = (History::of(&first, TABLE), History::default());
        let other_table = with(&first, RecordWrite::put(table_key(TableId(8)), &1).unwrap());
        assert!(named.continues_in(&other_table, TABLE) && released.continues_in(&other_table, TABLE));
        assert!(!named.continues_in(&cluster("b"), TABLE));
        for key in [CLUSTER.to_owned(), table_key(TABLE)] {
            let once = with(&first, RecordWrite::put(key.as_str(), &1).unwrap());
            assert!(!named.continues_in(&once, TABLE) && !released.continues_in(&once, TABLE), "{key}");
            let after = History::of(&once, TABLE);
            assert!(after.continues_in(&once, TABLE) && !after.continues_in(&with(&once, RecordWrite::put(key, &2).unwrap()), TABLE));
        }
    }

    #[test]
    fn a_position_survives_restarts_but_not_a_return_to_a_copy() {
        let copy = started(&cluster("a"), 1);
        let original = started(&copy, 2);
        let (early, late) = (History::of(&copy, TABLE), History::of(&original, TABLE));
        assert!(late.continues_in(&started(&original, 3), TABLE));
        assert!(early.continues_in(&started(&copy, 4), TABLE) && !late.continues_in(&started(&copy, 4), TABLE));
        let many = (10..10 + MAX_STARTS as u32).fold(original, |catalog, id| started(&catalog, id));
        assert_eq!(starts(&many).len(), MAX_STARTS);
    }
}
