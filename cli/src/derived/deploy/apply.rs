//! What changes which definitions a cluster has: plans of changes, and carrying them out.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::derived::support::applied::terms;
use crate::derived::support::old_windows::{Choice, OldWindows};
use crate::derived::support::plan_output::{Plan, PlanFile};
use crate::derived::support::upload::{self, Sent, report};
use crate::exit::CHANGES;
use crate::project::Project;
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use derived::deploy::dev_environment::Inputs;
use reqwest::Method;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Changes of a cluster's definitions.
#[derive(Debug, Subcommand)]
pub enum ApplyCommand {
    /// Say what applying a folder would change; exit code 0: nothing, 2: something, 1: an error.
    Plan {
        /// A project's folder, or its `derived` folder.
        #[arg(default_value = ".")]
        dir: PathBuf,
        #[command(flatten)]
        to: Where,
        /// Write the plan to this file, for `stele derived apply FILE`.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Print the plan as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Apply the definitions of a folder; those that are wrong, and those that read them, stay as they serve, and the exit code is 1. Or apply a plan, if definitions have not changed since.
    Apply {
        /// A project's folder, its `derived` folder, or a file of `stele derived plan --out`.
        #[arg(default_value = ".")]
        from: PathBuf,
        #[command(flatten)]
        to: Where,
        /// Do not ask, also where tables get another form or are retired.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// What is to be changed.
#[derive(Clone, Debug, Args)]
pub struct Where {
    /// The environment; it has its own tables for what differs from production and for what reads that.
    #[arg(long, default_value = "prod")]
    env: String,
    /// How the environment reads what it shares with production: follow, or clone (as it is now; it cannot be promoted so).
    #[arg(long, default_value = "follow", value_parser = upload::inputs)]
    inputs: Inputs,
    /// The environment computes the windows from this time on, and of earlier ones only what these read; `promote` computes the rest.
    #[arg(long, value_parser = upload::time, value_name = "TIME")]
    sample_from: Option<String>,
    /// Retire the definitions that the folder does not have.
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    old: OldWindows,
    /// Only these definitions: names (`app.*`), `tag:`, `owner:`, `path:`, `changed`; `+t` with all it reads, `t+` with all that reads it.
    #[arg(long, value_name = "TERMS", value_parser = terms, conflicts_with = "prune")]
    select: Option<String>,
}

impl Where {
    fn environment(&self) -> &str {
        if self.env == "prod" { "" } else { &self.env }
    }

    /// Refuses what somebody says beside a plan that was made without it.
    fn check_planned(&self, sent: &Sent) -> Result<()> {
        let old = Choice::from(&self.old);
        let is_planned = (self.environment().is_empty() || self.environment() == sent.environment)
            && (self.inputs == Inputs::Follow || self.inputs == sent.inputs)
            && (self.sample_from.is_none() || self.sample_from == sent.sample_from)
            && (!self.prune || sent.prune)
            && (self.select.is_none() || self.select == sent.select)
            && (old == Choice::default() || old == sent.old);
        if is_planned {
            return Ok(());
        }
        bail!("the plan was made without these options, and is applied as it is: give them to `stele derived plan --out FILE`")
    }
}

/// Does it.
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
        ApplyCommand::Apply { from, to, yes, json, url } => {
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
            if !yes && plan.is_grave() {
                ask(&plan)?;
            }
            let found = upload::send(&client, "apply", &Sent { base: Some(plan.base), ..sent }).await?;
            match json {
                true => println!("{}", serde_json::to_string_pretty(&found)?),
                false => report(&found),
            }
            found.check().map(|()| ExitCode::SUCCESS)
        }
    }
}

fn sent(dir: &Path, to: &Where) -> Result<Sent> {
    Ok(Sent {
        files: Project::folder(dir)?.definitions()?,
        environment: to.environment().to_owned(),
        variables_of: None,
        inputs: to.inputs,
        sample_from: to.sample_from.clone(),
        prune: to.prune,
        select: to.select.clone(),
        old: Choice::from(&to.old),
        base: None,
    })
}

async fn plan(client: &Client, sent: &Sent) -> Result<Plan> {
    client.put_json(Method::POST, &["derived", "plan"], sent).await
}

fn show(plan: &Plan, json: bool) -> Result<ExitCode> {
    if json {
        println!("{}", serde_json::to_string_pretty(plan).context("the plan cannot be shown")?);
        plan.check()?;
    } else {
        plan.check()?;
        print!("{}", plan.render());
    }
    Ok(if plan.changes { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
}

/// Asks before tables that serve get another form or are retired.
fn ask(plan: &Plan) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("{}this needs somebody's consent: look at it with `stele derived plan`, and repeat with --yes", plan.render());
    }
    // Stdout is for the outcome, which a program may read.
    eprint!("{}Apply this? [y/N] ", plan.render());
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => bail!("nothing was applied"),
    }
}
