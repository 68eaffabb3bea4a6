//! Compiler revisions: tell artifacts of earlier releases apart, and describe the defects of their tables.
//!
//! A new revision may plan and analyze the same SQL differently. That alone changes no table. Only a [`Defect`] does.

use super::{Artifact, Strategy};
use crate::analysis::bounds::Reach;
use crate::analysis::lineage::ColumnRef;
use crate::definition::Need;
use common::schema::{KeyPartSpec, Table};
use common::value::ValueType;
use protocol::catalog::Definition;
use protocol::environment::NEXT;
use serde::Deserialize;
use std::fmt;

/// The revision of the SQL semantics and the analyses. Releases 0.1.0 and 0.2.0 have revision 0.
pub const REVISION: u32 = 1;

pub(super) fn is_first(revision: &u32) -> bool {
    *revision == 0
}

/// Whether an earlier revision has compiled a deployed definition.
#[must_use]
pub fn is_outdated(definition: &Definition) -> bool {
    #[derive(Deserialize)]
    struct Head {
        #[serde(default)]
        revision: u32,
    }
    serde_json::from_str::<Head>(&definition.document).is_ok_and(|head| head.revision < REVISION)
}

/// A reason why the rows that an earlier revision has stored may be wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defect {
    /// This construct of the SQL was evaluated wrongly.
    Semantics(&'static str),
    /// Updates of this input column triggered no run.
    MissedUpdates(ColumnRef),
    /// This output column has another type now.
    Retyped(String, ValueType),
    /// The SQL fails with this message now.
    Rejected(String),
    /// Versions of an `scd2` key overlap.
    OverlappingVersions,
    /// The search for such versions has failed.
    UncheckedVersions,
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Semantics(construct) => f.write_str(construct),
            Self::MissedUpdates(column) => write!(f, "updates of {column} were missed"),
            Self::Retyped(column, ty) => write!(f, "the type of column '{column}' changes to {ty}"),
            Self::Rejected(message) => write!(f, "its SQL is now an error: {message}"),
            Self::OverlappingVersions => f.write_str("overlapping versions of a key"),
            Self::UncheckedVersions => f.write_str("its versions could not be checked for overlaps"),
        }
    }
}

/// A deployed artifact, as the current revision sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Review {
    /// The artifact with complete lineage and input columns.
    pub artifact: Artifact,
    /// The row key that the current revision infers from the deployed inputs.
    pub key: Vec<KeyPartSpec>,
    /// Empty if its rows are right.
    pub defects: Vec<Defect>,
    /// Whether its fingerprint now stands for other SQL, such as the same without some parentheses.
    pub has_ambiguous_fingerprint: bool,
}

impl Review {
    /// The review of an artifact that cannot be planned: each of its columns depends on all columns of `inputs`.
    #[must_use]
    pub fn rejected(artifact: &Artifact, inputs: &[Table], message: String) -> Self {
        let (mut artifact, mut sources) = (artifact.clone(), Vec::new());
        for table in inputs {
            sources.extend(table.arrow_schema().fields().iter().map(|f| ColumnRef { table: table.name.clone(), column: f.name().clone() }));
        }
        artifact.inputs.iter_mut().for_each(|input| input.columns = None);
        artifact.columns.iter_mut().for_each(|column| column.from.extend_from_slice(&sources));
        Self { key: artifact.spec.key.clone(), artifact, defects: vec![Defect::Rejected(message)], has_ambiguous_fingerprint: false }
    }

    /// The defects of the table in `environment`, with the command that repairs them. `None` if it has none.
    #[must_use]
    pub fn notice(&self, environment: &str) -> Option<String> {
        let causes = self.defects.iter().map(ToString::to_string).reduce(|all, next| format!("{all}; {next}"))?;
        let when = |applies: fn(&Defect) -> bool, text| if self.defects.iter().any(applies) { text } else { "" };
        let first = when(|defect| matches!(defect, Defect::Rejected(_)), "correct the SQL and ");
        let confirm = when(|defect| matches!(defect, Defect::Retyped(..)), " --yes");
        let place = if environment.is_empty() || environment == NEXT { String::new() } else { format!(" --env {environment}") };
        let limit = match self.artifact.strategy {
            Strategy::Scd2(_) => when(
                |defect| !matches!(defect, Defect::OverlappingVersions | Defect::UncheckedVersions),
                ", which cannot correct past versions",
            ),
            _ => "",
        };
        Some(format!(
            "may hold wrong rows from an earlier release ({causes}): to repair it, {first}run `stele derived apply{place}{confirm}`{limit}"
        ))
    }
}

impl Artifact {
    /// Whether an earlier revision has compiled it.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.revision < REVISION
    }

    /// Whether it lists the columns that it reads of an input, and `source` is not among them.
    pub(crate) fn omits(&self, source: &ColumnRef) -> bool {
        self.input(&source.table).and_then(|input| input.columns.as_ref()).is_some_and(|columns| !columns.contains(&source.column))
    }

    /// The inputs that its author has narrowed. Unlike an inferred reach, a declared one can decide rows.
    pub(crate) fn declared_reaches(&self) -> impl Iterator<Item = (&String, &Reach)> {
        self.inputs.iter().filter(|input| input.declared).map(|input| (&input.name, &input.reach))
    }

    /// Whether its row key is `key`, but for the inferred nullability.
    pub(crate) fn has_key_like(&self, key: &[KeyPartSpec]) -> bool {
        let declared = |part: &KeyPartSpec| KeyPartSpec { nullable: false, ..part.clone() };
        self.spec.key.iter().map(declared).eq(key.iter().map(declared))
    }

    /// The artifact without the results of analyses, which may differ between revisions.
    pub(crate) fn without_analysis(mut self) -> Self {
        self.columns.iter_mut().for_each(|column| column.from.clear());
        for input in &mut self.inputs {
            (input.columns, input.reach, input.need, input.why) = (None, Reach::All, Need::Latest, String::new());
        }
        Self { revision: 0, conditions: Vec::new(), warnings: Vec::new(), compiled_fingerprint: None, structure: None, ..self }
    }
}
