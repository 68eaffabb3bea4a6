//! The count of applied changes. It outlives a statement that fails or is cancelled, so that its error can report them.

use common::{Error, ErrorKind, Reason};

/// The changes of a transaction that a rollback cannot undo.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The rows that may be stored.
    pub rows: usize,
    /// Whether the outcome of some of them is unknown.
    is_uncertain: bool,
    /// Whether repeating the writes could have another effect, unlike upserts and deletes by key.
    pub(crate) is_unrepeatable: bool,
    /// Whether a commit may have succeeded, although it has not returned.
    pub is_in_doubt: bool,
    /// The DDL statements that were applied.
    pub definitions: usize,
    /// The DDL statements whose outcome is unknown.
    pub open_definitions: usize,
}

impl Progress {
    /// Counts rows that are about to be sent.
    pub fn begin(&mut self, rows: usize) {
        (self.rows, self.is_uncertain) = (self.rows + rows, true);
    }

    /// Takes the errors of those that have failed, and returns the one that decides about a retry.
    pub fn settle(&mut self, errors: Vec<Error>) -> Option<Error> {
        let refused = errors.iter().filter(|error| error.is_retryable() || error.kind.row().http < 500).count();
        (self.rows, self.is_uncertain) = (self.rows - refused, refused < errors.len());
        errors.into_iter().min_by_key(Error::is_retryable)
    }

    /// The changes that stay after an error, as sentences. `None` if there are none.
    pub fn report(&self) -> Option<String> {
        let rows = match self.rows {
            0 => None,
            rows if !self.is_unrepeatable => {
                Some(format!("Up to {rows} rows were written before the error, and they stay. Repeating the writes is safe."))
            }
            rows if self.is_uncertain => Some(format!("Up to {rows} rows were changed before the error, and they stay.")),
            1 => Some("1 row was changed before the error, and it stays.".to_owned()),
            rows => Some(format!("{rows} rows were changed before the error, and they stay.")),
        };
        let definitions = match self.definitions {
            0 => None,
            1 => Some("1 DDL statement was applied before the error, and it stays.".to_owned()),
            count => Some(format!("{count} DDL statements were applied before the error, and they stay.")),
        };
        let open = (self.open_definitions > 0).then(|| "An interrupted DDL statement may have been applied.".to_owned());
        let doubt = self.is_in_doubt.then(|| "The commit may have succeeded: either all its rows are stored, or none.".to_owned());
        rows.into_iter().chain(doubt).chain(definitions).chain(open).reduce(|first, second| format!("{first} {second}"))
    }

    /// The reason that a client gets. Clients repeat a request after a conflict or at a quota, which is safe only without changes.
    pub fn reason(&self, reason: Reason) -> Reason {
        let invites_retry = matches!(reason, Reason::SerializationFailure | Reason::DeadlockDetected | Reason::QuotaReached);
        if invites_retry && self.is_in_doubt {
            Reason::StatementCompletionUnknown
        } else if invites_retry && (self.is_unrepeatable || self.definitions > 0) && self.report().is_some() {
            Reason::ObjectNotInPrerequisiteState
        } else {
            reason
        }
    }

    /// Adds the report to an error, which then no longer invites a retry.
    pub fn explain(&self, error: Error) -> Error {
        let Some(report) = self.report() else { return error };
        let kind = if error.is_retryable() { ErrorKind::FailedPrecondition } else { error.kind };
        Error { reason: error.reason.map(|reason| self.reason(reason)), ..Error::new(kind, format!("{}. {report}", error.message)) }
    }
}
