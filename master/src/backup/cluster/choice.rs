//! What a restore reads: the backup that has a target, the state at that target, and the manifests of its tables.

use super::archive::{CutName, StoredCut, usable_cuts};
use super::points::{POLL_TIMEOUT, PointReader};
use super::repository::{List, MAX_CONCURRENT_REQUESTS, Repository};
use crate::backup::capture;
use crate::backup::table::{Backup, Part};
use crate::backup::transfer;
use crate::state::{ClusterState, Ledger, Versions};
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::catalog::backups::{BackupSummary, RestorableTimes};
use protocol::rpc::master::RestoreTarget;
use storage::format::Manifest;

/// The ranges that an error names on each side of a time.
const NAMED_RANGES: usize = 3;

/// The tables that a restore needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needed<'a> {
    All,
    Table(&'a str),
    /// Those that the backup has.
    Available,
}

impl Needed<'_> {
    fn is_in(self, backup: &BackupSummary) -> bool {
        match self {
            Self::All => backup.omitted.is_empty(),
            Self::Table(name) => backup.omitted.iter().all(|omitted| omitted != name),
            Self::Available => true,
        }
    }
}

/// A state of the cluster in a repository.
pub(super) struct Choice {
    pub repository: Repository,
    pub summary: BackupSummary,
    pub list: List,
    /// The newest one of the repository.
    pub ledger: Ledger,
    /// The state at the backup's cut.
    pub cut: ClusterState,
    /// The state to restore: `cut`, or that of a restore point.
    pub state: ClusterState,
    /// The time to restore.
    pub at: Micros,
    /// The time of the restore point, and its versions.
    pub point: Option<(Micros, Versions)>,
    /// The newest backup, if it was asked for but lacks a needed table.
    pub passed_over: Option<BackupSummary>,
    /// Whether the tables are those of a cut in the archive. The backup then adds only its named snapshots.
    pub is_archived: bool,
    /// Whether tables with a `history` are taken at the time itself. Continuous backup keeps to the point, which has whole commits.
    uses_history: bool,
}

/// One table as a restore writes it.
pub(super) struct ChosenTable<'a> {
    pub backup: &'a Backup,
    /// One for each of its parts.
    pub manifests: Vec<Manifest>,
    /// Whether it may lack the writes between the restore point and the time to restore.
    pub is_rounded: bool,
}

impl Choice {
    pub(super) async fn of(repository: Repository, target: &RestoreTarget, needed: Needed<'_>) -> Result<Self> {
        // It tells a wrong location or key from a repository without backups.
        repository.ledger().await?;
        let mut summaries = repository.summaries(repository.ids().await?).await?;
        if let Some(archived) = Box::pin(Self::archived(&repository, &summaries, target, needed)).await? {
            return Ok(archived);
        }
        let mut passed_over = None;
        if *target == RestoreTarget::Newest
            && let Some(last) = summaries.iter().rposition(|backup| needed.is_in(backup))
        {
            passed_over = summaries.split_off(last + 1).pop();
        }
        let archived = if matches!(target, RestoreTarget::Time(_)) { repository.archived_times(&summaries).await? } else { Vec::new() };
        let id = match (backup_for(&summaries, &archived, target), target) {
            (Err(e), RestoreTarget::Time(time)) => match partial_backup_for(&repository, &summaries, *time).await? {
                Some(_) if needed == Needed::All => {
                    Err(Error::not_found(format!("{}; --partial restores some tables to that time", e.message)))
                }
                found => found.ok_or(e),
            },
            (found, _) => found.map(|backup| backup.id.clone()),
        };
        let document = repository.document(&id.map_err(|e| repository.context(e))?).await?;
        let list = repository.list(&document).await?;
        let (ledger, cut, summary) = (repository.ledger_for(&list).await?, repository.state(&list).await?, document.summary);
        // A whole backup has all writes from before it began, and only some later ones.
        let at = if let RestoreTarget::Time(time) = target { summary.begun_at.min(*time) } else { summary.begun_at };
        let is_whole =
            *target != RestoreTarget::Time(at) || !summary.points.iter().chain(&list.partial_times).any(|times| times.contains(at));
        let (point, state) = match list.points.iter().rfind(|point| !is_whole && point.at <= at) {
            None => (None, cut.clone()),
            Some(point) => {
                let (versions, state) = PointReader::new(&repository).whole(point).await?;
                (Some((point.at, versions)), state)
            }
        };
        let uses_history = !state.backups().is_continuous();
        let at = point.as_ref().filter(|_| !uses_history).map_or(at, |(at, _)| *at);
        Ok(Self { repository, summary, list, ledger, cut, state, at, point, passed_over, is_archived: false, uses_history })
    }

