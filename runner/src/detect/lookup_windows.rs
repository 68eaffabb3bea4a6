//! Which windows the changed rows of inputs that are read without time bound reach: found by a query.

use super::change_scan::{Changed, Followed, times_of};
use super::probe;
use crate::window_query::affected_rows::changed_rows;
use crate::window_query::affected_windows::Lead;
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

/// Changed rows of one table's inputs that lead to windows.
#[derive(Default)]
pub struct Leads {
    leads: Vec<Lead>,
}

impl Leads {
    /// Whether windows that changes of an input reach are found through the changed rows, and not by their times.
    #[must_use]
    pub fn are_wanted(artifact: &Artifact, input: &Input) -> bool {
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
        followed: &Followed<'_>,
        (from, to): (&VersionMap, &VersionMap),
    ) -> Result<(Changed, bool)> {
        match changed_rows(cluster, followed.table, followed.columns, from, to, MAX_CHANGED).await? {
            Err(why) => {
                tracing::info!(table = %artifact.name, input = %followed.table.name, why, "all windows are due");
                Ok((Changed::unknown(), false))
            }
            Ok(batches) => {
                let times = times_of(followed.input, &batches)?;
                let leads = !times.times.is_empty();
                self.leads.push(Lead { table: followed.table.id, columns: followed.columns.to_vec(), from: from.clone(), to: to.clone() });
                Ok((times, leads))
            }
        }
    }

    /// The windows that these rows reach, in inputs at the versions in `pins`.
    ///
    /// # Errors
    /// As [`crate::window_query::window_plan::run`].
    pub async fn windows(&self, sql: &Sql, artifact: &Artifact, pins: HashMap<TableId, VersionMap>) -> Result<RangeSet> {
        probe::windows(sql, artifact, self.leads.clone(), pins).await
    }
}
