//! Change plans: decodes the gateway's plan, renders it as text or Markdown, and saves it to a file with its request.

use super::markdown::{cell, code_cell};
use super::upload::DeployRequest;
use crate::confirm;
use crate::print::{self, Grid};
use access_policy::Widening;
use anyhow::{Context, Result, bail};
use derived::deploy::plan::Change;
use operations::api::SeedStatus;
use operations::deploy::connectors::ConnectorChange;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// The severity of a change, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// There is none.
    Nothing,
    /// Descriptions, owners, tests, timing: no row differs.
    Metadata,
    /// New tables and columns, and statements of the access policy: all stored rows stay as they are.
    Additive,
    /// Rows, forms, or tables that go.
    All,
}

impl Severity {
    /// Grades the change of a table, source or connector. An unknown kind is the worst.
    fn of(change: &str) -> Self {
        match serde_json::from_value::<Change>(change.into()) {
            Ok(Change::Unchanged) => Self::Nothing,
            Ok(Change::Metadata) => Self::Metadata,
            Ok(Change::Added | Change::Additive | Change::Affected) => Self::Additive,
            Ok(Change::Changed | Change::Breaking | Change::Removed | Change::Failed | Change::Blocked) | Err(_) => Self::All,
        }
    }

    fn of_seed(status: &SeedStatus) -> Self {
        match status {
            SeedStatus::Unchanged => Self::Nothing,
            SeedStatus::Created => Self::Additive,
            SeedStatus::Changed | SeedStatus::Rebuilt | SeedStatus::Other(_) => Self::All,
        }
    }
}

/// What applying would change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// Names the definitions that it is based on.
    pub base: u64,
    environment: String,
    /// Whether anything differs.
    pub changes: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    create: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    change: Vec<SourceChange>,
    tables: Vec<Entry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    seeds: Vec<SeedChange>,
    problems: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    access: Vec<access_policy::PolicyChange>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    connectors: Vec<ConnectorChange>,
    #[serde(default)]
    widens: Vec<Widening>,
    /// The fields that this program does not know.
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

/// A source whose table gets another spec.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SourceChange {
    name: String,
    /// `metadata`, `additive` or `changed`.
    change: String,
    /// The keys that differ.
    keys: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// What becomes of a lookup table that lies in the project.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SeedChange {
    name: String,
    status: SeedStatus,
    written: u64,
    deleted: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    name: String,
    file: String,
    /// `added`, `breaking`, `additive`, `changed`, `metadata`, `affected`, `unchanged`, `removed`, `failed` or `blocked`.
    change: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    renamed_from: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    columns_added: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    columns_lost: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    affects: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    blocked_by: Vec<String>,
    windows: u64,
    #[serde(default)]
    frozen: u64,
    rows: u64,
    #[serde(default)]
    bytes: u64,
    inputs: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    repair: Option<String>,
}

impl Entry {
    /// How it differs, at its gravest: whoever reads a table by its old name finds nothing there any more.
    fn most_severe_change(&self) -> &str {
        if self.renamed_from.is_some() { "renamed" } else { &self.change }
    }

