//! Makes [bases](crate::tablet::state::bases), and lists them in the manifest once no reader needs what they cover.

use super::merge::forget;
use crate::compaction::{MergePlan, SnapshotList, Trigger, next_base};
use crate::format::{Manifest, SliceKey, SstableName, SstableRef};
use crate::tablet::state::bases::Base;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{SstHandle, State};
use common::Result;
use common::ids::Seq;
use common::schema::TableKind;
use std::sync::Arc;
use tokio::sync::SemaphorePermit;

/// Above this many covered SSTables, they are compacted like any others. A paused reader holds them for days.
const MAX_COVERED_FILES: usize = 384;

/// What to do next about bases.
pub(super) enum BaseStep {
    /// Merges the last base and these SSTables into the rows at this seq.
    Make(Vec<SstableName>, Seq),
    /// Puts a base in the place of the SSTables that it covers.
    List(Arc<Base>),
}

/// Those of the `listed` SSTables that the strategy chooses from.
pub(super) fn to_compact(state: &State, listed: Vec<SstableRef>) -> Vec<SstableRef> {
    let Some(base) = state.bases.last() else { return listed };
    let (covered, newer): (Vec<_>, Vec<_>) = listed.into_iter().partition(|file| base.covers(file));
    if covered.len() > MAX_COVERED_FILES { covered } else { newer }
}

impl Inner {
    /// `listed` are the SSTables of the manifest, and `points` the seqs that must stay readable.
    pub(super) fn base_step(&self, state: &State, listed: &[SstableRef], points: &SnapshotList) -> Option<BaseStep> {
        let oldest_read = points.all().next()?;
        if let Some(base) = state.bases.iter().rfind(|base| base.at <= oldest_read) {
            return Some(BaseStep::List(base.clone()));
        }
        let is_plain = |file: &SstableRef| file.slice == SliceKey::default() && file.range_deletes.is_none() && file.caps.is_none();
        if !self.may_have_bases(state) || !listed.iter().all(is_plain) {
            return None;
        }
        let last = state.bases.last();
        let newer: Vec<_> = listed.iter().filter(|file| last.is_none_or(|base| !base.covers(file))).collect();
        let last: Vec<_> = last.iter().flat_map(|base| &base.sstables).map(|sstable| &sstable.0.entry).collect();
        let inputs = next_base(&last, &newer, points.floor())?;
        let at = inputs.iter().map(|file| file.seqs.1).max()?;
        Some(BaseStep::Make(inputs.iter().chain(&last).map(|file| file.name).collect(), at))
    }

    /// A history would keep the covered SSTables for long, and read replicas know only those.
    fn may_have_bases(&self, state: &State) -> bool {
        let table = &state.known.table;
        let is_followed = table.stored_history(self.shared.config.clock.now()).is_some() || table.spec.read_replicas.is_some_and(|n| n > 0);
        table.kind == TableKind::Derived
            && table.spec.compaction.is_none()
            && !state.known.has_series()
            && !state.known.ages
            && !is_followed
    }

    pub(super) async fn take_base_step(&self, step: BaseStep, permit: SemaphorePermit<'_>) -> Result<()> {
        let done = match step {
            BaseStep::Make(inputs, at) => Box::pin(self.make_base(inputs, at, permit)).await,
            BaseStep::List(base) => {
                drop(permit);
                self.list_base(&base).await
            }
        };
        // The fault may be in a base, and the manifest's SSTables have all rows.
        done.inspect_err(|_| self.drop_bases())
    }

    pub(super) fn drop_bases(&self) {
        self.change_state(|state| state.bases.clear());
    }

    async fn make_base(&self, inputs: Vec<SstableName>, at: Seq, permit: SemaphorePermit<'_>) -> Result<()> {
        let (state, pending) = (self.state().current(), self.integrity.begin_outputs());
        let merging = MergePlan::of(inputs, 1, Trigger::Tombstones);
        let made = self.merge_files(&state, &merging, &self.stored_table(), &SnapshotList::new(Vec::new(), at), &pending).await?;
        drop(permit);
        let base = Base::new(at, made.into_iter().map(SstHandle).collect(), (self.id, self.epoch));
        pending.commit();
        // On level 0, they would stall the next owner.
        let edit = |manifest: &mut Manifest| {
            manifest.sstables.iter_mut().filter(|file| base.covers(file)).for_each(|file| file.level = file.level.max(1));
        };
        let install = |state: &mut State| {
            let covered = state.sstables.iter().filter(|sstable| base.covers(&sstable.0.entry));
            covered.for_each(|sstable| sstable.0.move_to(sstable.0.level().max(1)));
            state.bases.push(base.clone());
        };
        self.put_manifest(None, edit, install).await
    }

    async fn list_base(&self, base: &Arc<Base>) -> Result<()> {
        let state = self.state();
        let covered: Vec<_> = state.sstables.iter().map(|sstable| &sstable.0.entry).filter(|f| base.covers(f)).map(|f| f.name).collect();
        let pending = self.integrity.begin_outputs();
        pending.adopt(base.sstables.iter().map(|sstable| sstable.0.entry.name));
        base.keep_objects();
        self.change_state(|state| state.bases.retain(|other| base.at < other.at));
        let edit = |manifest: &mut Manifest| {
            manifest.sstables.retain(|file| !covered.contains(&file.name));
            manifest.sstables.extend(base.sstables.iter().map(|sstable| sstable.0.entry.clone()));
            forget(manifest, &SnapshotList::new(Vec::new(), base.at));
        };
        self.replace(edit, &covered, base.sstables.iter().map(|sstable| sstable.0.clone()).collect()).await?;
        pending.commit();
        Ok(())
    }
}
