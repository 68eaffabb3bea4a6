//! Table backups: copies of a snapshot's objects in a separate folder, from which any cluster can restore the table.
//!
//! ```text
//! backup.json                             written last: the backup exists only once this does
//! {cluster}-{procedure}/manifest/{tablet} a tablet's manifest at one seq
//! {cluster}-{procedure}/sst/{name}        an SSTable
//! ```
//!
//! `backup.json` holds the [`Backup`], which lists every object with its size and CRC-32C. A restore verifies both. Object names contain
//! the procedure id, so the leftovers of an interrupted backup are never mistaken for part of another backup.

use super::document;
use super::location::Location;
use super::seal::Key;
use crate::state::{Protection, TableRestore};
use bytes::Bytes;
use common::ids::{ProcedureId, Seq, TabletId};
use common::key::KeyRange;
use common::objects::SstableName;
use common::schema::{Table, TableKind};
use common::store::{Creation, SharedStore, create_if_absent, get_opt};
use common::time::Micros;
use common::{Error, Result};
use object_store::path::Path;
use protocol::rpc::master::{BackedUpDefinition, BackupContents, BackupPart, Command};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const FORMAT: u32 = 1;
/// The format of the backups of system tables, and of derived tables other than roll-ups.
const ANY_TABLE_FORMAT: u32 = 2;
pub(super) const DOCUMENT: &str = "backup.json";

/// What a backup holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backup {
    /// The cluster and the procedure that made it: the folder of its objects.
    pub backup: String,
    /// All that was acknowledged before is in it.
    pub begun_at: Micros,
    /// Nothing written after is in it.
    pub taken_at: Micros,
    /// The table.
    pub table: Table,
    /// Its watermark.
    pub watermark: Option<Micros>,
    /// In key order; they cover all keys.
    pub parts: Vec<Part>,
    /// Every SSTable that the parts' manifests name, once.
    pub sstables: Vec<Sstable>,
    /// Of a derived table other than a roll-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<Box<BackedUpDefinition>>,
    /// A cluster backup has it in its state. A stored document may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<Box<Protection>>,
}

/// A tablet at one seq.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Part {
    /// The tablet that it was.
    pub tablet: TabletId,
    /// The rows that count.
    pub range: KeyRange,
    /// The newest row mutation in it.
    pub seq: Seq,
    /// Its manifest.
    pub manifest: BackupObject,
}

/// A copied SSTable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sstable {
    /// As manifests name it.
    pub name: SstableName,
    /// Its copy.
    pub object: BackupObject,
}

/// An object in a backup, with its size and checksum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupObject {
    /// Within the backup's folder.
    pub path: String,
    /// Bytes.
    pub size: u64,
    /// Of all of them.
    pub crc32c: u32,
    /// The bytes of an object that a restore has built from the archive, and that no store has.
    #[serde(skip)]
    pub content: Option<Bytes>,
}

impl BackupObject {
    /// The object at `path` with this content.
    #[must_use]
    pub fn of(path: String, bytes: &[u8]) -> Self {
        Self { path, size: bytes.len() as u64, crc32c: crc32c::crc32c(bytes), content: None }
    }
}

/// The name of a procedure's backup, and the folder of its objects.
#[must_use]
pub fn name_of(cluster: &str, procedure: ProcedureId) -> String {
    format!("{cluster}-{procedure}")
}

impl Backup {
    /// Where the manifest of a tablet lies.
    #[must_use]
    pub fn manifest_path(backup: &str, tablet: TabletId) -> String {
        format!("{backup}/manifest/{tablet}")
    }

    /// Where the copy of an SSTable lies.
    #[must_use]
    pub fn sstable_path(backup: &str, name: &SstableName) -> String {
        format!("{backup}/sst/{}-{}-{}", name.home, name.epoch, name.number)
    }

    /// What the state machine must know of it.
    #[must_use]
    pub fn contents(&self) -> BackupContents {
        let parts = self.parts.iter().map(|p| BackupPart { tablet: p.tablet, range: p.range.clone(), seq: p.seq });
        let (backup, table, watermark) = (self.backup.clone(), self.table.clone(), self.watermark);
        BackupContents {
            backup,
            table,
            watermark,
            parts: parts.collect(),
            definition: self.definition.clone(),
            selection: None,
            warning: None,
        }
    }

    /// The command that restores it from `location`.
    ///
    /// # Errors
    /// As [`TableRestore::command`].
    pub fn restore(&self, location: String, key_file: Option<&std::path::Path>, request: TableRestore<'_>) -> Result<Command> {
        let protection = self.protection.as_deref().cloned().map(|found| found.opened(|sealed| Key::load(key_file)?.open(sealed, &[])));
        let mut contents = self.contents();
        request.of_backup(&mut contents, protection.as_ref(), self.begun_at)?.command(location, contents)
    }

    /// Its manifests and SSTables.
    pub fn objects(&self) -> impl Iterator<Item = &BackupObject> {
        self.parts.iter().map(|part| &part.manifest).chain(self.sstables.iter().map(|sstable| &sstable.object))
    }

    /// The copies of its SSTables, by name.
    #[must_use]
    pub fn sstable_objects(&self) -> BTreeMap<SstableName, &BackupObject> {
        self.sstables.iter().map(|sstable| (sstable.name, &sstable.object)).collect()
    }

    fn encode(&self) -> Result<Vec<u8>> {
        let is_newer = self.definition.is_some() || self.table.kind == TableKind::System;
        document::encode(if is_newer { ANY_TABLE_FORMAT } else { FORMAT }, self)
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let backup: Self = document::decode(bytes, &[FORMAT, ANY_TABLE_FORMAT])?;
        backup.check()?;
        Ok(backup)
    }

