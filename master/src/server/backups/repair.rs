//! The repair of SSTables that tablet servers report as damaged, one tablet at a time. Their owner's next check ends the finding.

use crate::backup::Progress;
use crate::backup::cluster::Repository;
use crate::server::node::Node;
use common::ids::TabletId;
use common::objects::SstableName;
use common::{ErrorKind, Result};
use protocol::catalog::backups::{BackupSummary, DEFAULT_BYTES_PER_SECOND};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::procedures::newest_manifest;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after an attempt that a store has ended.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The delay after a complete attempt, if the finding stays the same.
const REPEAT_DELAY: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    tablet: TabletId,
    /// A report names only the first of the damaged `objects`.
    first: SstableName,
    objects: u64,
}

pub(super) async fn run(node: &Node) {
    let mut waiting = BTreeMap::<Finding, Instant>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let mut found = if node.leads_in().is_some() { findings(node) } else { Vec::new() };
        waiting.retain(|finding, until| Instant::now() < *until && found.contains(finding));
        found.retain(|finding| !waiting.contains_key(finding));
        for finding in found {
            let outcome = Box::pin(repair(node, finding)).await;
            if let Err(e) = &outcome {
                tracing::warn!(tablet = finding.tablet.0, error = %e, "cannot repair a tablet from a backup; will retry");
            }
            waiting.insert(finding, Instant::now() + if outcome.is_ok() { REPEAT_DELAY } else { RETRY_DELAY });
        }
    }
}

fn findings(node: &Node) -> Vec<Finding> {
    let (applied, soft_state) = (node.state(), node.soft_state());
    let found = applied.state.tablets.iter().filter_map(|(id, tablet)| {
        let storage = soft_state.report_on(*id, tablet)?.storage?;
        Some(Finding { tablet: *id, first: storage.first_damaged?.sstable?, objects: storage.damaged_objects })
    });
    found.collect()
}

/// Tries every repository, even if one fails.
async fn repair(node: &Node, finding: Finding) -> Result<()> {
    let (backups, mut outcome) = (node.state().state.backups(), Ok(()));
    let rate = backups.schedule.as_ref().map_or(DEFAULT_BYTES_PER_SECOND, |(schedule, _)| schedule.bytes_per_second);
    let progress = Progress::new(rate, |_| Ok(()));
    for status in &backups.repositories {
        let Some(newest) = backups.at(&status.location).rfind(|backup| backup.cluster == node.cluster) else { continue };
        outcome = outcome.and(repair_from(node, finding, newest, &progress).await);
    }
    outcome
}

async fn repair_from(node: &Node, Finding { tablet, first, objects }: Finding, newest: &BackupSummary, progress: &Progress) -> Result<()> {
    let repository = Repository::open(&newest.location, node.backup_key_file()).await?;
    let mut suspects = newest_manifest(&node.store, tablet).await?.map(|manifest| manifest.sstables).unwrap_or_default();
    suspects.retain(|sstable| objects > 1 || sstable.name == first);
    for copy in repository.copies_of(&suspects, newest).await? {
        let object = copy.name.path();
        match repository.repair(&node.store, tablet, &copy, progress).await {
            Ok(false) => {}
            Ok(true) => tracing::info!(object, location = repository.location, "repaired an SSTable from a backup"),
            Err(e) if e.kind == ErrorKind::Corrupt => tracing::error!(object, error = %e, "the backup of a damaged SSTable is damaged too"),
            Err(e) => return Err(e),
        }
    }
    Ok(())
}
