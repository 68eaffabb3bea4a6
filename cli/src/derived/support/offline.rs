//! Local compilation: reads a project's folder and compiles it in this process.
//!
//! If the project reads tables that it does not declare, their schemas come from the gateway when one is reachable. So do the
//! deployed definitions that decide fingerprints.

use super::plan_output::Plan;
use super::upload::DeployRequest;
use crate::client::{Client, Unreachable, UrlArgs};
use crate::project::Project;
use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use derived::project::select::Selection;
use derived::project::{Compiled, Compiler, Deployed, NodeState};
use derived::{Artifact, Problem};
use protocol::environment::PRODUCTION;
use reqwest::Method;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a local command waits for the deployed definitions before it goes on without them.
const DEPLOYED_TIMEOUT: Duration = Duration::from_secs(3);

/// A project and how to show it.
#[derive(Clone, Debug, Args)]
pub struct ProjectArgs {
    /// A project's folder, or its `derived` folder.
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    #[command(flatten)]
    pub more: CommonArgs,
}

/// Options that all commands on a whole project share.
#[derive(Clone, Debug, Args)]
pub struct CommonArgs {
    /// Select tables by name (`app.*`), `tag:`, `owner:`, `path:` or `changed` (compared with production). `+t` adds the upstream
    /// tables of t, and `t+` its downstream tables.
    #[arg(long, value_name = "TERMS", value_parser = Selection::parse)]
    pub select: Option<Selection>,
    /// Use this environment's variables from `stele.yaml`.
    #[arg(long, default_value = PRODUCTION)]
    pub env: String,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub url: UrlArgs,
}

/// A locally compiled project.
#[derive(Debug)]
pub struct LoadedProject {
    /// Where it lies.
    dir: PathBuf,
    /// Its files.
    pub project: derived::Project,
    /// What they mean.
    pub compiled: Compiled,
    /// Raw tables of the cluster, if it was asked for some.
    pub cluster: Vec<Table>,
}

/// A new compiler.
pub fn compiler() -> Result<Compiler> {
    Compiler::new(&query::session_without_tables).map_err(|e| anyhow!("{e}"))
}

/// Compiles a project with the variables of an environment. What it reads and does not declare is asked of the gateway, if one answers.
pub async fn load(dir: &Path, environment: &str, url: &UrlArgs) -> Result<LoadedProject> {
    let (loaded, _) = load_with(compiler()?, dir, environment, url).await?;
    Ok(loaded)
}

/// As [`load`], with a compiler that may have compiled an earlier state.
pub async fn load_with(mut compiler: Compiler, dir: &Path, environment: &str, url: &UrlArgs) -> Result<(LoadedProject, Compiler)> {
    let files = Project::folder(dir)?;
    files.definitions()?;
    let project = files.all().in_environment(environment);
    let deployed = deployed(environment, url).await;
    let has_gateway = deployed.is_some();
    compiler.set_deployed(deployed.unwrap_or_default());
    let compiled = compiler.compile(&project, &[]);
    // A deployed seed may have other types than its file alone gives.
    if compiled.unknown.is_empty() && (compiled.seeds.is_empty() || !has_gateway) {
        return Ok((LoadedProject { dir: dir.to_owned(), project, compiled, cluster: Vec::new() }, compiler));
    }
    let cluster = match raw_tables(&Client::new(&url.url)?).await {
        Ok(tables) => tables,
        Err(e) if e.is::<Unreachable>() || compiled.unknown.is_empty() => Vec::new(),
        Err(e) => return Err(e),
    };
    let compiled = compiler.compile(&project, &cluster);
    Ok((LoadedProject { dir: dir.to_owned(), project, compiled, cluster }, compiler))
}

/// `None` if no gateway answers, which must not fail a local command.
async fn deployed(environment: &str, url: &UrlArgs) -> Option<Deployed> {
    let client = Client::new(&url.url).ok()?;
    let request = client.request(Method::GET, &["derived", "sql-versions"]).query(&[("environment", environment)]);
    client.json(request.timeout(DEPLOYED_TIMEOUT)).await.ok()
}

async fn raw_tables(client: &Client) -> Result<Vec<Table>> {
    let found: Value = client.get(&["tables"]).await?;
    let raw = found["tables"].as_array().into_iter().flatten().filter(|t| t["kind"] == "raw");
    let table = |t: &Value| {
        let spec: TableSpec = serde_json::from_value(t.get("spec").unwrap_or(t).clone())?;
        Table::create(TableId(0), TableKind::Raw, spec).map_err(|e| anyhow!("{e}"))
    };
    raw.map(table).collect()
}

impl LoadedProject {
    /// The names that a selection chooses; `None`: all.
    pub async fn chosen(&self, more: &CommonArgs) -> Result<Option<BTreeSet<String>>> {
        let Some(select) = &more.select else { return Ok(None) };
        let changed = if select.asks_for_changes() { Some(self.changed(more).await.context("--select changed")?) } else { None };
        select.choose(&self.compiled.items(), changed.as_ref()).map(Some).map_err(|e| anyhow!("--select: {e}"))
    }

    /// The names of what differs from production.
    async fn changed(&self, more: &CommonArgs) -> Result<BTreeSet<String>> {
        let sent = DeployRequest {
            files: Project::folder(&self.dir)?.definitions()?,
            variables_of: Some(more.env.clone()),
            ..DeployRequest::default()
        };
        let plan: Plan = Client::new(&more.url.url)?.put_json(Method::POST, &["derived", "plan"], &sent).await?;
        Ok(plan.changes().filter(|(how, _)| *how != "unchanged").map(|(_, name)| name.to_owned()).collect())
    }

    /// What is wrong with the files of chosen tables, and with what is no table.
    pub fn problems(&self, chosen: Option<&BTreeSet<String>>) -> Vec<&Problem> {
        let failed = self.compiled.nodes.iter().filter_map(|n| match &n.state {
            NodeState::Failed(problem) if chosen.is_none_or(|c| c.contains(&n.name)) => Some(problem),
            _ => None,
        });
        self.compiled.problems.iter().chain(failed).collect()
    }

    /// A definition that compiles, by its table's name.
    pub fn artifact(&self, name: &str) -> Result<&Artifact> {
        match self.compiled.nodes.iter().find(|n| n.name == name).map(|n| &n.state) {
            Some(NodeState::Compiled(artifact)) => Ok(artifact),
            Some(NodeState::Failed(problem)) => bail!("{problem}"),
            Some(NodeState::Blocked(by)) => {
                let causes: Vec<_> = self.problems(None).iter().map(ToString::to_string).collect();
                bail!("'{name}' reads invalid tables: {}\n{}", by.join(", "), causes.join("\n"))
            }
            None => {
                let items = self.compiled.items();
                if items.iter().any(|i| i.name == name) {
                    bail!("there is no definition of '{name}': it is a source or a seed, not a derived table");
                }
                let near: Vec<_> = common::suggest::all_similar(name, items.iter().map(|i| i.name.as_str()));
                let hint = if near.is_empty() {
                    "`stele derived list` names them".to_owned()
                } else {
                    format!("did you mean {}?", near.join(" or "))
                };
                let causes: Vec<_> = self.problems(None).iter().map(ToString::to_string).collect();
                if !causes.is_empty() {
                    bail!("there is no definition of '{name}': {hint}\nIt may be in an invalid file:\n{}", causes.join("\n"));
                }
                bail!("there is no definition of '{name}': {hint}")
            }
        }
    }

    /// The table of this name, as SQL sees it.
    pub fn table(&self, name: &str) -> Option<Table> {
        self.compiled.table(name, &self.cluster)
    }
}
