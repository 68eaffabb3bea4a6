//! The files of one session on a replica.
//!
//! A file is named `{server}-{incarnation}-{session}-{after}.v2`, where `after` is the last entry of the earlier files, or 0. It holds
//! groups in the framing of `wal::group`, one for each sync. The newest file always stays, as proof that the volume has the session.
//! The file `end-{server}-{incarnation}-{session}` is the session's `end_marker`.
//!
//! Only the process that began a session appends to it. A restart therefore seals it, and a seal needs no disk space.

use super::disk::{ReplicaDisk, ReplicaFile};
use super::end_marker;
use super::messages::{Entry, SessionId};
use crate::format::LogName;
use crate::wal::group::{GroupHeader, HEADER_BYTES};
use common::envelope::{self, Magic};
use common::ids::{Incarnation, ServerId};
use common::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

const MAGIC: Magic = *b"STLE";
const FORMAT: u16 = 1;
const MARKER_PREFIX: &str = "end-";
/// It tells a session that has lost its end marker from one of the format without markers, even if the file is empty.
const SUFFIX: &str = ".v2";

/// The session and the `after` in a file's name. An end marker has no `after`.
fn parse_name(name: &str) -> Option<(SessionId, Option<u64>)> {
    let of_marker = name.strip_prefix(MARKER_PREFIX);
    let mut numbers: Vec<u64> =
        of_marker.or(name.strip_suffix(SUFFIX)).unwrap_or(name).split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let after = numbers.pop_if(|_| of_marker.is_none());
    let [server, incarnation, number] = numbers[..] else { return None };
    Some((SessionId { log: LogName { server: ServerId(server), incarnation: Incarnation(incarnation) }, number }, after))
}

#[derive(Debug)]
pub(super) struct Session {
    id: SessionId,
    /// The `after` of each file.
    files: BTreeSet<u64>,
    has_marker: bool,
    /// Whether it is of the first format, without an end marker and without [`SUFFIX`].
    is_legacy: bool,
    /// Whether an earlier process has written it.
    pub(super) is_reopened: bool,
    /// `None` once sealed. It is taken out during I/O, so that a failed or cancelled write seals the session too.
    open: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    file: Box<dyn ReplicaFile>,
    marker: Box<dyn ReplicaFile>,
    groups: u64,
    /// The last entry of the session, or 0.
    last: u64,
}

impl Session {
    /// A sealed session without files.
    pub(super) fn new(id: SessionId) -> Self {
        Self { id, files: BTreeSet::new(), has_marker: false, is_legacy: false, is_reopened: false, open: None }
    }

    /// The sealed sessions that these files belong to.
    pub(super) fn from_names(names: &[String]) -> BTreeMap<SessionId, Self> {
        let mut sessions = BTreeMap::new();
        for name in names {
            let Some((id, after)) = parse_name(name) else { continue };
            let session = sessions.entry(id).or_insert_with(|| Self { is_reopened: true, ..Self::new(id) });
            session.files.extend(after);
            session.has_marker |= after.is_none();
            session.is_legacy |= after.is_some() && !name.ends_with(SUFFIX);
        }
        sessions
    }

    fn marker_name(&self) -> String {
        format!("{MARKER_PREFIX}{}-{}-{}", self.id.log.server, self.id.log.incarnation, self.id.number)
    }

    fn name(&self, after: u64) -> String {
        let suffix = if self.is_legacy { "" } else { SUFFIX };
        format!("{}-{}-{}-{after}{suffix}", self.id.log.server, self.id.log.incarnation, self.id.number)
    }

    /// The files that may hold records.
    pub(super) fn written_files(&self) -> Vec<String> {
        let empty = self.open.as_ref().filter(|open| open.groups == 0).map(|open| open.last);
        self.files.iter().filter(|after| Some(**after) != empty).map(|after| self.name(*after)).collect()
    }

    /// Creates the end marker and the first file.
    pub(super) async fn begin(&mut self, disk: &dyn ReplicaDisk) -> Result<()> {
        self.has_marker = true;
        let mut marker = disk.create(&self.marker_name()).await?;
        marker.overwrite(end_marker::encode(0)?).await?;
        self.begin_file(disk, marker, 0).await
    }

