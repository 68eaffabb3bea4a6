//! The files of one session on a replica.
//!
//! A file is named `{server}-{incarnation}-{session}-{after}`, where `after` is the last entry of the earlier files, or 0. It holds
//! groups in the framing of `wal::group`, one for each sync. The newest file always stays, as proof that the volume has the session.
//!
//! Only the process that began a session appends to it. A restart therefore seals it, and a seal needs no disk space.

use super::disk::{ReplicaDisk, ReplicaFile};
use super::messages::{Entry, SessionId};
use crate::format::LogName;
use crate::wal::group::{GroupHeader, HEADER_BYTES, later_group_in};
use common::envelope::{self, Magic};
use common::ids::{Incarnation, ServerId};
use common::{Error, Result};
use std::collections::BTreeSet;

const MAGIC: Magic = *b"STLE";
const FORMAT: u16 = 1;

/// The session and the `after` in a file's name.
pub(super) fn parse_name(name: &str) -> Option<(SessionId, u64)> {
    let numbers: Vec<u64> = name.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let [server, incarnation, number, after] = numbers[..] else { return None };
    Some((SessionId { log: LogName { server: ServerId(server), incarnation: Incarnation(incarnation) }, number }, after))
}

#[derive(Debug)]
pub(super) struct Session {
    id: SessionId,
    /// The `after` of each file.
    files: BTreeSet<u64>,
    /// `None` once sealed. It is taken out during I/O, so that a failed or cancelled write seals the session too.
    open: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    file: Box<dyn ReplicaFile>,
    groups: u64,
    /// The last entry of the session, or 0.
    last: u64,
}

impl Session {
    /// A sealed session with these files.
    pub(super) fn new(id: SessionId, files: BTreeSet<u64>) -> Self {
        Self { id, files, open: None }
    }

    fn name(&self, after: u64) -> String {
        format!("{}-{}-{}-{after}", self.id.log.server, self.id.log.incarnation, self.id.number)
    }

    /// The files that may hold records.
    pub(super) fn written_files(&self) -> Vec<String> {
        let empty = self.open.as_ref().filter(|open| open.groups == 0).map(|open| open.last);
        self.files.iter().filter(|after| Some(**after) != empty).map(|after| self.name(*after)).collect()
    }

    pub(super) async fn begin_file(&mut self, disk: &dyn ReplicaDisk, after: u64) -> Result<()> {
        let file = disk.create(&self.name(after)).await?;
        self.files.insert(after);
        self.open = Some(OpenFile { file, groups: 0, last: after });
        Ok(())
    }

    fn take_open(&mut self) -> Result<OpenFile> {
        self.open.take().ok_or_else(|| Error::refused("the replica is sealed, or its server has restarted"))
    }

    pub(super) async fn append(&mut self, entries: &[Entry]) -> Result<()> {
        let mut open = self.take_open()?;
        for entry in entries {
            if open.last > 0 && entry.number.checked_sub(1) != Some(open.last) {
                return Err(Error::refused(format!("WAL entry {} does not follow entry {}", entry.number, open.last)));
            }
            open.last = entry.number;
        }
        open.groups += 1;
        let body = envelope::encode_about(MAGIC, FORMAT, &entries, entries.iter().map(Entry::weight).sum())?;
        let header = GroupHeader::of(open.groups, 1, &body)?.encode();
        open.file.append([header.as_slice(), &body].concat()).await?;
        self.open = Some(open);
        Ok(())
    }

    /// Deletes the files without entries after `stored`. A new file begins if the open one has stored entries.
    pub(super) async fn trim(&mut self, disk: &dyn ReplicaDisk, stored: u64) -> Result<()> {
        let open = self.take_open()?;
        if self.files.last().is_some_and(|after| *after < stored.min(open.last)) {
            self.begin_file(disk, open.last).await?;
        } else {
            self.open = Some(open);
        }
        let kept = self.first_needed(stored);
        self.remove_before(disk, kept).await
    }

    fn first_needed(&self, stored: u64) -> u64 {
        self.files.range(..=stored).next_back().copied().unwrap_or(0)
    }

    async fn remove_before(&mut self, disk: &dyn ReplicaDisk, kept: u64) -> Result<()> {
        while let Some(oldest) = self.files.first().copied().filter(|oldest| *oldest < kept) {
            disk.remove(&self.name(oldest)).await?;
            self.files.remove(&oldest);
        }
        Ok(())
    }

    pub(super) async fn remove(&mut self, disk: &dyn ReplicaDisk) -> Result<()> {
        self.open = None;
        self.remove_before(disk, u64::MAX).await
    }

    /// Refuses all further appends, and returns the entries after `stored`. The owner knows that the replica has synced `synced`.
    ///
    /// # Errors
    /// `Corrupt` if entries are damaged or missing. Such a replica must not count towards a seal.
    pub(super) async fn seal(&mut self, disk: &dyn ReplicaDisk, stored: u64, synced: u64) -> Result<Vec<Entry>> {
        self.open = None;
        let newest = self.files.last().copied().ok_or_else(|| Error::corrupt("the replica has no files"))?;
        let mut entries = Vec::new();
        for after in self.files.range(self.first_needed(stored)..) {
            let name = self.name(*after);
            entries.extend(decode_file(&disk.read(&name).await?).map_err(|e| e.context(format!("replica file '{name}'")))?);
        }
        let end = entries.last().map_or(newest, |entry| entry.number.max(newest));
        if end < synced {
            return Err(Error::corrupt(format!(
                "the replica ends at entry {end}, but had synced entry {synced}: its volume is an old copy"
            )));
        }
        entries.retain(|entry| entry.number > stored);
        if !entries.iter().map(|entry| entry.number).eq(stored + 1..=end) {
            return Err(Error::corrupt(format!("the replica lacks some of the entries {} to {end}", stored + 1)));
        }
        Ok(entries)
    }
}

/// The entries of a file, without a torn tail.
fn decode_file(bytes: &[u8]) -> Result<Vec<Entry>> {
    let (mut entries, mut at, mut number) = (Vec::new(), 0, 1);
    while let Some(body) = group_body(&bytes[at..], number) {
        entries.extend(envelope::decode::<Vec<Entry>>(MAGIC, FORMAT, body)?);
        (at, number) = (at + HEADER_BYTES + body.len(), number + 1);
    }
    if later_group_in(&bytes[at..], number) {
        return Err(Error::corrupt(format!("group {number} at offset {at} is damaged")));
    }
    Ok(entries)
}

fn group_body(bytes: &[u8], number: u64) -> Option<&[u8]> {
    let header = GroupHeader::decode(bytes).filter(|header| header.number == number)?;
    bytes.get(HEADER_BYTES..HEADER_BYTES + header.length as usize).filter(|body| crc32c::crc32c(body) == header.crc)
}
