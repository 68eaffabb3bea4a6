//! The events of a snapshot or a change stream. A table is identified by its index in the source's list of tables.

use crate::layout::Layout;
use crate::row::Row;
use common::time::Micros;

/// A place between two transactions of the source's log. Only the driver interprets it. The status shows it.
pub type Position = String;

/// Starts the part of a position with which a driver verifies its log. A position is valid without it, and the status omits it.
pub const PROOF_SEPARATOR: &str = " proof=";

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A row whose key did not exist before.
    Insert(Row),
    /// A row that replaces any row of its key.
    Update {
        /// The previous row, if the key may have changed. It needs only the key columns.
        old: Option<Row>,
        /// The complete new row.
        new: Row,
    },
    /// An update whose [document](crate::DOCUMENT_COLUMN) omits some members, because they have not changed.
    Patch {
        /// The previous row, if the key may have changed. It needs only the key columns.
        old: Option<Row>,
        /// The new row without those members.
        new: Row,
        /// Their names. Their values come from the stored row.
        unchanged: Vec<String>,
    },
    /// A deleted row. It needs only the key columns.
    Delete(Row),
    /// A row that the driver cannot decode. It becomes a dead letter.
    Invalid {
        /// The columns that are known.
        row: Row,
        /// The reason, without values.
        reason: String,
    },
}

/// One event, in commit order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A change of a committed transaction.
    Change(usize, Change),
    /// All rows of a table were deleted.
    Truncate(usize),
    /// The table's later rows have this layout. Only the names and types of its columns count.
    Layout(usize, Box<Layout>),
    /// A table has changed in a way that the log does not describe, so it must be copied again. The runtime discards all events
    /// since the last commit, and streams from there without the table.
    Resnapshot(usize),
    /// As `Resnapshot`, after the rename of this private column in a database without column ids. The copy waits for an operator.
    PrivateRename(usize, String),
    /// A table cannot be followed past this point. The text says why, and names a remedy. As after `Resnapshot`, but the table is
    /// copied only once the source is resumed, changed or reconnected.
    Stop(usize, String),
    /// A table's new [origin](crate::Snapshot::origin). It is stored with the next commit.
    Origin(usize, String),
    /// The driver is receiving data that gives no other event, as inside a long transaction. It is sent about once a second.
    Alive,
    /// The end of a transaction, or a heartbeat between two transactions.
    Commit {
        /// A stream from here delivers exactly the later events.
        position: Position,
        /// All transactions that committed before this time, by the source's clock, have been sent. It advances on an idle stream,
        /// because a source counts as healthy only while its position or this time advances.
        time: Option<Micros>,
    },
    /// A position that may be inside a transaction. The stream resumes there, but readers see nothing new before the next commit.
    Progress(Position),
}

impl Event {
    /// The approximate bytes of memory that it holds.
    #[must_use]
    pub fn weight(&self) -> usize {
        let size = |row: &Row| row.as_bytes().len();
        let payload = match self {
            Self::Change(_, Change::Insert(row) | Change::Delete(row) | Change::Invalid { row, .. }) => size(row),
            Self::Change(_, Change::Update { old, new } | Change::Patch { old, new, .. }) => old.as_ref().map_or(0, size) + size(new),
            Self::Commit { position, .. } | Self::Progress(position) => position.len(),
            Self::Layout(_, layout) => size_of_val(layout.columns.as_slice()),
            Self::Stop(_, text) | Self::PrivateRename(_, text) | Self::Origin(_, text) => text.len(),
            Self::Truncate(_) | Self::Resnapshot(_) | Self::Alive => 0,
        };
        size_of::<Self>() + payload
    }
}
