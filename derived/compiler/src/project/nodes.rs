//! The compiled project: its sources, its seeds, and one node for each definition, which is compiled, failed or blocked.

use crate::artifact::Artifact;
use crate::definition::problem::Problem;
use crate::definition::{Seed, Source};
use common::ids::TableId;
use common::schema::{Origin, Table, TableKind, TableSpec};
use protocol::connectors::Connector;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A compiled project.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compiled {
    /// Raw tables that the project declares.
    pub sources: Vec<Source>,
    /// Lookup tables that lie in the project.
    pub seeds: Vec<Seed>,
    /// Derived tables, inputs first; failed ones at the end.
    pub nodes: Vec<Node>,
    /// The generated roll-ups of all known metrics tables. Definitions can read them, but they are no part of the project.
    pub rollups: Vec<Node>,
    /// The deployed tables and views of another origin that definitions read.
    pub foreign: Vec<Node>,
    /// The project, if it has a name.
    pub origin: Option<Origin>,
    /// What is wrong with files that are no definitions.
    pub problems: Vec<Problem>,
    /// Tables that definitions read and nobody knows.
    pub unknown: BTreeSet<String>,
    /// What could be read of definitions that do not compile, by file.
    pub outlines: BTreeMap<String, Outline>,
    /// The [notices](crate::artifact::Artifact::repair_notice) of the outdated deployed tables, by table name.
    pub repairs: BTreeMap<String, String>,
    /// The exports of each table that has some. Only those of [`Self::artifacts`] are valid.
    pub exports: BTreeMap<String, Vec<Connector>>,
}

/// What a definition says of itself before it is resolved.
#[derive(Clone, Debug, PartialEq)]
pub struct Outline {
    /// Who answers for it.
    pub owner: Option<String>,
    /// Labels.
    pub tags: Vec<String>,
    /// What it reads.
    pub inputs: Vec<String>,
}

/// One definition.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// `dataset.name`; the file's path if the file does not say.
    pub name: String,
    /// Relative to the project.
    pub file: String,
    /// What became of it.
    pub state: NodeState,
}

/// What became of a definition.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeState {
    /// It compiles.
    Compiled(Arc<Artifact>),
    /// It is wrong.
    Failed(Problem),
    /// It reads tables that are wrong: these.
    Blocked(Vec<String>),
}

impl Node {
    /// The compiled definition, if it compiles.
    #[must_use]
    pub fn artifact(&self) -> Option<&Artifact> {
        if let NodeState::Compiled(artifact) = &self.state { Some(artifact) } else { None }
    }
}

impl Compiled {
    /// Compiled definitions, inputs first.
    pub fn artifacts(&self) -> impl Iterator<Item = &Artifact> {
        self.nodes.iter().filter_map(Node::artifact)
    }

    /// The table of this name, as SQL sees it. `cluster`: the raw tables that the project was compiled with.
    #[must_use]
    pub fn table(&self, name: &str, cluster: &[Table]) -> Option<Table> {
        let of = |spec: &TableSpec, kind| Table::create(TableId(0), kind, spec.clone()).ok();
        let source = self.sources.iter().map(|s| &s.spec).chain(self.seeds.iter().map(|s| &s.spec)).find(|s| s.name == name);
        let artifacts = || self.nodes.iter().chain(&self.rollups).chain(&self.foreign).filter_map(Node::artifact);
        let derived = || artifacts().find(|a| a.name == name).and_then(|a| of(&a.spec, TableKind::Derived));
        source.and_then(|s| of(s, TableKind::Raw)).or_else(derived).or_else(|| cluster.iter().find(|t| t.name == name).cloned())
    }

    /// All that is wrong.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        let failed = self.nodes.iter().filter_map(|n| match &n.state {
            NodeState::Failed(problem) => Some(problem),
            _ => None,
        });
        self.problems.iter().chain(failed)
    }
}
