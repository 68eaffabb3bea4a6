//! Backup verification: reads every object of a backup, and compares it with the list.

use super::archive::usable_cuts;
use super::points::PointReader;
use super::repository::{List, Repository};
use super::write::marker_of;
use crate::backup::table::BackupObject;
use crate::backup::transfer::{self, MAX_CONCURRENT_COPIES, Progress};
use bytes::Bytes;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;

/// The problems of one backup that its result names.
const MAX_NAMED: usize = 5;

/// Verifies backups of one repository. An object that several of them share is read once.
pub struct Verifier {
    repository: Repository,
    progress: Progress,
    /// The problem of each object that was read.
    seen: BTreeMap<String, Option<String>>,
}

impl Verifier {
    /// A verifier that reads at the rate of `progress`.
    #[must_use]
    pub fn new(repository: Repository, progress: Progress) -> Self {
        Self { repository, progress, seen: BTreeMap::new() }
    }

    /// What is missing or damaged in a backup, or `None`.
    ///
    /// # Errors
    /// `Unavailable`; `FailedPrecondition` for the key.
    pub async fn verify(&mut self, id: &str) -> Result<Option<String>> {
        let list = match self.read_metadata(id).await {
            Ok(list) => list,
            Err(e) => return damage(e),
        };
        let unseen = list.objects().filter(|object| !self.seen.contains_key(&object.path));
        let unseen: BTreeMap<String, BackupObject> = unseen.map(|object| (object.path.clone(), object.clone())).collect();
        self.progress.expect(unseen.len());
        let (store, progress) = (&self.repository.store, &self.progress);
        let check = |object: BackupObject| async move {
            let problem = transfer::check(store, &object, progress).await.map_or_else(damage, |()| Ok(None))?;
            Ok::<_, Error>((object.path, problem))
        };
        let checks = stream::iter(unseen.into_values()).map(check).buffer_unordered(MAX_CONCURRENT_COPIES);
        let checked: Vec<(String, Option<String>)> = checks.try_collect().await?;
        self.seen.extend(checked);
        let damaged = list.objects().filter_map(|object| Some((&object.path, self.seen.get(&object.path)?.as_ref()?)));
        let mut problems: Vec<String> = damaged.collect::<BTreeMap<_, _>>().into_values().cloned().collect();
        let mut reader = PointReader::new(&self.repository);
        for point in &list.points {
            problems.extend(reader.versions(point).await.map_or_else(damage, |_| Ok(None))?);
        }
        problems.dedup();
        let more = problems.len().saturating_sub(MAX_NAMED);
        problems.truncate(MAX_NAMED);
        problems.extend((more > 0).then(|| format!("and {more} more objects")));
        Ok((!problems.is_empty()).then(|| problems.join("; ")))
    }

    /// What is missing or damaged in the newest cut of the archive, or `None`.
    ///
    /// # Errors
    /// As [`Self::verify`].
    pub async fn verify_archive(&self) -> Result<Option<String>> {
        self.read_newest_cut().await.map_or_else(|e| damage(e.context("the archive is damaged until the next backup")), |()| Ok(None))
    }

    async fn read_newest_cut(&self) -> Result<()> {
        let repository = &self.repository;
        let newest = repository.summaries(repository.ids().await?).await?.pop();
        let Some(name) = usable_cuts(repository, newest.as_slice()).await?.pop() else { return Ok(()) };
        let cut = name.read(repository).await?;
        cut.check_tails(repository).await?;
        for sstable in cut.sstables {
            if !self.seen.contains_key(&sstable.object.path) {
                self.progress.expect(1);
                transfer::check(&repository.store, &sstable.object, &self.progress).await?;
            }
        }
        Ok(())
    }

    async fn read_metadata(&self, id: &str) -> Result<List> {
        let list = self.repository.list(&self.repository.document(id).await?).await?;
        self.repository.state(&list).await?;
        self.repository.ledger_for(&list).await?;
        Ok(list)
    }

    /// Has the next backup copy the damaged objects again, if the cluster still has them. That repairs the older backups too.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn request_repairs(&self) -> Result<()> {
        let damaged: Vec<String> = self.seen.iter().filter(|(_, problem)| problem.is_some()).map(|(path, _)| path.clone()).collect();
        for path in damaged {
            self.repository.write(&marker_of(&path), Bytes::from(path)).await?;
        }
        Ok(())
    }
}

fn damage(error: Error) -> Result<Option<String>> {
    if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) { Ok(Some(error.message)) } else { Err(error) }
}
