//! Soft state that runners and the pod controller share through the leader. None of it is in Raft, and all of it expires.

use crate::catalog::RunRecord;
use common::ids::TableId;
use common::time::Micros;
use serde::{Deserialize, Serialize};

/// Bytes of an error or a pod's message in a report. Longer texts are cut.
const MAX_MESSAGE_BYTES: usize = 2048;

/// Cuts a text to the length that a report may carry.
#[must_use]
pub fn report_message(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned()
}

/// An updater's sign of life, with its last run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TableReport {
    /// The table's name, including its environment.
    pub name: String,
    /// The table that had this name.
    pub table: TableId,
    /// The fingerprint of the definition that the runner ran.
    pub fingerprint: String,
    /// Always 0. Masters of RPC version 2 require this and the next field.
    #[serde(default)]
    pub resumed: u64,
    /// Always empty.
    #[serde(default)]
    pub failures: [(); 0],
    /// The last published run, without its stages. Only updaters send it.
    pub last_run: Option<RunRecord>,
}

/// The state of one table's pod, as the controller sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodReport {
    /// The table's name, including its environment.
    pub table: String,
    /// The pod's name.
    pub pod: String,
    /// The pod's state.
    pub state: PodState,
    /// The cause of the state. Empty for a running pod.
    pub message: String,
    /// When the state began, or when the last failure happened.
    pub since: Micros,
}

/// The state of a table's pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodState {
    /// The updater is ready.
    Running,
    /// The pod is being created, scheduled, started or replaced.
    Pending,
    /// The updater's container exceeded its memory limit.
    OomKilled,
    /// The node evicted the pod.
    Evicted,
    /// The updater ended for another reason.
    Failed,
    /// The pod cannot be created.
    Refused,
}

impl PodState {
    /// The serialized name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Pending => "pending",
            Self::OomKilled => "oom_killed",
            Self::Evicted => "evicted",
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }

    /// Whether the pod is neither running nor about to run.
    #[must_use]
    pub fn is_failure(self) -> bool {
        !matches!(self, Self::Running | Self::Pending)
    }
}