    /// What there is to say of it, in words.
    fn details(&self) -> String {
        let listed = |what: &str, names: &[String]| (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")));
        let windows = (self.windows > 0).then(|| {
            let (windows, rows) = (print::count(self.windows, "window"), print::count(self.rows, "row"));
            format!("{windows} to recompute, {rows} now")
        });
        let bytes = (self.bytes > 0).then(|| format!("reads up to {}", indicatif::HumanBytes(self.bytes)));
        let parts = [
            self.renamed_from.as_ref().map(|old| format!("was {old}")),
            listed("new:", &self.columns_added),
            listed("dropped or changed:", &self.columns_lost),
            windows,
            (self.frozen > 0).then(|| format!("{} frozen", print::count(self.frozen, "window"))),
            bytes,
            listed("read by", &self.affects),
            listed("waits for", &self.blocked_by),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}

impl Plan {
    /// Refuses a plan of files that are wrong, with all that is.
    pub fn check(&self) -> Result<()> {
        if self.problems.is_empty() { Ok(()) } else { bail!(self.problems.join("\n")) }
    }

    /// The connectors that the plan adds or changes, as `kind/name`.
    pub fn deployed_connectors(&self) -> Vec<&str> {
        self.connectors.iter().filter(|connector| connector.change != "removed").map(|connector| connector.name.as_str()).collect()
    }

    /// Whether the plan has a breaking change, rebuilds a seed, retires a table, or widens access.
    pub fn needs_confirmation(&self) -> bool {
        let is_rebuilt = self.seeds.iter().any(|s| s.status == SeedStatus::Rebuilt);
        let mut changes = self.tables.iter().map(|t| &t.change).chain(self.connectors.iter().map(|c| &c.change));
        is_rebuilt
            || changes.any(|change| matches!(change.as_str(), "breaking" | "removed"))
            || self.widenings().iter().any(|widening| widening.confirm)
    }

    /// The effects that widen access.
    pub fn widenings(&self) -> Vec<Widening> {
        self.widens.clone()
    }

    /// Every change with its severity, and in words. [`Self::widenings`] are judged apart.
    pub fn graded(&self) -> Vec<(Severity, String)> {
        // Without `..`, so that a new field must be graded here.
        let Self {
            base: _,
            environment: _,
            problems: _,
            widens: _,
            warnings: _,
            create: _,
            changes,
            change,
            tables,
            seeds,
            access,
            connectors,
            unknown,
        } = self;
        let named = |name: &String, change: &str| (Severity::of(change), format!("{name} is {change}"));
        let mut all: Vec<_> = self.created().map(|name| (Severity::Additive, format!("{name} is created"))).collect();
        all.extend(change.iter().map(|source| named(&source.name, &source.change)));
        all.extend(connectors.iter().map(|connector| named(&connector.name, &connector.change)));
        all.extend(seeds.iter().map(|seed| (Severity::of_seed(&seed.status), format!("{} is {}", seed.name, seed.status))));
        all.extend(tables.iter().map(|table| named(&table.name, table.most_severe_change())));
        all.extend((!access.is_empty()).then(|| (Severity::Additive, "the access policy changes".to_owned())));
        all.extend(unknown.keys().map(|key| (Severity::All, format!("the plan has '{key}', which this program does not know"))));
        all.retain(|(severity, _)| *severity > Severity::Nothing);
        if *changes && all.is_empty() {
            all.push((Severity::Metadata, "the deployment changes".into()));
        }
        all
    }

    /// How each table, source and seed differs, with its name.
    pub fn changes(&self) -> impl Iterator<Item = (&str, &str)> {
        let created = self.created().map(|name| ("created", name.as_str()));
        let seeds = self.seeds.iter().map(|s| (s.status.as_str(), s.name.as_str()));
        let sources = self.change.iter().map(|s| (s.change.as_str(), s.name.as_str()));
        let sources = sources.chain(self.connectors.iter().map(|c| (c.change.as_str(), c.name.as_str())));
        created.chain(sources).chain(seeds).chain(self.tables.iter().map(|t| (t.most_severe_change(), t.name.as_str())))
    }

    /// Sources that are created; tables of seeds are told of as such.
    pub fn created(&self) -> impl Iterator<Item = &String> {
        self.create.iter().filter(move |name| !self.seeds.iter().any(|s| s.name == **name))
    }

    /// Bytes that building reads at most.
    pub fn bytes(&self) -> u64 {
        self.tables.iter().map(|t| t.bytes).sum()
    }

    /// What differs: how, what, and what there is to say of it.
    fn lines(&self) -> Vec<[String; 3]> {
        let mut lines: Vec<_> = self.created().map(|source| ["created".into(), source.clone(), "source".into()]).collect();
        let sources = self.change.iter().map(|s| [s.change.clone(), s.name.clone(), format!("source: changed {}", s.keys.join(", "))]);
        lines.extend(sources);
        for seed in self.seeds.iter().filter(|s| s.status != SeedStatus::Unchanged) {
            let rows = format!("seed: {} written, {} deleted", print::count(seed.written, "row"), seed.deleted);
            lines.push([seed.status.to_string(), seed.name.clone(), rows]);
        }
        let differing = self.tables.iter().filter(|t| t.change != "unchanged");
        lines.extend(differing.map(|entry| [entry.change.clone(), entry.name.clone(), entry.details()]));
        lines.extend(self.connectors.iter().map(|c| [c.change.clone(), c.name.clone(), c.detail.clone()]));
        let verb = |added| if added { "added" } else { "removed" };
        lines.extend(self.access.iter().map(|change| [verb(change.added).into(), "(access)".into(), change.statement.clone()]));
        lines
    }

    /// For a pull request: what differs, as a table of Markdown.
    pub fn markdown(&self) -> String {
        let line = |[change, table, what]: [String; 3]| format!("| {} | {} | {} |\n", cell(&change), code_cell(&table), cell(&what));
        let widenings = self.widenings().into_iter().map(|widening| ["widens".into(), "(access)".into(), widening.effect]);
        format!(
            "| change | table | what |\n| --- | --- | --- |\n{}",
            self.lines().into_iter().chain(widenings).map(line).collect::<String>()
        )
    }

    /// Access warnings, and the tables that wait for an apply.
    pub fn notes(&self) -> String {
        let repairs = self.tables.iter().filter_map(|t| Some(format!("warning: {}: {}\n", t.name, t.repair.as_ref()?)));
        self.warnings.iter().map(|warning| format!("warning: {warning}\n")).chain(repairs).collect()
    }

    /// For people: what differs, one a line.
    pub fn render(&self) -> String {
        let notes = self.notes();
        if !self.changes {
            return format!("{notes}nothing to do\n");
        }
        let mut grid = Grid::with(&["change", "table", "what"]);
        self.lines().into_iter().for_each(|line| grid.push(line.into()));
        let (unchanged, differing): (Vec<_>, Vec<_>) = self.tables.iter().partition(|t| t.change == "unchanged");
        let warnings = differing.iter().flat_map(|t| t.warnings.iter().map(move |warning| format!("warning: {}: {warning}\n", t.name)));
        let of_sources = self.change.iter().flat_map(|s| s.warnings.iter().map(move |warning| format!("warning: {}: {warning}\n", s.name)));
        let warnings: String = of_sources.chain(warnings).collect();
        let widenings = confirm::widenings(self.widenings().iter().map(|widening| &widening.effect));
        format!("{}{widenings}{warnings}{notes}{} unchanged\n", grid.render("", 160), print::count(unchanged.len() as u64, "table"))
    }
}

/// A plan with the files that it was made of.
#[derive(Debug, Serialize, Deserialize)]
pub struct PlanFile {
    plan: Plan,
    sent: DeployRequest,
}

impl PlanFile {
    /// This plan of these files.
    pub fn new(plan: &Plan, sent: &DeployRequest) -> Self {
        Self { plan: plan.clone(), sent: sent.clone() }
    }

    /// Writes it.
    pub fn write(&self, path: &Path) -> Result<()> {
        let text = serde_json::to_string_pretty(self).context("the plan cannot be written")?;
        std::fs::write(path, text + "\n").with_context(|| format!("cannot write '{}'", path.display()))
    }

    /// Reads it.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))?;
        serde_json::from_str(&text)
            .with_context(|| format!("'{}' is not a plan: make one with `stele derived plan --out FILE`", path.display()))
    }

    /// What to send, and the plan of it.
    pub fn into_parts(self) -> (DeployRequest, Plan) {
        (self.sent, self.plan)
    }
}
