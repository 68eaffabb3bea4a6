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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

impl Footprint {
    /// The next level, if there is one.
    #[must_use]
    pub fn smaller(self) -> Option<Self> {
        match self {
            Self::Normal => Some(Self::Reduced),
            Self::Reduced => Some(Self::Minimal),
            Self::Minimal => None,
        }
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
