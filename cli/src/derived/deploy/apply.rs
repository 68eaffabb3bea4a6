//! `plan` and `apply`: compare a project with the deployed definitions, and deploy the changes.
//!
//! An apply makes only the changes of its plan. A saved plan fails if any deployed definition changed after it was made.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::confirm;
use crate::connector::{self, SecretArgs};
use crate::derived::support::applied::terms;
use crate::derived::support::old_windows::{OldWindowFields, OldWindows};
use crate::derived::support::plan_output::{Plan, PlanFile};
use crate::derived::support::upload::{self, DeployRequest, report};
use crate::exit::CHANGES;
use crate::project::Project;
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use derived::deploy::dev_environment::Inputs;
use reqwest::Method;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The `plan` and `apply` subcommands.
#[derive(Debug, Subcommand)]
pub enum ApplyCommand {
    /// Show the changes that `apply` would make. Exit code 0: no changes, 2: changes, 1: an error.
    Plan {
        /// A project's folder, or its `derived` folder.
        #[arg(default_value = ".")]
        dir: PathBuf,
        #[command(flatten)]
        to: DeployArgs,
        /// Save the plan to this file, for `stele derived apply FILE`.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Print the plan as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Deploy a project's definitions, or a saved plan.
    ///
    /// Invalid definitions and their downstream tables keep their deployed versions, and the exit code is 1. A saved plan is
    /// rejected if the deployed definitions changed after it was made.
    Apply {
        /// A project's folder, its `derived` folder, or a file saved by `stele derived plan --out`.
        #[arg(default_value = ".")]
        from: PathBuf,
        #[command(flatten)]
        to: DeployArgs,
        /// Do not ask for confirmation, even for breaking changes, retired tables or wider access.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        secrets: SecretArgs,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// Options that select the environment and the definitions to deploy.
#[derive(Clone, Debug, Args)]
pub struct DeployArgs {
    /// The target environment. It gets its own copies of the tables that differ from production, and of their downstream tables.
    #[arg(long, default_value = "prod")]
    env: String,
    /// How the environment reads the tables that it shares with production: follow (live data), or clone (a point-in-time copy,
    /// which prevents promotion).
    #[arg(long, default_value = "follow", value_parser = upload::inputs)]
    inputs: Inputs,
    /// In the environment, compute only the windows from this time on, and the earlier windows that they read. `promote` computes
    /// the rest.
    #[arg(long, value_parser = upload::time, value_name = "TIME")]
    sample_from: Option<String>,
    /// Retire deployed definitions that are not in the project. Those of SQL and of other projects stay.
    #[arg(long)]
    prune: bool,
    /// Take over the tables of SQL and of other projects whose names this project has.
    #[arg(long)]
    adopt: bool,
    #[command(flatten)]
    old: OldWindows,
    /// Select definitions by name (`app.*`), `tag:`, `owner:`, `path:` or `changed`. `+t` adds the upstream tables of t, and `t+`
    /// its downstream tables.
    #[arg(long, value_name = "TERMS", value_parser = terms, conflicts_with = "prune")]
    select: Option<String>,
}

impl DeployArgs {
    fn environment(&self) -> &str {
        if self.env == "prod" { "" } else { &self.env }
    }

    /// Refuses what somebody says beside a plan that was made without it.
    fn check_planned(&self, sent: &DeployRequest) -> Result<()> {
        let old = OldWindowFields::from(&self.old);
        let is_planned = (self.environment().is_empty() || self.environment() == sent.environment)
            && (self.inputs == Inputs::Follow || self.inputs == sent.inputs)
            && (self.sample_from.is_none() || self.sample_from == sent.sample_from)
            && (!self.prune || sent.prune)
            && (!self.adopt || sent.adopt)
            && (self.select.is_none() || self.select == sent.select)
            && (old == OldWindowFields::default() || old == sent.old);
        if is_planned {
            return Ok(());
        }
        bail!("the plan was made without these options, and is applied as it is: give them to `stele derived plan --out FILE`")
    }
}

/// Runs the command.
pub async fn run(command: ApplyCommand) -> Result<ExitCode> {
    match command {
        ApplyCommand::Plan { dir, to, out, json, url } => {
            let sent = sent(&dir, &to)?;
            let plan = plan(&Client::new(&url.url)?, &sent).await?;
            if let Some(out) = out {
                PlanFile::new(&plan, &sent).write(&out)?;
            }
            show(&plan, json)
        }
        ApplyCommand::Apply { from, to, yes, json, secrets, url } => {
            let client = url.client()?.with_commit_of(if from.is_file() { from.parent().unwrap_or(&from) } else { &from });
            let (sent, plan) = match from.is_file() {
                true => {
                    let (sent, plan) = PlanFile::read(&from)?.into_parts();
                    to.check_planned(&sent)?;
                    (sent, plan)
                }
                false => {
                    let sent = sent(&from, &to)?;
                    let plan = plan(&client, &sent).await?;
                    (sent, plan)
                }
            };
            if !yes && plan.needs_confirmation() {
                confirm::ask(&plan.render())?;
            }
            connector::refuse_hazards(sent.files.iter(), &plan.deployed_connectors(), secrets).await?;
            let found = match from.is_file() {
                true => upload::send(&client, "apply", &DeployRequest { base: Some(plan.base), ..sent }).await?,
                false => upload::apply_planned(&client, sent, serde_json::to_value(&plan)?).await?,
            };
            match json {
                true => println!("{}", serde_json::to_string_pretty(&found)?),
                false => report(&found),
            }
            found.check().map(|()| ExitCode::SUCCESS)
        }
    }
}

fn sent(dir: &Path, to: &DeployArgs) -> Result<DeployRequest> {
    Ok(DeployRequest {
        files: Project::folder(dir)?.definitions()?,
        environment: to.environment().to_owned(),
        variables_of: None,
        inputs: to.inputs,
        sample_from: to.sample_from.clone(),
        prune: to.prune,
        adopt: to.adopt,
        select: to.select.clone(),
        old: OldWindowFields::from(&to.old),
        base: None,
    })
}

async fn plan(client: &Client, sent: &DeployRequest) -> Result<Plan> {
    client.put_json(Method::POST, &["derived", "plan"], sent).await
}

fn show(plan: &Plan, json: bool) -> Result<ExitCode> {
    if json {
        println!("{}", serde_json::to_string_pretty(plan).context("cannot serialize the plan")?);
        plan.check()?;
    } else {
        plan.check().inspect_err(|_| print!("{}", plan.notes()))?;
        print!("{}", plan.render());
    }
    Ok(if plan.changes { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
}
