//! Sequential scan of a WAL segment that has no index: reads groups in order, up to the first incomplete one.

use super::commit_marker::LastCommit;
use super::group::{GroupHeader, HEADER_BYTES, check_segment_header, later_group_in};
use super::index::Index;
use crate::format::{LogName, LogRecord};
use bytes::Bytes;
use common::store::{SharedStore, failed};
use common::{Error, Result};
use object_store::ObjectStoreExt;
use object_store::path::Path;

/// Bytes that are read at once, unless a group is larger.
const READ_BYTES: u64 = 4 << 20;
/// A segment's header is shorter.
const SEGMENT_HEADER_BYTES: u64 = 256;

/// Where, and what is wrong there.
type Damage = (u64, String);

pub(super) fn damaged(path: &Path, at: u64, why: &str) -> Error {
    Error::corrupt(format!("log segment '{path}' at offset {at}: {why}"))
}

/// What the whole groups of a file of `size` bytes hold. Damage after `last` that no later group follows is a torn tail: it was never
/// acknowledged, and is cut.
///
/// # Errors
/// `Corrupt`, naming file and offset, `Unavailable`.
pub(super) async fn scan(store: &SharedStore, path: &Path, size: u64, segment: (LogName, u64), last: Option<&LastCommit>) -> Result<Index> {
    let mut file = Window { store, path, size, at: 0, bytes: Bytes::new() };
    let head = file.read(0, SEGMENT_HEADER_BYTES).await?;
    let mut next = match check_segment_header(&head, segment.0, segment.1) {
        Ok(length) => Some(length as u64),
        Err(e) => file.torn(0, 0, 0, &e.message).await?,
    };
    let (mut index, mut number, mut end) = (Index::default(), 0, 0);
    while let Some(at) = next {
        (number, end) = (number + 1, at);
        next = group(&mut file, at, number, &mut index).await?;
    }
    if let Some(last) = last.filter(|last| last.segment == segment.1 && last.group >= number) {
        return Err(damaged(path, end, &format!("acknowledged writes are damaged or cut off: {}", last.remedy())));
    }
    tracing::warn!(
        segment = %path,
        offset = end,
        "recovering a WAL that was not closed: if its volume is a snapshot or a copy, send the writes since that was taken again"
    );
    Ok(index)
}

/// Reads the group at `at`; the offset of the next, `None` at the end.
async fn group(file: &mut Window<'_>, at: u64, number: u64, index: &mut Index) -> Result<Option<u64>> {
    let start = file.read(at, HEADER_BYTES as u64).await?;
    let Some(header) = GroupHeader::decode(&start) else {
        return file.torn(at, at, number, "no group header").await;
    };
    if header.number != number {
        return Err(damaged(file.path, at, &format!("found group {}, expected group {number}", header.number)));
    }
    let (body_at, length) = (at + HEADER_BYTES as u64, u64::from(header.length));
    if body_at + length > file.size {
        return file.torn(at, body_at, number, "the group is cut short").await;
    }
    let body = file.read(body_at, length).await?;
    if crc32c::crc32c(&body) != header.crc {
        return file.torn(at, body_at + length, number, "checksum mismatch").await;
    }
    if header.is_end() {
        // Without a footer behind it, else nobody scans: the last write was torn, and says nothing new.
        return file.torn(at, body_at + length, number, "the end of the segment has no footer").await;
    }
    note_records(&body, body_at, header.count, index).map_err(|(at, why)| damaged(file.path, at, &why))?;
    Ok(Some(body_at + length))
}

fn note_records(body: &[u8], body_at: u64, count: u32, index: &mut Index) -> Result<(), Damage> {
    let mut at = 0;
    for _ in 0..count {
        let (part, length) = LogRecord::peek(&body[at..]).map_err(|e| (body_at + at as u64, e.message))?;
        let start = body_at + at as u64;
        index.add(part, start..start + length as u64);
        at += length;
    }
    if at == body.len() { Ok(()) } else { Err((body_at + at as u64, "bytes after the last record of the group".into())) }
}

/// A file that is read forward.
struct Window<'a> {
    store: &'a SharedStore,
    path: &'a Path,
    size: u64,
    /// Where `bytes` lies.
    at: u64,
    bytes: Bytes,
}

impl Window<'_> {
    /// `length` bytes at `at`, fewer at the file's end.
    async fn read(&mut self, at: u64, length: u64) -> Result<Bytes> {
        let end = at.saturating_add(length).min(self.size);
        if at >= end {
            return Ok(Bytes::new());
        }
        if at < self.at || end > self.at + self.bytes.len() as u64 {
            let ahead = end.max((at + READ_BYTES).min(self.size));
            self.bytes = self.store.get_range(self.path, at..ahead).await.map_err(|e| failed("read", self.path, &e))?;
            self.at = at;
        }
        let (from, to) = ((at - self.at) as usize, (end - self.at) as usize);
        let read = self.bytes.get(from..to).ok_or_else(|| Error::unavailable(format!("'{}' has become shorter", self.path)))?;
        Ok(self.bytes.slice_ref(read))
    }

    /// Damage at `at` is a torn tail if no group later than `number` begins at or after `from`.
    async fn torn(&mut self, at: u64, from: u64, number: u64, why: &str) -> Result<Option<u64>> {
        let (mut from, is_unwritten) = (from, self.read(at, HEADER_BYTES as u64).await?.iter().all(|byte| *byte == 0));
        while from < self.size {
            // Overlapping, so that a header across two reads is seen.
            let bytes = self.read(from, READ_BYTES + HEADER_BYTES as u64).await?;
            if later_group_in(&bytes, number) {
                return Err(damaged(self.path, at, why));
            }
            from += READ_BYTES;
        }
        if !is_unwritten {
            tracing::warn!(segment = %self.path, offset = at, why, "the last commit of a WAL is incomplete");
        }
        Ok(None)
    }
}