    /// The cut of the archive that serves the target better than any backup.
    async fn archived(
        repository: &Repository,
        backups: &[BackupSummary],
        target: &RestoreTarget,
        needed: Needed<'_>,
    ) -> Result<Option<Self>> {
        let time = match target {
            RestoreTarget::Backup(_) => return Ok(None),
            RestoreTarget::Time(time) => Some(*time),
            RestoreTarget::Newest => None,
        };
        let is_rival =
            |backup: &&BackupSummary| needed.is_in(backup) && time.is_none_or(|time| [backup.begun_at, backup.taken_at].contains(&time));
        let rival = backups.iter().rfind(is_rival).map(|backup| backup.begun_at);
        let mut cuts = usable_cuts(repository, backups).await?;
        cuts.retain(|cut| Some(cut.at) > rival && time.is_none_or(|time| cut.serves(time)));
        let (mut passed_over, advice) =
            (None, |e: Error| e.context("cannot read the archive (an earlier --at, or --backup, avoids this cut)"));
        while let Some(name) = cuts.pop() {
            let Some(summary) = name.backup(backups).filter(|_| name.is_complete || passed_over.is_none()) else { continue };
            let cut = name.read(repository).await.map_err(advice)?;
            let lacking =
                BackupSummary { id: format!("of {}", name.at.to_rfc3339()), omitted: cut.omitted.clone(), ..BackupSummary::default() };
            if !needed.is_in(&lacking) {
                passed_over = Some(lacking);
                continue;
            }
            let tables = replay(repository, &name, &cut, needed).await.map_err(advice)?;
            let list =
                List { tables, ledger_version: cut.ledger_version, ..repository.list(&repository.document(&summary.id).await?).await? };
            return Ok(Some(Self {
                ledger: repository.ledger_for(&list).await?,
                repository: repository.clone(),
                summary: summary.clone(),
                list,
                cut: cut.state.clone(),
                state: cut.state,
                at: name.at,
                point: None,
                passed_over,
                is_archived: true,
                uses_history: false,
            }));
        }
        Ok(None)
    }

    /// Every write that was acknowledged before this time is restored.
    pub(super) fn complete_until(&self) -> Micros {
        self.point.as_ref().map_or(self.at, |(at, _)| at.before(POLL_TIMEOUT))
    }

    /// The manifests of a table backup as they are stored, one for each part.
    pub(super) async fn manifests(&self, backup: &Backup) -> Result<Vec<Manifest>> {
        let store = &self.repository.store;
        let read = |part: Part| async move { transfer::read_manifest(store, &part.manifest).await };
        let all = stream::iter(backup.parts.clone()).map(read).buffered(MAX_CONCURRENT_REQUESTS).try_collect().await;
        all.map_err(|e| self.repository.context(e))
    }

    /// A table of the state. `None` if the backup lacks its version.
    pub(super) async fn table(&self, table: &Table) -> Result<Option<ChosenTable<'_>>> {
        let Some(backup) = self.list.tables.iter().find(|backup| backup.table.id == table.id) else { return Ok(None) };
        let stored = self.manifests(backup).await?;
        let at =
            |version: &VersionMap| stored.iter().map(|manifest| capture::at_version(manifest, version)).collect::<Result<Vec<_>>>().ok();
        let committed = self.state.committed_version(table);
        let Some((_, versions)) = self.point.as_ref().filter(|_| table.kind != TableKind::System) else {
            // A source that finds later rows than its checkpoint rolls them back, or copies the table again.
            let manifests = committed.and_then(|version| at(&version)).unwrap_or_else(|| stored.clone());
            return Ok(Some(ChosenTable { backup, manifests, is_rounded: false }));
        };
        let Some(recorded) = versions.0.get(&table.id).filter(|recorded| recorded.history == self.cut.history_of(table.id)) else {
            return Ok(None);
        };
        let exact = self
            .exact_version(backup, &stored)
            .filter(|_| self.uses_history && committed.is_none())
            .and_then(|exact| at(&exact.max(&recorded.version)));
        let is_rounded = self.uses_history && exact.is_none() && committed.is_none();
        Ok(exact.or_else(|| at(&recorded.version)).map(|manifests| ChosenTable { backup, manifests, is_rounded }))
    }

    /// The version at the time to restore, if all tablets know it.
    fn exact_version(&self, backup: &Backup, manifests: &[Manifest]) -> Option<VersionMap> {
        let mut entries = Vec::new();
        for (part, manifest) in backup.parts.iter().zip(manifests) {
            entries.extend_from_slice(manifest.version_at(self.at).ok()?.within(&part.range).entries());
        }
        Some(VersionMap::from_ranges(entries))
    }
}

