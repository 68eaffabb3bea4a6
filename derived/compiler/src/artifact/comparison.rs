//! The parts of an artifact by which a deployed definition is compared with a new one.

use super::Artifact;
use crate::analysis::bounds::Reach;
use crate::analysis::lineage::ColumnRef;
use common::schema::KeyPartSpec;

impl Artifact {
    /// Whether it lists the columns that it reads of an input, and `source` is not among them.
    #[must_use]
    pub fn omits(&self, source: &ColumnRef) -> bool {
        self.input(&source.table).and_then(|input| input.columns.as_ref()).is_some_and(|columns| !columns.contains(&source.column))
    }

    /// The inputs that its author has narrowed. Unlike an inferred reach, a declared one can decide rows.
    pub(crate) fn declared_reaches(&self) -> impl Iterator<Item = (&String, &Reach)> {
        self.inputs.iter().filter(|input| input.declared).map(|input| (&input.name, &input.reach))
    }

    /// Whether its row key is `key`, but for the inferred nullability.
    #[must_use]
    pub fn has_key_like(&self, key: &[KeyPartSpec]) -> bool {
        let declared = |part: &KeyPartSpec| KeyPartSpec { nullable: false, ..part.clone() };
        self.spec.key.iter().map(declared).eq(key.iter().map(declared))
    }
}
