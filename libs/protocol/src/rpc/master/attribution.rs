//! Command attribution: which commands `system.changes` records, and how their authors travel to the leader.
//!
//! An author usually travels in [`Command::By`]. The leader handles backups, restores and the removal of masters outside the state
//! machine, and release 0.1.0 does not recognize them inside `By`. Their author is sent as the extra member `by`, which that release
//! ignores.

use super::Command;
use crate::catalog::Author;
use crate::rpc::Json;
use common::Result;
use serde::{Deserialize, Serialize};

/// A command with its author as an extra member.
#[derive(Serialize)]
struct Attributed<'a> {
    #[serde(flatten)]
    command: &'a Command,
    by: &'a Author,
}

/// The extra member of [`Attributed`].
#[derive(Deserialize)]
struct Attribution {
    #[serde(default)]
    by: Option<Author>,
}

impl Command {
    /// This command with its author.
    #[must_use]
    pub fn by(self, author: Author) -> Self {
        Self::By { author, what: Box::new(self), audited: false }
    }

    /// The command inside [`Self::By`], or this one.
    #[must_use]
    pub fn without_author(&self) -> &Self {
        if let Self::By { what, .. } = self { what } else { self }
    }

    /// Whether `system.changes` records commands of this kind.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        matches!(
            self,
            Self::ApplyDefinitions { .. }
                | Self::Promote { .. }
                | Self::DropEnvironment { .. }
                | Self::CreateTable { .. }
                | Self::ChangeTable { .. }
                | Self::DropTable { .. }
                | Self::ProtectTable { .. }
                | Self::PauseDerived { .. }
                | Self::MarkDirty { .. }
                | Self::OrderRuns { .. }
                | Self::Begin { .. }
                | Self::Maintain { .. }
                | Self::Cancel { .. }
                | Self::Drain { .. }
                | Self::AbandonWal { .. }
                | Self::TakeSnapshot { .. }
                | Self::DropSnapshot { .. }
                | Self::ScheduleSnapshots { .. }
                | Self::CloneTable { .. }
                | Self::BackupTable { .. }
                | Self::RestoreTable { .. }
                | Self::RemoveMaster { .. }
                | Self::WriteRecords { .. }
                | Self::TableAdmin { .. }
                | Self::Backups { .. }
        )
    }

    /// Encodes the command as the request of `Submit`.
    ///
    /// # Errors
    /// `Internal` if it has no JSON form.
    pub fn to_request(&self) -> Result<Json> {
        match self {
            Self::By { author, what, .. } if what.is_sent_unwrapped() => Json::of(&Attributed { command: what, by: author }),
            _ => Json::of(self),
        }
    }

    /// Decodes the request of `Submit`.
    ///
    /// # Errors
    /// `InvalidArgument` if it is not a command.
    pub fn from_request(request: &Json) -> Result<Self> {
        let command: Self = request.parse()?;
        let author = if command.is_sent_unwrapped() { request.parse::<Attribution>()?.by } else { None };
        Ok(match author {
            Some(author) => command.by(author),
            None => command,
        })
    }

    fn is_sent_unwrapped(&self) -> bool {
        matches!(self, Self::BackupTable { .. } | Self::RestoreTable { .. } | Self::RemoveMaster { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::master::TableSource;

    fn ann() -> Author {
        Author { who: "ann".into(), ..Author::default() }
    }

    #[test]
    fn commands_that_the_leader_handles_itself_stay_plain_for_an_older_master() {
        for plain in [
            Command::RemoveMaster { node: 3 },
            Command::BackupTable { source: TableSource::Table { table: "raw.a".into() }, location: "file:///b".into() },
            Command::RestoreTable { location: "file:///b".into(), name: "raw.a".into(), contents: None, allow_unprotected: false },
        ] {
            let attributed = plain.clone().by(ann());
            let request = attributed.to_request().unwrap();
            assert_eq!(request.parse::<Command>().unwrap(), plain);
            assert_eq!(Command::from_request(&request).unwrap(), attributed);
            assert_eq!(Command::from_request(&plain.to_request().unwrap()).unwrap(), plain);
        }
    }

    #[test]
    fn other_commands_are_wrapped() {
        let attributed = Command::DropTable { name: "raw.a".into() }.by(ann());
        let request = attributed.to_request().unwrap();
        assert_eq!(request.parse::<Command>().unwrap(), attributed);
        assert_eq!(Command::from_request(&request).unwrap(), attributed);
    }
}
