//! Index scans: replaces the key ranges of a query's scan by the candidate rows that an index gives for its filters.
//!
//! The index is read while the physical plan is made. The result is an ordinary tablet scan with all its predicates, so row order,
//! aggregate pushdown, distribution and access policies work as they do without an index.

use super::path::{MIN_SEEK_LIMIT, seek_limit};
use crate::filter_pushdown::PushedFilters;
use crate::versions::Versions;
use cluster_client::rows::ranges::intersection;
use cluster_client::{IndexProbe, IndexReader, IndexSkipped};
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::Table;
use common::version::VersionMap;
use std::fmt;
use std::sync::Arc;

/// A query scans if it would seek more than one row of this many. Denser seeks decode nearly every block anyway.
pub(super) const ROWS_PER_SEEK: u64 = 256;

/// An index that promises fewer rows than the key ranges of a scan.
#[derive(Debug)]
pub(crate) struct IndexFilter {
    probe: IndexProbe,
    /// The scan reads only a part of the table without the index.
    is_narrowed: bool,
}

/// The result of reading an index for one scan.
#[derive(Clone, Debug)]
pub(crate) struct IndexOutcome {
    name: String,
    skipped: Option<IndexSkipped>,
    pub(crate) rows_read: u64,
}

impl IndexFilter {
    /// The index for these filters. `None` if there is none, or if the row key serves them as well.
    pub(crate) fn choose(versions: &Versions, table: &Table, pushed: &PushedFilters) -> Option<Self> {
        let (listed, covered) = pushed.key_columns();
        if listed == table.key_schema().unsalted().len().max(1) {
            return None;
        }
        let probe = versions.cluster().index_probe(table, &pushed.all_predicates())?;
        let columns = probe.columns();
        let is_better = columns.iter().any(|column| !covered.contains(column))
            && covered[..listed].iter().all(|column| columns.contains(column))
            && (probe.equalities > 0 || covered.is_empty());
        is_better.then(|| Self { probe, is_narrowed: pushed.narrows_scan() })
    }

    /// The columns that restrict the search, if the index is declared. Whether an automatic one exists depends on the table's size.
    pub(crate) fn declared_columns(&self, table: &Table) -> Option<Vec<String>> {
        table.spec.indexes.iter().any(|declared| declared.columns == self.probe.index.columns).then(|| self.probe.columns().to_vec())
    }

    /// The parts of the scan's ranges that can hold matching rows at version `at`. `None` if it must read all of them.
    pub(crate) async fn read(
        self,
        versions: &Versions,
        table: &Arc<Table>,
        at: &VersionMap,
        scan: &ReadSpec,
    ) -> (Option<Vec<KeyRange>>, IndexOutcome) {
        // The cost of such a scan is unknown and may be low, so little is spent on the index.
        let limit = if self.is_narrowed || scan.row_limit > 0 {
            MIN_SEEK_LIMIT
        } else {
            let rows = versions.sizes(table).await.map_or(0, |tablets| tablets.iter().map(|(_, status)| status.row_estimate).sum());
            seek_limit(rows, ROWS_PER_SEEK)
        };
        let IndexProbe { index, entries, .. } = self.probe;
        let (name, reader) = (index.name.clone(), IndexReader::new(versions.cluster().clone(), table.clone(), index, at.clone()));
        let Some(reader) = reader.aged_at(versions.aged_at) else {
            return (None, IndexOutcome { name, skipped: Some(IndexSkipped::Unavailable), rows_read: 0 });
        };
        let ranges = reader.candidates(entries, limit).await.map(|ranges| intersection(ranges, scan.ranges.clone()));
        let skipped = ranges.as_ref().err().copied();
        (ranges.ok(), IndexOutcome { name, skipped, rows_read: reader.rows_read() })
    }
}

impl fmt::Display for IndexOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.skipped {
            None => write!(f, "index={}", self.name),
            Some(reason) => write!(f, "index {} skipped ({reason})", self.name),
        }
    }
}
