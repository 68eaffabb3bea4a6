//! Where runs are made: in this process, or in workers that it starts.

use crate::compute::pipeline::Maker;
use crate::compute::worker::Workers;
use crate::run_spec::Work;
use common::ids::Seq;
use common::{Error, Result};
use protocol::catalog::RunRecord;
use std::time::Duration;

/// How long a run may take whose definition does not say it: longer than any that somebody waits for.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// See the module's page.
pub enum Place {
    /// Here: for tests, and where processes cannot be had. Nothing limits what a run takes, and only one that pauses now and
    /// then ends by its timeout.
    Here(Maker),
    /// In processes of their own, one run each.
    Workers(Workers),
}

impl Place {
    /// As [`Maker::make`], within the time that the definition allows.
    ///
    /// # Errors
    /// As there, and if the time is over or the process has ended.
    pub async fn make(&self, work: &Work, base: Seq, record: &mut RunRecord) -> Result<bool> {
        let limit = work.artifact.timing.timeout.unwrap_or(TIMEOUT);
        let made = match self {
            Self::Here(maker) => tokio::time::timeout(limit, maker.make(work, base, record)).await.ok(),
            Self::Workers(workers) => workers.make(work, base, record, limit).await,
        };
        made.unwrap_or_else(|| {
            Err(Error::invalid(format!(
                "the run took longer than {} s and was ended: make its query do less, or allow more with `timeout`",
                limit.as_secs_f64()
            )))
        })
    }
}
