//! The semantics under which an artifact was compiled. Its SQL runs only if they are the present ones.
//!
//! Any other artifact is *outdated*: its table keeps its rows, and waits for a migration or an apply.

use super::Artifact;
use crate::analysis::lineage::ColumnRef;
use common::schema::Table;
use common::{Error, Result};
use protocol::environment::NEXT;
use sql_dialect::SQL_VERSION;

/// The revision of the SQL semantics and of the analyses.
pub const REVISION: u32 = 1;

/// The SQL version of a document that names none.
pub(crate) fn unnamed_version() -> u8 {
    1
}

/// Whether a document with these fields has the present semantics.
pub(crate) fn is_current(revision: u32, sql_version: u8) -> bool {
    revision >= REVISION && sql_version == SQL_VERSION
}

impl Artifact {
    /// Whether it was compiled under other semantics than the present ones.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        !is_current(self.revision, self.sql_version)
    }

    /// Why its table in `environment` does not run, with the command that ends the wait. `None` unless it is outdated.
    #[must_use]
    pub fn repair_notice(&self, environment: &str) -> Option<String> {
        self.is_outdated().then(|| notice(self.difference.as_deref(), environment, self.window.is_some()))
    }

    /// Checks that its SQL may be evaluated for its table in `environment`.
    ///
    /// # Errors
    /// `FailedPrecondition` with the [notice](Self::repair_notice).
    pub fn check_current(&self, environment: &str) -> Result<()> {
        self.repair_notice(environment).map_or(Ok(()), |notice| Err(Error::refused(notice)))
    }

    /// Whether the present analysis has found or completed its lineage.
    #[must_use]
    pub fn has_verified_lineage(&self) -> bool {
        self.revision >= REVISION || self.difference.is_some()
    }

    /// Makes each of its columns depend on all columns of `inputs`, which have the names that its SQL uses.
    pub fn depend_on_all(&mut self, inputs: &[Table]) {
        let mut sources = Vec::new();
        for table in inputs {
            sources.extend(table.arrow_schema().fields().iter().map(|f| ColumnRef { table: table.name.clone(), column: f.name().clone() }));
        }
        self.inputs.iter_mut().for_each(|input| input.columns = None);
        self.columns.iter_mut().for_each(|column| column.from.extend_from_slice(&sources));
    }
}

/// See [`Artifact::repair_notice`].
pub(crate) fn notice(difference: Option<&str>, environment: &str, has_windows: bool) -> String {
    let why = difference.unwrap_or("it has not been migrated yet");
    let place = if environment.is_empty() || environment == NEXT { String::new() } else { format!(" --env {environment}") };
    let frozen = if has_windows { " --keep-frozen" } else { "" };
    format!("it keeps its rows until you run `stele derived apply{place}{frozen}`, as its result can differ under the present SQL: {why}")
}
