//! Administration messages: tablet moves, splits and merges, and the views of procedures and tablets that operators see.

use super::telemetry::{Load, TabletStorage};
use bytes::Bytes;
use common::ids::{Epoch, Incarnation, ProcedureId, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::time::Micros;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A change of tablets that takes several steps, each of which a new leader goes on with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "procedure", rename_all = "snake_case")]
pub enum Procedure {
    /// Gives a tablet to another server.
    Move {
        /// Which.
        tablet: TabletId,
        /// To whom; `None`: to whoever bears least.
        to: Option<ServerId>,
    },
    /// Cuts a tablet in two.
    Split {
        /// Which.
        tablet: TabletId,
        /// The first key of the upper part; `None`: its server chooses one.
        at: Option<Bytes>,
    },
    /// Makes one tablet of two neighbours.
    Merge {
        /// The lower and the upper one.
        tablets: [TabletId; 2],
    },
}

impl fmt::Display for Procedure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Move { tablet, to: None } => write!(f, "move tablet {tablet}"),
            Self::Move { tablet, to: Some(to) } => write!(f, "move tablet {tablet} to server {to}"),
            Self::Split { tablet, at: None } => write!(f, "split tablet {tablet}"),
            // A key can name a person, and this text is kept in logs that no erasure or mask reaches.
            Self::Split { tablet, at: Some(_) } => write!(f, "split tablet {tablet} at a given key"),
            Self::Merge { tablets: [lower, upper] } => write!(f, "merge tablets {lower} and {upper}"),
        }
    }
}

/// A procedure as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcedureView {
    /// Its number.
    pub id: ProcedureId,
    /// What it does, in words.
    pub what: String,
    /// Who or what began it: `operator`, `drain`, `unreachable`, `balance`, `size`, `load`, `cold`, `schedule`.
    pub why: String,
    /// `choosing`, `closing`, `deriving`, `flushing`, `compacting` or `copying` while it is under way; then `done` or `failed`.
    pub step: String,
    /// How far that step is, if that is known.
    pub progress: Option<String>,
    /// Why it failed.
    pub error: Option<String>,
    /// When it began.
    pub begun_at: Micros,
    /// When it ended.
    pub ended_at: Option<Micros>,
    /// Tablets that it has made.
    pub made: Vec<TabletId>,
}

/// A tablet as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TabletView {
    /// Its id.
    pub id: TabletId,
    /// Its table.
    pub table: TableId,
    /// The table's name.
    pub name: String,
    /// Its rows.
    pub range: KeyRange,
    /// Grows with every assignment.
    pub epoch: Epoch,
    /// Its owner; `None` while it waits for one.
    pub server: Option<ServerId>,
    /// `open`, `opening`, `closing`, `waiting`, or why it cannot be opened.
    pub state: String,
    /// The error with which its owner has failed to open it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Bytes in its SSTables and memtables.
    pub bytes: u64,
    /// What clients do to it.
    pub load: Load,
    /// The procedure that has it.
    pub procedure: Option<ProcedureId>,
    /// The server whose volume holds its WAL, while it is unassigned.
    #[serde(default)]
    pub waits_for_server: Option<ServerId>,
    /// Its LSM tree, while it is open.
    #[serde(default)]
    pub storage: Option<TabletStorage>,
}

/// What a tablet loses if its WAL is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostWrites {
    /// The tablet.
    pub tablet: TabletId,
    /// Its table.
    pub table: TableId,
    /// The time of its last flushed write, or [`Micros::MIN`] if there is none. `None`: it loses nothing.
    pub lost_after: Option<Micros>,
    /// It loses only writes that a replicated WAL had not offloaded.
    #[serde(default)]
    pub tail_only: bool,
    /// The incarnation of the server whose WAL is in the object store, but damaged.
    #[serde(default)]
    pub damaged: Option<Incarnation>,
}