    async fn begin_file(&mut self, disk: &dyn ReplicaDisk, marker: Box<dyn ReplicaFile>, after: u64) -> Result<()> {
        let file = disk.create(&self.name(after)).await?;
        self.files.insert(after);
        self.open = Some(OpenFile { file, marker, groups: 0, last: after });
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
        open.marker.overwrite(end_marker::encode(open.last)?).await?;
        self.open = Some(open);
        Ok(())
    }

    /// Deletes the files without entries after `stored`. A new file begins if the open one has stored entries.
    pub(super) async fn trim(&mut self, disk: &dyn ReplicaDisk, stored: u64) -> Result<()> {
        let open = self.take_open()?;
        if self.files.last().is_some_and(|after| *after < stored.min(open.last)) {
            self.begin_file(disk, open.marker, open.last).await?;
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
        self.remove_before(disk, u64::MAX).await?;
        disk.remove(&self.marker_name()).await
    }

    /// Refuses all further appends, and returns the entries after `stored`. The owner knows that the replica has synced `synced`.
    ///
    /// If entries are damaged or missing, it returns those before the first gap, and the damage.
    pub(super) async fn seal(&mut self, disk: &dyn ReplicaDisk, stored: u64, synced: u64) -> Result<(Vec<Entry>, Option<Error>)> {
        self.open = None;
        // The marker is read first, because a cancelled append may still be writing.
        let marker = if self.has_marker { Some(disk.read(&self.marker_name()).await?) } else { None };
        let mut content = Content::default();
        for after in self.files.range(self.first_needed(stored)..) {
            content.add_file(&disk.read(&self.name(*after)).await?)?;
        }
        let end = self.proven_end(&content, marker.as_deref(), synced);
        let unstored = content.entries.into_iter().filter(|entry| entry.number > stored);
        let entries = Vec::from_iter(unstored.zip(stored + 1..).map_while(|(entry, number)| (entry.number == number).then_some(entry)));
        let missing = stored + 1 + entries.len() as u64;
        let gap = |end| (missing <= end).then(|| Error::corrupt(format!("the replica is damaged: it lacks entry {missing} of {end}")));
        Ok((entries, end.map_or_else(Some, gap)))
    }

    /// An entry after which the replica has acknowledged none.
    fn proven_end(&self, content: &Content, marker: Option<&[u8]>, synced: u64) -> Result<u64> {
        let newest = self.files.last().copied().ok_or_else(|| Error::corrupt("the replica is damaged: it has no files"))?;
        let found = content.entries.last().map_or(newest, |entry| entry.number.max(newest));
        fail::fail_point!("trust-damaged-replica", |_| Ok(found));
        let end = match marker {
            Some(bytes) => found.max(end_marker::decode(bytes).map_err(|e| e.context(format!("'{}' is damaged", self.marker_name())))?),
            None if self.is_legacy && !content.has_invalid_bytes => found,
            None => return Err(Error::corrupt("the replica is damaged or torn, and has no end marker")),
        };
        if end < synced {
            return Err(Error::corrupt(format!(
                "the replica ends at entry {end}, but had synced entry {synced}: its volume is an old copy"
            )));
        }
        Ok(end)
    }
}

/// The valid groups at the start of each file.
#[derive(Default)]
struct Content {
    entries: Vec<Entry>,
    /// Something other than zeros follows them.
    has_invalid_bytes: bool,
}

impl Content {
    fn add_file(&mut self, bytes: &[u8]) -> Result<()> {
        let (mut at, mut number) = (0, 1);
        while let Some(body) = group_body(&bytes[at..], number) {
            self.entries.extend(envelope::decode::<Vec<Entry>>(MAGIC, FORMAT, body)?);
            (at, number) = (at + HEADER_BYTES + body.len(), number + 1);
        }
        self.has_invalid_bytes |= bytes[at..].iter().any(|byte| *byte != 0);
        Ok(())
    }
}

fn group_body(bytes: &[u8], number: u64) -> Option<&[u8]> {
    let header = GroupHeader::decode(bytes).filter(|header| header.number == number)?;
    bytes.get(HEADER_BYTES..HEADER_BYTES + header.length as usize).filter(|body| crc32c::crc32c(body) == header.crc)
}
