//! Health rules for cluster backups, and for a cluster that was restored from one.

use super::facts::Facts;
use super::item::Severity::{Critical, Warning};
use super::item::{Attention, Severity, Subject};
use protocol::catalog::backups::Backups;
use protocol::catalog::erasure::RESTORE_STEP;

/// The time that a backup may take, beyond two intervals, before it is overdue.
const GRACE_SECONDS: u64 = 600;
/// The age of the newest restorable time from which continuous backup counts as behind.
const ARCHIVE_LAG_SECONDS: u64 = 60;

/// Adds the problems of backups to `found`.
pub fn check(facts: &Facts, found: &mut Vec<Attention>) {
    let backups = Backups::of(&facts.catalog);
    let mut add = |severity: Severity, kind: &str, message: String, advice: &str| {
        found.push(Attention::new(severity, Subject::Backups, kind, &message, advice));
    };
    let age = backups.age(facts.now).unwrap_or_default().as_secs();
    if let Some(schedule) =
        backups.active_schedule().filter(|schedule| age > schedule.every.saturating_mul(2).saturating_add(GRACE_SECONDS))
    {
        let message = format!("There is no good backup of the last {} minutes in {}.", age / 60, schedule.location);
        add(
            Critical,
            "overdue_backup",
            message,
            "See `stele admin procedures` for a slow backup, and `stele admin backup list` for an error.",
        );
    }
    if let Some(lag) = backups.restorable_age(facts.now).filter(|lag| backups.is_continuous() && *lag > ARCHIVE_LAG_SECONDS) {
        let message = format!("Continuous backup lacks the writes of the last {lag} seconds.");
        add(
            Warning,
            "backup_archive_behind",
            message,
            "`stele admin backup list` shows the error. Without one, large SSTables are being copied.",
        );
    }
    if let Some(failure) = &backups.failure {
        add(
            Warning,
            "failed_backup",
            format!("The last backup has failed: {}", failure.error),
            "Fix the cause, and run `stele admin backup create`.",
        );
    }
    for (backup, damage) in backups.finished.iter().rev().filter_map(|backup| Some((backup, backup.damage.as_ref()?))) {
        let advice = "Run `stele admin backup create`, which copies damaged objects again, and then `stele admin backup verify`. \
                      Delete the backups that stay damaged.";
        add(Critical, "damaged_backup", format!("Backup {} is damaged: {damage}", backup.id), advice);
    }
    for repository in &backups.repositories {
        let location = &repository.location;
        if let Some(error) = &repository.ledger_error {
            let advice = "A restore from it would bring them back. Make it reachable, or run `stele admin backup forget` if it is gone.";
            add(Critical, "backup_ledger_behind", format!("{location} may lack erasures and revoked tokens: {error}"), advice);
        }
        if let Some(failure) = &repository.expiry_failure {
            let advice = "It is tried again every hour. If the bucket forbids deletes for a period, keep backups for longer than that.";
            add(Warning, "failed_backup_expiry", format!("Nothing can be deleted from {location}: {}", failure.error), advice);
        }
    }
    if facts.catalog.record(RESTORE_STEP).is_some() {
        let message = "The restored cluster serves no rows until it has deleted those of erased subjects.".to_owned();
        add(Warning, "erasing_after_restore", message, "Wait. It needs a gateway, and all tablets of the tables with a subject.");
    }
    if let Some(restored) = backups.restored.as_ref().filter(|restored| restored.paused) {
        let message = format!("Webhooks and schedules are paused since the restore of backup {}.", restored.backup);
        add(Warning, "paused_after_restore", message, "Once the old cluster is gone, run `stele admin resume --take-over`.");
    }
}
