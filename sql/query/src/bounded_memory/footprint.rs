//! The memory footprint of a session: how much speed its plans give up in order to use less memory.

use super::early_spill::EarlySpillPool;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::session_state::SessionState;
use datafusion::prelude::SessionConfig;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The rows per batch of [`Footprint::Minimal`].
const MIN_BATCH_ROWS: usize = 16;
/// [`Footprint::Reduced`] divides the rows per batch by this.
const BATCH_DIVISOR: usize = 8;
/// DataFusion plans a sort-merge join only for two or more partitions.
const JOIN_PARTITIONS: usize = 2;
/// A hash aggregate's share, in [merge reservations](crate::fit_merge_reservation): an eighth of the process's memory, up to 160 MiB.
const AGGREGATE_SHARE: usize = 16;

/// Each level follows an attempt that ran out of memory at the level before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Footprint {
    /// The fastest plan.
    #[default]
    Normal,
    /// Only operators that spill, the least parallelism, and smaller batches.
    Reduced,
    /// The same with batches of 16 rows, for very wide rows.
    Minimal,
}

/// The settings of one attempt at a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// That of its queries.
    pub footprint: Footprint,
    /// It stays in one process, because earlier attempts have failed on the stage workers.
    pub is_local: bool,
    /// The earlier attempts that have lost a stage worker.
    pub lost_workers: u8,
}

impl Attempt {
    /// Work that ends its workers must not end all of them in turn.
    const MAX_LOST_WORKERS: u8 = 3;

    /// The attempt after the loss of a stage worker.
    #[must_use]
    pub fn after_lost_worker(self) -> Option<Self> {
        let lost_workers = self.lost_workers + 1;
        (!self.is_local).then_some(Self { is_local: lost_workers >= Self::MAX_LOST_WORKERS, lost_workers, ..self })
    }

    /// The attempt after memory has run out: the next footprint down to the `smallest`, and then one process if it `may_go_local`.
    #[must_use]
    pub fn after_exhaustion(self, smallest: Footprint, may_go_local: bool) -> Option<Self> {
        let smaller = self.footprint.smaller().filter(|next| *next <= smallest);
        smaller.map(|footprint| Self { footprint, ..self }).or((may_go_local && !self.is_local).then_some(Self { is_local: true, ..self }))
    }
}

impl Footprint {
    /// The next level, if there is one.
    #[must_use]
    pub fn smaller(self) -> Option<Self> {
        [Self::Reduced, Self::Minimal].into_iter().find(|next| self < *next)
    }

    /// Sets the footprint of a session that has the normal one.
    pub fn apply(self, session: &mut SessionState) {
        if self == Self::Normal {
            return;
        }
        let config = session.config_mut();
        *config = config.clone().with_batch_size(self.batch_rows(config.batch_size())).with_extension(Arc::new(self));
        let options = config.options_mut();
        options.execution.target_partitions = JOIN_PARTITIONS;
        let optimizer = &mut options.optimizer;
        optimizer.prefer_hash_join = false;
        optimizer.enable_round_robin_repartition = false;
        (optimizer.repartition_aggregations, optimizer.repartition_windows, optimizer.repartition_sorts) = (false, false, false);
    }

    /// The runtime for the plans of a session in a process with a hard memory limit.
    #[must_use]
    pub fn runtime(session: &SessionState) -> Arc<RuntimeEnv> {
        let runtime = session.runtime_env();
        // The last level is for large values, and one of them may need the whole pool.
        if Self::of(session.config()) != Self::Reduced {
            return runtime.clone();
        }
        let share_bytes = AGGREGATE_SHARE * session.config_options().execution.sort_spill_reservation_bytes;
        let memory_pool = Arc::new(EarlySpillPool { pool: runtime.memory_pool.clone(), share_bytes });
        Arc::new(RuntimeEnv { memory_pool, ..RuntimeEnv::clone(runtime) })
    }

    pub(crate) fn of(config: &SessionConfig) -> Self {
        config.get_extension::<Self>().map_or(Self::Normal, |footprint| *footprint)
    }

    /// The rows per batch of a plan that normally has `rows`.
    pub(crate) fn batch_rows(self, rows: usize) -> usize {
        match self {
            Self::Normal => rows,
            Self::Reduced => (rows / BATCH_DIVISOR).max(MIN_BATCH_ROWS),
            Self::Minimal => MIN_BATCH_ROWS,
        }
    }
}
