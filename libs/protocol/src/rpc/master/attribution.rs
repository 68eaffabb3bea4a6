//! What a command carries: its author, whether `system.changes` records it, and the specs that it declares.

use super::{Command, TableAdminCommand};
use crate::catalog::Author;
use common::schema::TableSpec;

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

    /// The specs that it declares.
    pub fn declared_specs(&mut self) -> Vec<&mut TableSpec> {
        match self {
            Self::CreateTable { spec } | Self::ChangeTable { spec } | Self::CreateSeed { spec, .. } => vec![spec],
            Self::ApplyDefinitions { sources, put, .. } => sources.iter_mut().chain(put.iter_mut().map(|put| &mut put.spec)).collect(),
            Self::By { what, .. } | Self::WriteRecords { with: Some(what), .. } => what.declared_specs(),
            Self::TableAdmin { action: TableAdminCommand::Create { spec, .. } } => vec![spec.as_mut()],
            Self::TableAdmin { action: TableAdminCommand::Alter(alteration) } => vec![&mut alteration.spec],
            Self::TableAdmin { action: TableAdminCommand::Ddl(ddl) } => {
                ddl.create.iter_mut().chain(&mut ddl.change).chain(ddl.put.iter_mut().map(|put| &mut put.spec)).collect()
            }
            _ => Vec::new(),
        }
    }
}