    /// Its parts cover all keys once.
    fn check(&self) -> Result<()> {
        let joined = self.parts.windows(2).all(|w| w[0].range.end.as_ref() == Some(&w[1].range.start));
        let begins = self.parts.first().is_some_and(|p| p.range.start.is_empty());
        let ends = self.parts.last().is_some_and(|p| p.range.end.is_none());
        if begins && joined && ends { Ok(()) } else { Err(Error::corrupt("its parts do not cover the table's keys exactly once")) }
    }
}

/// The finished backup at a place.
///
/// # Errors
/// `NotFound` if there is none, `Corrupt` if its document is damaged, `InvalidArgument` for a URL of another kind, `Unavailable`.
pub async fn read(location: &str) -> Result<Backup> {
    let found = read_document(&open(location).await?, location).await?.ok_or_else(|| no_backup(location))?;
    Backup::decode(&found).map_err(|e| e.context(format!("object '{DOCUMENT}' of the backup at '{location}'")))
}

/// The store of a place. No folder is created.
///
/// # Errors
/// `NotFound` if the folder does not exist; `InvalidArgument` for a URL of another kind, or a relative folder: masters run
/// elsewhere; `FailedPrecondition` for an unusable folder; `Unavailable`.
pub async fn open(location: &str) -> Result<SharedStore> {
    Location::of_backup(location).await?.open()?.ok_or_else(|| no_backup(location))
}

fn no_backup(location: &str) -> Error {
    Error::not_found(format!(
        "'{location}' holds no finished backup of a table: it has no '{DOCUMENT}'; for a cluster backup, name a table with --table"
    ))
}

async fn read_document(backup_store: &SharedStore, location: &str) -> Result<Option<Bytes>> {
    get_opt(backup_store, &Path::from(DOCUMENT)).await.map_err(|e| e.context(format!("backup location '{location}'")))
}

/// Makes a backup whole: all that it names must be there.
///
/// # Errors
/// `AlreadyExists` if another backup has come to be there, `Unavailable`: it can be repeated.
pub async fn finish(backup_store: &SharedStore, backup: &Backup) -> Result<()> {
    let Creation::Exists(there) = create_if_absent(backup_store, &Path::from(DOCUMENT), backup.encode()?.into()).await? else {
        return Ok(());
    };
    // An attempt whose answer was lost, maybe an earlier leader's.
    if Backup::decode(&there)?.backup == backup.backup {
        return Ok(());
    }
    Err(Error::already_exists("another backup was written to that location in the meantime: choose another folder"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::{check_destination, open_destination};
    use common::ErrorKind;
    use common::ids::TableId;
    use common::schema::TableSpec;
    use protocol::config::MasterConfig;

    fn backup() -> Backup {
        let stored = |path: &str| BackupObject { path: path.into(), size: 3, crc32c: 7, content: None };
        let part = |tablet, range| Part { tablet: TabletId(tablet), range, seq: Seq(9), manifest: stored("c-1/manifest/4") };
        let m = Bytes::from_static(b"m");
        Backup {
            backup: name_of("c", ProcedureId(1)),
            begun_at: Micros(1),
            taken_at: Micros(2),
            table: Table::create(TableId(3), TableKind::Raw, TableSpec::named("a.b")).unwrap(),
            watermark: Some(Micros(5)),
            parts: vec![part(4, KeyRange::new("", Some(m.clone()))), part(5, KeyRange::new(m, None))],
            sstables: Vec::new(),
            definition: None,
            protection: None,
        }
    }

    #[test]
    fn a_document_comes_back_and_every_changed_byte_is_noticed() {
        let bytes = backup().encode().unwrap();
        assert_eq!(Backup::decode(&bytes).unwrap(), backup());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            // A changed name of a field that is read, a digit, a letter: whatever it is, it is not taken for the same backup.
            assert!(Backup::decode(&damaged).is_err(), "byte {at}");
        }
        let holed = Backup { parts: backup().parts[..1].to_vec(), ..backup() };
        assert_eq!(Backup::decode(&holed.encode().unwrap()).unwrap_err().kind, ErrorKind::Corrupt);
    }

    #[tokio::test]
    async fn a_place_has_one_backup() {
        let dir = tempfile::tempdir().unwrap();
        let location = format!("file://{}/b", dir.path().display());
        let config = MasterConfig::new("127.0.0.1:0".parse().unwrap(), dir.path().join("master"), "s3://bucket/prefix".to_owned());
        let check_free = async |location: &str| check_destination(location, &config).await;
        assert_eq!(read(&location).await.unwrap_err().kind, ErrorKind::NotFound);
        check_free(&location).await.unwrap();
        assert!(!dir.path().join("b").exists());
        let backup_store = open_destination(&location, &config, "c-1").await.unwrap();
        finish(&backup_store, &backup()).await.unwrap();
        finish(&backup_store, &backup()).await.unwrap();
        assert_eq!(read(&location).await.unwrap(), backup());
        assert_eq!(check_free(&location).await.unwrap_err().kind, ErrorKind::AlreadyExists);
        let other = Backup { backup: "d-1".into(), ..backup() };
        assert_eq!(finish(&backup_store, &other).await.unwrap_err().kind, ErrorKind::AlreadyExists);
        assert_eq!(check_free("backups/today").await.unwrap_err().kind, ErrorKind::InvalidArgument);
    }
}