/// The needed tables of an archived cut.
async fn replay(repository: &Repository, name: &CutName, cut: &StoredCut, needed: Needed<'_>) -> Result<Vec<Backup>> {
    let wanted: Vec<_> = cut.state.tables.values().filter(|table| !matches!(needed, Needed::Table(only) if only != table.name)).collect();
    let mut tables = Vec::new();
    for table in wanted {
        match cut.replay(repository, name, table).await {
            Err(e) if e.kind == ErrorKind::Corrupt && needed == Needed::Available => {}
            replayed => tables.extend(replayed.map_err(|e| e.context(format!("table '{}'", table.name)))?),
        }
    }
    Ok(tables)
}

/// `summaries` are oldest first. The error for a time also names the `archived` times.
fn backup_for<'a>(summaries: &'a [BackupSummary], archived: &[RestorableTimes], target: &RestoreTarget) -> Result<&'a BackupSummary> {
    let newest = summaries.last().ok_or_else(|| Error::not_found("it has no finished backup"))?;
    match target {
        // The summary of an unreadable document has no time, but its id begins with one.
        RestoreTarget::Newest => Ok(summaries.iter().rfind(|other| other.damage.is_some() && other.id > newest.id).unwrap_or(newest)),
        RestoreTarget::Backup(id) => {
            let found = summaries.iter().find(|backup| backup.id == *id);
            found.ok_or_else(|| Error::not_found(format!("it has no backup '{id}'; the newest one is {}", newest.id)))
        }
        RestoreTarget::Time(time) => {
            let whole = summaries.iter().find(|backup| backup.taken_at == *time);
            let found = whole.or_else(|| summaries.iter().find(|backup| backup.points.iter().any(|times| times.contains(*time))));
            found.or_else(|| summaries.iter().find(|backup| backup.begun_at == *time)).ok_or_else(|| outside(summaries, archived, *time))
        }
    }
}

/// The id of the backup that has some tables as of `time`.
async fn partial_backup_for(repository: &Repository, summaries: &[BackupSummary], time: Micros) -> Result<Option<String>> {
    let Some(next) = summaries.iter().find(|backup| backup.begun_at > time) else { return Ok(None) };
    let list = repository.list(&repository.document(&next.id).await?).await?;
    Ok(list.partial_times.iter().any(|times| times.contains(time)).then(|| next.id.clone()))
}

fn outside(summaries: &[BackupSummary], archived: &[RestorableTimes], time: Micros) -> Error {
    let readable = summaries.iter().filter(|backup| backup.damage.is_none());
    let ranges = RestorableTimes::merged(readable.flat_map(|backup| backup.restorable()).chain(archived.iter().copied()));
    let first = ranges.partition_point(|range| range.to < time).saturating_sub(NAMED_RANGES);
    let nearest: Vec<String> = ranges.iter().skip(first).take(2 * NAMED_RANGES).map(ToString::to_string).collect();
    Error::not_found(format!("no backup can restore {}; the nearest restorable times are {}", time.to_rfc3339(), nearest.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_never_rounded_to_a_backup() {
        let backup = |id: &str, taken_at, points: &[(i64, i64)]| BackupSummary {
            id: id.into(),
            taken_at: Micros(taken_at),
            points: points.iter().map(|(from, to)| RestorableTimes { from: Micros(*from), to: Micros(*to) }).collect(),
            ..BackupSummary::default()
        };
        let all = [backup("a", 12, &[]), backup("b", 52, &[(10, 19), (30, 49)])];
        let chosen = |time| backup_for(&all, &[], &RestoreTarget::Time(Micros(time))).ok().map(|backup| backup.id.as_str());
        assert_eq!([9, 11, 12, 20, 49, 51, 52, 53].map(chosen), [None, Some("b"), Some("a"), None, Some("b"), None, Some("b"), None]);
        let unreadable = BackupSummary { damage: Some("checksum mismatch".into()), ..backup("c", 0, &[]) };
        let with_damage = [unreadable, all[0].clone(), all[1].clone()];
        assert_eq!(backup_for(&with_damage, &[], &RestoreTarget::Newest).unwrap().id, "c", "an older backup is not chosen silently");
    }

    #[test]
    fn the_nearest_times_include_the_archive() {
        let archived = RestorableTimes { from: Micros(5_000_000), to: Micros(9_000_000) };
        let error = backup_for(&[BackupSummary::default()], &[archived], &RestoreTarget::Time(Micros(60_000_000))).unwrap_err();
        assert!(error.message.ends_with(&archived.to_string()), "{}", error.message);
    }
}
