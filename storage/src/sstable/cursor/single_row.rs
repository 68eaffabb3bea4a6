//! The slow path of a point lookup: reads one row through a cursor on each section.

use super::BlockCursor;
use crate::raw::{RawRow, Scan};
use crate::sstable::Section;
use crate::sstable::reader::Reader;
use common::Result;
use common::key::KeyRange;
use std::sync::Arc;

impl Reader {
    pub(in crate::sstable) async fn row_by_cursors(&self, key: &[u8], scan: &Scan) -> Result<Option<RawRow>> {
        let scan = Arc::new(Scan { reverse: false, ..scan.of_ranges(vec![KeyRange::single(key)]) });
        let mut row = RawRow::default();
        for section in [Section::Cells, Section::Deletes] {
            // Boxed, for a cursor is large and this is rare.
            let mut cursor = Box::new(BlockCursor::new(self, section, scan.clone()));
            if let Some(found) = cursor.next().await? {
                row.join(found);
            }
        }
        Ok((!row.is_empty()).then_some(row))
    }
}
