//! Backup scheduling and retention: decides when a backup begins, and which backups have expired.

use crate::entry::ClusterOperation;
use crate::state::{ClusterState, TableOperation};
use common::time::Micros;
use protocol::catalog::backups::{Backups, RepositoryStatus};
use std::time::Duration;

/// The pause between two backups that take longer than their interval. An erasure waits for a moment without a backup.
const MIN_PAUSE: Duration = Duration::from_secs(5);
/// The delay after a failed backup, unless the interval is shorter.
const RETRY_DELAY: Duration = Duration::from_secs(300);
/// The delay after a failed deletion. A bucket may forbid deletes for a long time.
const EXPIRY_RETRY_DELAY: Duration = Duration::from_secs(3_600);

/// The procedure that should begin now. `backups` are those of `state`.
#[must_use]
pub fn due_backup_operation(state: &ClusterState, backups: &Backups, now: Micros) -> Option<ClusterOperation> {
    let is_deleting = state.cluster_operations().any(|(_, operation)| matches!(operation, ClusterOperation::Delete { .. }));
    let expiry = || backups.repositories.iter().filter(|_| !is_deleting).find_map(|repository| expired(backups, repository, now));
    scheduled(state, backups, now).or_else(expiry)
}

fn scheduled(state: &ClusterState, backups: &Backups, now: Micros) -> Option<ClusterOperation> {
    let (schedule, set_at) = backups.schedule.as_ref().filter(|(schedule, _)| !schedule.paused)?;
    let every = Duration::from_secs(schedule.every);
    let mut earlier = state.copies.values().filter(|p| matches!(p.what, TableOperation::Cluster(ClusterOperation::Backup { .. })));
    let has_paused = earlier.all(|procedure| procedure.ended_at.is_some_and(|end| end.after(MIN_PAUSE.min(every / 2)) <= now));
    let mut latest = backups.at(&schedule.location).rev();
    let newest = latest.next();
    // The damage may pass, so the first incomplete backup is repeated like a failed one.
    let is_first_incomplete =
        newest.is_some_and(|backup| !backup.omitted.is_empty()) && latest.next().is_none_or(|backup| backup.omitted.is_empty());
    // The archive follows a backup of this cluster, which a repository lacks after a takeover.
    let is_old = newest.is_none_or(|backup| backup.begun_at.after(every) <= now || (schedule.continuous && backup.begun_at < *set_at));
    let may_retry = backups.failure.as_ref().is_none_or(|failure| failure.at < *set_at || failure.at.after(RETRY_DELAY.min(every)) <= now);
    let backup = || ClusterOperation::backup(schedule.location.clone(), Some(schedule.keep), schedule.bytes_per_second);
    (has_paused && (is_old || is_first_incomplete) && may_retry).then(backup)
}

/// The newest backup stays, and so does the newest good one.
fn expired(backups: &Backups, repository: &RepositoryStatus, now: Micros) -> Option<ClusterOperation> {
    if repository.expiry_failure.as_ref().is_some_and(|failure| now < failure.at.after(EXPIRY_RETRY_DELAY)) {
        return None;
    }
    let location = &repository.location;
    let kept = [backups.at(location).next_back(), backups.at(location).rfind(|backup| backup.is_good())];
    let is_over = backups.at(location).filter(|backup| backup.expires_at.is_some_and(|at| at <= now) && !kept.contains(&Some(*backup)));
    let ids: Vec<_> = is_over.map(|backup| backup.id.clone()).collect();
    (!ids.is_empty() || repository.has_garbage).then(|| ClusterOperation::Delete { location: location.clone(), backups: ids })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::catalog::backups::{BackupFailure, BackupSchedule, BackupSummary};

    const SECOND: i64 = 1_000_000;

    fn backups(begun: &[i64]) -> Backups {
        let summary = |at: &i64| BackupSummary {
            id: at.to_string(),
            location: "r".into(),
            begun_at: Micros(at * SECOND),
            expires_at: Some(Micros((at + 100) * SECOND)),
            ..BackupSummary::default()
        };
        let repositories = vec![RepositoryStatus { location: "r".into(), ..RepositoryStatus::default() }];
        Backups { repositories, finished: begun.iter().map(summary).collect(), ..Backups::default() }
    }

    fn due(backups: &Backups, now: i64) -> Option<ClusterOperation> {
        due_backup_operation(&ClusterState::default(), backups, Micros(now * SECOND))
    }

    #[test]
    fn expiry_spares_the_newest_backup_and_the_newest_good_one() {
        let mut all = backups(&[0, 10, 20]);
        let deletion =
            |ids: &[&str]| Some(ClusterOperation::Delete { location: "r".into(), backups: ids.iter().map(|id| id.to_string()).collect() });
        assert_eq!((due(&all, 99), due(&all, 100), due(&all, 500)), (None, deletion(&["0"]), deletion(&["0", "10"])));
        all.finished[2].damage = Some("an object is missing".into());
        assert_eq!(due(&all, 500), deletion(&["0"]));
        all.repositories[0].expiry_failure = Some(BackupFailure { at: Micros(500 * SECOND), error: "forbidden".into() });
        assert_eq!((due(&all, 4_099), due(&all, 4_100)), (None, deletion(&["0"])));
    }

    #[test]
    fn a_schedule_waits_for_its_interval_and_after_a_failure_but_not_while_paused() {
        let (location, mut all) = ("r".to_owned(), backups(&[0]));
        let schedule = BackupSchedule {
            location,
            every: 1_000,
            keep: 9_000,
            bytes_per_second: 0,
            point_in_time: true,
            continuous: false,
            from_settings: false,
            paused: false,
        };
        all.schedule = Some((schedule.clone(), Micros(0)));
        let backup = Some(ClusterOperation::backup("r".into(), Some(9_000), 0));
        assert_eq!((due(&all, 999), due(&all, 1_000)), (None, backup.clone()));
        all.finished[0].omitted = vec!["a.b".into()];
        assert_eq!(due(&all, 999), backup);
        all.failure = Some(BackupFailure { at: Micros(1_000 * SECOND), error: "unreachable".into() });
        assert_eq!((due(&all, 1_299), due(&all, 1_300)), (None, backup));
        all.schedule = Some((BackupSchedule { paused: true, ..schedule }, Micros(0)));
        assert_eq!(due(&all, 9_999), None);
    }
}
