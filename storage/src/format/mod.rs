//! Stored formats: object names and codecs of durable data. `FORMAT.md` specifies the bytes.
//!
//! - `names`: paths in the object store.
//! - `manifest`: the contents of a manifest.
//! - `history`: the samples that map times to seqs.
//! - `cap`: manifests of earlier versions.
//! - `record`: WAL records.
//! - `row`: row mutations, reduced to tombstones followed by cells.
//! - `rows`: the encoded write batch of a WAL record.
//! - `scrub_record`: the result of a tablet's last scrub.
//! - `slice`: the time slices that partition SSTables.
//! - `sstable_version`: the versions of the SSTable format.

mod cap;
mod history;
mod manifest;
pub mod names;
mod record;
mod row;
mod rows;
mod scrub_record;
mod slice;
mod sstable_version;

pub use common::objects::SstableName;
pub use history::History;
pub use manifest::{ChangeLogRef, LogName, LogPart, MANIFEST_FORMAT, MANIFEST_MAGIC, Manifest, NO_SEGMENT, SstableRef, StagedRef};
pub use record::{DedupEntry, LogBody, LogRecord, Outcome, RECORD_FORMAT, RECORD_MAGIC};
pub use row::{CellKind, Delete, StoredCell, StoredRow};
pub(crate) use row::{combine, integer, integer_bytes, joined};
pub use rows::{CellRef, RowLocation, RowRef, Rows, RowsBuilder};
pub(crate) use rows::{Columns, RowBuffer, Shapes};
pub(crate) use scrub_record::ScrubRecord;
pub use slice::{Slice, SliceKey};
pub use sstable_version::SstableVersion;
