//! Messages about runs of derived tables: operator commands, publishing, and the cutover of inputs.

use crate::catalog::{FollowedInput, RunRecord};
use common::ids::{ClaimId, RunId, TableId};
use common::version::{RangeSet, VersionMap};
use serde::{Deserialize, Serialize};

/// What people want of the runs of one derived table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
pub enum RunCommand {
    /// Computes windows anew, whatever their table's schedule says.
    Backfill {
        /// Output times; everything for a table without windows.
        windows: RangeSet,
        /// Whether tables that read them wait until all of them are published.
        hold: bool,
        /// Whether it also computes those that only an [earlier retention](crate::catalog::ExpiredInput) has frozen.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        unfreeze: bool,
    },
    /// Ends the wait of tables that read windows of a backfill.
    Release,
    /// Takes windows out of a backfill that no run computes any more; it ends with the last one that is still to come.
    GiveUp {
        /// Output times.
        windows: RangeSet,
    },
    /// Makes windows due as if their inputs had changed.
    Invalidate {
        /// Output times; everything for a table without windows.
        windows: RangeSet,
    },
    /// Ends runs under way: what they have staged is dropped, what they computed stays due.
    Cancel {
        /// Only this one; `None`: all of the table.
        run: Option<RunId>,
        /// Whether the table rests from now on, so that they do not begin again at once.
        pause: bool,
    },
}

/// A run to publish.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    /// The claim, from [`Reply::Claimed`](super::Reply::Claimed).
    pub claim: ClaimId,
    /// The definition it computed.
    pub fingerprint: String,
    /// Whether rows were staged. If not, no new version is given and nothing downstream is dirty.
    pub changed: bool,
    /// Output times computed; everything for a run of the whole table.
    pub windows: RangeSet,
    /// Those of `windows` that were computed from complete inputs.
    pub complete: RangeSet,
    /// Where the table stands with each input afterwards.
    pub inputs: Vec<InputProgress>,
    /// [`RefreshState::resumed`](crate::catalog::RefreshState::resumed) when the run was planned. If somebody has ordered windows anew since, it
    /// has not carried that out, and leaves due what is.
    #[serde(default)]
    pub resumed: Option<u64>,
    /// What to log.
    pub record: Box<RunRecord>,
}

/// How far a derived table has followed one input.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InputProgress {
    /// The input.
    pub input: TableId,
    /// All changes up to here have been turned into dirty windows.
    pub cursor: VersionMap,
    /// Windows that a publish has cleaned are taken out of, and these put into, the dirty set.
    pub newly_dirty: RangeSet,
    /// Rows since the cursor before that came for windows which no change makes due.
    #[serde(default)]
    pub late_rows: u64,
    /// Windows of lifetime totals that froze before a run had counted their changes.
    #[serde(default, skip_serializing_if = "RangeSet::is_empty")]
    pub missed: RangeSet,
}

/// How a reader goes on when another table takes the place of one of its inputs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cutover {
    /// The derived table that reads.
    pub reader: TableId,
    /// How far it has followed the old input; if it has gone on since, this counts for nothing.
    pub was: FollowedInput,
    /// What that comes to for the new one.
    pub is: FollowedInput,
}
