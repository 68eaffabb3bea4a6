//! Affected windows of lookup inputs, which are read without a time bound.
//!
//! The changed rows of such inputs are collected, and a query maps them to the windows that they reach.

use super::change_scan::{InputChanges, TrackedInput, times_of};
use super::probe;
use crate::queries::affected_rows::changed_rows;
use crate::queries::affected_windows::LookupChange;
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::version::{RangeSet, VersionMap};
use derived::analysis::affected_rows::MAX_CHANGED;
use derived::analysis::bounds::Reach;
use derived::artifact::{Artifact, Input};
use query::Sql;
use std::collections::HashMap;
use std::sync::Arc;

/// The changes of one table's lookup inputs that must still be mapped to windows.
#[derive(Default)]
pub struct LookupChanges {
    lookups: Vec<LookupChange>,
}

impl LookupChanges {
    /// Whether the windows that an input's changes reach are found by a query over the changed rows, instead of by event time.
    #[must_use]
    pub fn applies_to(artifact: &Artifact, input: &Input) -> bool {
        artifact.window.is_some() && input.reach == Reach::Keys
    }

    /// What changed of an input for which they are wanted in `(from, to]`, and whether the windows that it reaches are still to be found by
    /// [`Self::windows`].
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn changed(
        &mut self,
        cluster: &Arc<Cluster>,
        artifact: &Artifact,
        followed: &TrackedInput<'_>,
        (from, to): (&VersionMap, &VersionMap),
    ) -> Result<(InputChanges, bool)> {
        match changed_rows(cluster, followed.table, followed.columns, from, to, MAX_CHANGED).await? {
            Err(why) => {
                tracing::info!(table = %artifact.name, input = %followed.table.name, why, "all windows are due");
                Ok((InputChanges::unknown(), false))
            }
            Ok(batches) => {
                let times = times_of(followed.input, &batches)?;
                let lookups = !times.times.is_empty();
                self.lookups.push(LookupChange {
                    table: followed.table.id,
                    columns: followed.columns.to_vec(),
                    from: from.clone(),
                    to: to.clone(),
                });
                Ok((times, lookups))
            }
        }
    }

    /// The windows that these rows reach, in inputs at the versions in `pins`.
    ///
    /// # Errors
    /// As [`crate::queries::window_plan::run`].
    pub async fn windows(&self, sql: &Sql, artifact: &Artifact, pins: HashMap<TableId, VersionMap>) -> Result<RangeSet> {
        probe::windows(sql, artifact, self.lookups.clone(), pins).await
    }
}
