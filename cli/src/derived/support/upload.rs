//! Uploads a project's definitions to a gateway, and prints the result for each table.

use super::old_windows::OldWindowFields;
use crate::client::Client;
use crate::project::Definitions;
use anyhow::{Result, bail};
use common::time::Micros;
use derived::deploy::dev_environment::Inputs;
use operations::deploy::connectors::ConnectorChange;
use reqwest::Method;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct Findings {
    tables: Vec<Finding>,
    #[serde(default)]
    seeds: Vec<SeedFinding>,
    /// Sources.
    #[serde(default)]
    created: Vec<String>,
    /// Sources too.
    #[serde(default)]
    changed: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(default)]
    problems: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    access: Vec<access_policy::PolicyChange>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    connectors: Vec<ConnectorChange>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    widens: Vec<access_policy::Widening>,
}

impl Findings {
    /// Fails if something was wrong, with all that was.
    pub fn check(&self) -> Result<()> {
        if self.problems.is_empty() {
            return Ok(());
        }
        bail!("{}\nthese definitions, and those that read them, stay as they were; all others are applied", self.problems.join("\n"))
    }
}

/// What the gateway did with one seed.
#[derive(Debug, Serialize, Deserialize)]
struct SeedFinding {
    name: String,
    status: String,
    written: u64,
    deleted: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// What the gateway found in one definition.
#[derive(Debug, Serialize, Deserialize)]
pub struct Finding {
    name: String,
    /// `created`, `changed`, `rebuilt`, `updated`, `removed`, `unchanged`, `wrong` or `blocked`.
    status: String,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

/// The body of a plan or apply request: a project's files and the deployment options.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeployRequest {
    /// By path.
    pub files: Definitions,
    /// Empty: production.
    pub environment: String,
    /// The environment whose variables count, if not its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variables_of: Option<String>,
    /// Retire what is not among them.
    pub prune: bool,
    /// Take over tables of another origin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
    /// What becomes of windows that were computed before.
    #[serde(flatten)]
    pub old: OldWindowFields,
    /// How an environment reads what it shares with production.
    #[serde(default)]
    pub inputs: Inputs,
    /// An environment computes the windows from this time on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_from: Option<String>,
    /// Only these definitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub select: Option<String>,
    /// The base of the plan. The apply fails if the deployed definitions have changed since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
}

/// Sends definitions to be validated or applied.
pub async fn send(client: &Client, verb: &str, sent: &DeployRequest) -> Result<Findings> {
    client.put_json(Method::POST, &["derived", verb], sent).await
}

/// Applies the request of a plan. If other definitions have changed since, it still does, provided that it makes the same changes.
pub async fn apply_planned(client: &Client, sent: DeployRequest, plan: serde_json::Value) -> Result<Findings> {
    const MAX_RETRIES: u64 = 10;
    let is_outdated = |error: &anyhow::Error| format!("{error:#}").contains("definitions have changed since this was planned");
    let mut retry = serde_json::to_value(&sent)?;
    let outdated = match send(client, "apply", &DeployRequest { base: plan["base"].as_u64(), ..sent }).await {
        Err(error) if is_outdated(&error) => error,
        done => return done,
    };
    retry["plan"] = plan;
    for attempt in 0..MAX_RETRIES {
        tokio::time::sleep(std::time::Duration::from_millis(50 * attempt)).await;
        match client.put_json(Method::POST, &["derived", "apply"], &retry).await {
            Err(error) if is_outdated(&error) => {}
            done => return done,
        }
    }
    Err(outdated)
}

/// Applies definitions; gives the names of their tables.
pub async fn apply(client: &Client, files: &Definitions) -> Result<Vec<String>> {
    let sent = DeployRequest { files: files.clone(), ..DeployRequest::default() };
    Ok(send(client, "apply", &sent).await?.tables.into_iter().map(|t| t.name).collect())
}

/// Prints what was found.
pub fn report(found: &Findings) {
    for source in &found.created {
        println!("{source}: created");
    }
    for source in &found.changed {
        println!("{source}: changed");
    }
    for connector in &found.connectors {
        println!("{}: {}", connector.name, connector.change);
    }
    for change in &found.access {
        println!("access: {change}");
    }
    print!("{}", crate::confirm::widenings(found.widens.iter().map(|widening| &widening.effect)));
    for warning in &found.warnings {
        println!("  warning: {warning}");
    }
    for seed in &found.seeds {
        println!("{}: {}, {} rows written, {} deleted", seed.name, seed.status, seed.written, seed.deleted);
        for warning in &seed.warnings {
            println!("  warning: {warning}");
        }
    }
    for table in &found.tables {
        println!("{}: {}", table.name, table.status);
        for warning in &table.warnings {
            println!("  warning: {warning}");
        }
    }
}

/// Reads the option `--sample-from`.
pub fn time(text: &str) -> Result<String, String> {
    Micros::parse(text).map(Micros::to_rfc3339).map_err(|e| e.to_string())
}

/// Reads the option `--inputs`.
pub fn inputs(text: &str) -> Result<Inputs, String> {
    serde_json::from_value(text.into()).map_err(|_| "write follow or clone".to_owned())
}
