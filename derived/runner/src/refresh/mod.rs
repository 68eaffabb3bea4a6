//! Refresh methods: a run goes in, and the [`Refresh`] that says which rows it computes and replaces comes out.
//!
//! `method` has the interface. Each other module is one method, and [`choose`] is the only place that lists them.
//!
//! - `prefixes`: the rows whose first key part a change can reach.
//! - `windows`: all rows of some windows.
//! - `appended`: the rows that new input rows give.
//! - `keys`: the rows whose key a change can reach.
//! - `inferred_keys`: the same for a table that declares no key. `key_layout` infers one.
//! - `whole`: all rows of a table without windows.

mod appended;
#[expect(dead_code)]
mod inferred_keys;
mod key_layout;
mod keys;
mod method;
mod prefixes;
mod whole;
mod windows;

pub use key_layout::{laid_out, stored as stored_layout};
pub use method::{Refresh, Size};
pub use prefixes::PATH_LABEL as PREFIX_LABEL;
pub use windows::Windows;

use crate::run_spec::RunSpec;
use appended::NewRows;
use cluster_client::Cluster;
use common::Result;
use common::version::RangeSet;
use datafusion::execution::session_state::SessionState;
use keys::DirtyKeys;
use prefixes::DirtyPrefixes;
use std::sync::Arc;
use whole::Whole;

/// Chooses the narrowest method that applies to a run with this `lookback` range.
///
/// # Errors
/// The errors of cluster reads, and `InvalidArgument` for a query that fails.
pub async fn choose(cluster: &Arc<Cluster>, session: &SessionState, work: &RunSpec, lookback: &RangeSet) -> Result<Box<dyn Refresh>> {
    if lookback.is_empty()
        && let Some(prefixes) = DirtyPrefixes::find(cluster, session, work).await?
    {
        return Ok(Box::new(prefixes));
    }
    if work.artifact.window.is_some() {
        return Ok(Box::new(Windows));
    }
    Ok(match work.inputs.iter().find(|input| Some(&input.table.name) == work.artifact.driver.as_ref()) {
        Some(driver) => or_whole(NewRows::find(cluster, work, driver).await?),
        None => or_whole(DirtyKeys::find(cluster, session, work).await?),
    })
}

fn or_whole(found: Result<impl Refresh + 'static, Whole>) -> Box<dyn Refresh> {
    match found {
        Ok(method) => Box::new(method),
        Err(whole) => Box::new(whole),
    }
}
