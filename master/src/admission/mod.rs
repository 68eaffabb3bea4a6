//! Admission control: no command reaches the Raft log unless every role can decode its result.
//!
//! - `validate` checks one command: its limits, and that it survives encoding and decoding.
//! - `footprint` bounds the size of the catalog and of the state, by a dry run of the command.
//!
//! These checks run on the leader only. The state machine has no size limits, so a committed entry always replays.

mod footprint;
mod validate;

#[cfg(test)]
mod tests;

use crate::raft::Applied;
use crate::{json, offload};
use common::Result;
use common::time::Micros;
use footprint::Footprint;
use protocol::rpc::master::Command;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

/// Validates commands before they are proposed.
#[derive(Debug, Default)]
pub struct Admission {
    /// Held from the dry run of a command until it is applied, so that concurrent commands cannot exceed a limit together.
    footprint: Arc<Mutex<Footprint>>,
}

/// Must be kept until the admitted command is applied.
#[derive(Debug)]
pub struct Permit {
    _footprint: Option<OwnedMutexGuard<Footprint>>,
}

impl Admission {
    /// Returns the command to propose, in the form in which it is read back from the log.
    ///
    /// # Errors
    /// `InvalidArgument` if the command exceeds a limit or does not survive encoding; `FailedPrecondition` if the state would
    /// become too large.
    pub async fn admit(&self, command: Command, applied: &watch::Receiver<Arc<Applied>>, at: Micros) -> Result<(Command, Permit)> {
        let large = json::exceeds(&command, offload::LARGE_BYTES);
        let command = offload::run(large, || validate::validate(command)).await?;
        if !footprint::can_grow(&command) {
            return Ok((command, Permit { _footprint: None }));
        }
        let mut footprint = self.footprint.clone().lock_owned().await;
        let applied = applied.borrow().clone();
        offload::run(large, move || {
            footprint.check(&applied.state, &command, at)?;
            Ok((command, Permit { _footprint: Some(footprint) }))
        })
        .await
    }
}
