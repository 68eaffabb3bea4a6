//! Lookup joins: the keys of a hash join's build side go in, and the key ranges that the scan of its probe side must read come out.

use super::index_filter::ROWS_PER_SEEK;
use super::path::{Path, Paths, seek_limit};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use common::version::VersionMap;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::{concat, filter, is_not_null};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The lookup of one join column in one scan. All partitions of the scan share it.
#[derive(Debug)]
pub(crate) struct JoinLookup {
    paths: Paths,
    column: [String; 1],
    ranges: OnceCell<Option<Vec<KeyRange>>>,
}

impl JoinLookup {
    /// `None` unless the column leads the row key or an index.
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        table: Arc<Table>,
        (version, aged_at): (VersionMap, Option<Micros>),
        column: &str,
    ) -> Option<Self> {
        let (paths, column) = (Paths::new(cluster, table, version, aged_at), [column.to_owned()]);
        let is_scan = paths.route(&column).path() == Path::Scan;
        (!is_scan).then(|| Self { paths, column, ranges: OnceCell::new() })
    }

    /// The name of the index, or `None` for the row key.
    pub(crate) fn index(&self) -> Option<&str> {
        self.paths.route(&self.column).index.map(|reader| reader.index().name.as_str())
    }

    /// The ranges of the rows that have one of the non-null `keys`, of which about `distinct` differ. `None` if a scan costs less.
    ///
    /// Only the first call reads the index. It passes the number of rows that this took to `record`.
    pub(crate) async fn ranges(&self, keys: &[ArrayRef], distinct: usize, record: impl FnOnce(u64) + Send) -> Option<&[KeyRange]> {
        let ranges = self.ranges.get_or_init(|| async {
            let ranges = self.find(keys, distinct).await;
            record(self.paths.index_rows_read());
            ranges
        });
        ranges.await.as_deref()
    }

    async fn find(&self, keys: &[ArrayRef], distinct: usize) -> Option<Vec<KeyRange>> {
        let tablets = self.paths.cluster.status(&self.paths.table).await.ok()?;
        let limit = seek_limit(tablets.iter().map(|(_, status)| status.row_estimate).sum(), ROWS_PER_SEEK);
        if distinct as u64 > limit {
            return None;
        }
        let keys = concat(&keys.iter().map(|array| array.as_ref()).collect::<Vec<_>>()).ok()?;
        let keys = filter(&keys, &is_not_null(&keys).ok()?).ok()?;
        self.paths.ranges(&self.column, &[keys], limit).await.ok()?
    }
}
