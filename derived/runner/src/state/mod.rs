//! The state of delta plans, as hidden rows of their tables.

use crate::materialize::snapshot::TargetSnapshot;
use crate::run_spec::RunSpec;
use async_trait::async_trait;
use bytes::Bytes;
use common::ids::RunId;
use common::time::Micros;
use common::{Error, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use delta::{AccessPaths, DeltaPlan, StateEdits, StateReader};
use query::Sql;
use std::sync::Arc;

const NOT_STORED: &str = "its state cannot be stored";

/// The edits of a step.
pub struct Edits {
    /// In key order. They sort before window records.
    pub packed: Vec<u8>,
    /// Their number.
    pub rows: u64,
    /// The size of the state afterwards.
    pub bytes: u64,
}

/// A state that a rebuild has staged.
pub struct Built {
    /// The plan of the result, which must not be optimized again.
    pub plan: LogicalPlan,
    /// The input rows that were read.
    pub rows_read: u64,
    /// The edits that were staged.
    pub rows: u64,
    /// The size of the state.
    pub bytes: u64,
}

/// The state at the base version of a run.
pub struct StoredState<'a>(std::marker::PhantomData<&'a ()>);

impl<'a> StoredState<'a> {
    /// The state, or what is wrong with it.
    pub async fn open(_: &'a TargetSnapshot<'a>, _: &RunSpec, _: &DeltaPlan) -> Result<Result<Self, String>> {
        Ok(Err(NOT_STORED.into()))
    }

    /// The rows that were read.
    pub fn rows_read(&self) -> u64 {
        0
    }

    /// Packs the edits of a step.
    pub fn edits(&self, _: StateEdits, _: Micros) -> Result<Edits> {
        Err(Error::internal(NOT_STORED))
    }
}

#[async_trait]
impl StateReader for StoredState<'_> {
    async fn get(&self, _: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        Err(Error::internal(NOT_STORED))
    }

    async fn range(&self, _: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        Err(Error::internal(NOT_STORED))
    }
}

/// Builds and stages the state. Returns a reason, and stages nothing, if the table must do without.
pub async fn rebuild(
    _: (&Arc<Sql>, &SessionState),
    _: &TargetSnapshot<'_>,
    _: &RunSpec,
    _: (&DeltaPlan, &dyn AccessPaths, usize),
    _: (RunId, Micros),
) -> Result<Result<Built, String>> {
    Ok(Err(NOT_STORED.into()))
}

/// Stages the deletion of all state, and returns the number of its rows.
pub async fn clear(_: &TargetSnapshot<'_>, _: &RunSpec, _: RunId, _: Micros) -> Result<u64> {
    Ok(0)
}
