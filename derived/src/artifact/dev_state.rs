//! What a definition in an environment of somebody's choice remembers of production.

use super::Artifact;
use common::ids::TableId;
use common::time::Micros;
use common::version::VersionMap;
use serde::{Deserialize, Serialize};

/// See the module's page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// When production had last changed, as it was planned.
    pub base: Micros,
    /// With [clones as inputs](crate::deploy::dev_environment::Inputs::Clone): the versions of production's tables that it reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<(TableId, VersionMap)>,
    /// Its author knows that it lacks the frozen windows of production's table.
    #[serde(default)]
    pub drops_frozen: bool,
    /// Earlier windows are not computed until it is to be promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_from: Option<Micros>,
}

impl Artifact {
    /// See [`Trial::sample_from`].
    #[must_use]
    pub fn sample_from(&self) -> Option<Micros> {
        self.trial.as_ref()?.sample_from
    }

    /// The version of an input at which it stays; `None`: it follows.
    #[must_use]
    pub fn fixed(&self, input: TableId) -> Option<&VersionMap> {
        self.trial.as_ref()?.fixed.iter().find(|(table, _)| *table == input).map(|(_, version)| version)
    }
}
