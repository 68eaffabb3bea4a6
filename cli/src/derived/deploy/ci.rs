//! `ci`: validates, tests and plans a project, and writes a Markdown report for a pull request.
//!
//! A trial build computes the changed tables in a temporary environment and compares them with production.

use super::diff::{self, diff};
use crate::client::{Client, UrlArgs};
use crate::derived::local::test::{Outcome, outcomes};
use crate::derived::operate::audit::newly_failing;
use crate::derived::operate::status::wait_fresh;
use crate::derived::support::markdown::{block, cell, code_cell};
use crate::derived::support::offline::{LoadedProject, load};
use crate::derived::support::old_windows::{OldWindowFields, OldWindows};
use crate::derived::support::plan_output::Plan;
use crate::derived::support::upload::{self, DeployRequest};
use crate::exit::CHANGES;
use crate::print::time;
use crate::project::Project;
use crate::role::ShutdownSignal;
use crate::sql;
use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use derived::Problem;
use derived::deploy::dev_environment::Inputs;
use operations::api::Differences;
use protocol::environment::{self, PRODUCTION};
use reqwest::Method;
use serde_json::{Value, json};
use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Options of `ci`.
#[derive(Clone, Debug, Args)]
pub struct CiArgs {
    /// A project's folder, or its `derived` folder.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// The environment to create for the trial build and drop afterwards [default: ci_ and a number, with production's variables].
    #[arg(long, value_parser = chosen)]
    env: Option<String>,
    /// How the trial build reads the tables that it shares with production: clone (a copy taken at its start), or follow (live
    /// data).
    #[arg(long, default_value = "clone", value_parser = upload::inputs)]
    inputs: Inputs,
    /// Compute and compare only the windows from this time on. Earlier windows are computed only if these read them.
    #[arg(long, value_parser = upload::time, value_name = "TIME")]
    sample_from: Option<String>,
    /// Report deployed definitions that are not in the project as retired.
    #[arg(long)]
    prune: bool,
    /// Write the report to this file instead of stdout.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print JSON. The file given by --out still gets Markdown.
    #[arg(long)]
    json: bool,
    /// The timeout of the trial build, in seconds.
    #[arg(long, default_value_t = 1800, value_name = "SECONDS")]
    timeout: u64,
    #[command(flatten)]
    old: OldWindows,
    #[command(flatten)]
    url: UrlArgs,
}

fn chosen(name: &str) -> Result<String, String> {
    environment::check(name).map(|()| name.to_owned())
}

/// What was found.
#[derive(Default)]
struct Report {
    problems: Vec<String>,
    tests: Vec<Outcome>,
    plan: Option<Plan>,
    trial: Option<Trial>,
    /// Somebody has said what becomes of old windows, which the trial cannot know.
    chosen: bool,
}

/// The changed tables, built beside production.
struct Trial {
    took: Duration,
    /// Or why they could not be built.
    differences: Result<Vec<Differences>>,
}

/// Runs the command. The exit code is 1 if a check fails, and 2 if merging would change something.
pub async fn run(args: CiArgs) -> Result<ExitCode> {
    let client = Client::new(&args.url.url)?;
    let loaded = load(&args.dir, PRODUCTION, &args.url).await?;
    let report = examine(&client, &args, &loaded).await?;
    let text = report.markdown();
    match &args.out {
        Some(path) => std::fs::write(path, &text).with_context(|| format!("cannot write '{}'", path.display()))?,
        None if args.json => {}
        None => print!("{text}"),
    }
    if args.json {
        println!("{:#}", report.json());
    }
    if let Some(wrong) = report.wrong() {
        bail!("{wrong}");
    }
    Ok(if report.plan.is_some_and(|p| p.changes) { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
}

async fn examine(client: &Client, args: &CiArgs, loaded: &LoadedProject) -> Result<Report> {
    let mut report = Report { problems: loaded.problems(None).into_iter().map(Problem::to_string).collect(), ..Report::default() };
    if !report.problems.is_empty() {
        return Ok(report);
    }
    report.tests = outcomes(loaded, None).await?;
    let sent = DeployRequest {
        files: Project::folder(&args.dir)?.definitions()?,
        prune: args.prune,
        old: OldWindowFields::from(&args.old),
        ..DeployRequest::default()
    };
    report.chosen = sent.old != OldWindowFields::default();
    let plan: Plan = client.put_json(Method::POST, &["derived", "plan"], &sent).await?;
    if let Err(e) = plan.check() {
        report.problems.push(e.to_string());
        return Ok(report);
    }
    if plan.changes {
        report.trial = Some(trial(client, args, sent, &plan).await?);
    }
    report.plan = Some(plan);
    Ok(report)
}

/// Builds in an environment of its own what a project changes, compares it with production, and drops it, whatever happens.
async fn trial(client: &Client, args: &CiArgs, sent: DeployRequest, plan: &Plan) -> Result<Trial> {
    let began = Instant::now();
    let number = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let environment = args.env.clone().unwrap_or_else(|| format!("ci_{number}"));
    if members(client, &environment).await?.is_some() {
        bail!("environment '{environment}' already exists: drop it, or choose another name");
    }
    // With other variables than production's, tables would differ that the change does not touch.
    let sent =
        DeployRequest { variables_of: args.env.is_none().then(|| PRODUCTION.to_owned()), sample_from: args.sample_from.clone(), ..sent };
    let (timeout, mut signals) = (Duration::from_secs(args.timeout), ShutdownSignal::listen()?);
    let differences = tokio::select! {
        found = tokio::time::timeout(timeout, compared(client, &environment, DeployRequest { inputs: args.inputs, ..sent }, plan)) => {
            found.unwrap_or_else(|_| Err(anyhow!("the trial build did not finish within {} s", args.timeout)))
        }
        () = signals.requested() => Err(anyhow!("interrupted")),
    };
    clean(client, &environment, &plan.created().cloned().collect::<Vec<_>>()).await?;
    Ok(Trial { took: began.elapsed(), differences })
}

/// Derived tables of an environment, by the names that they are read by; `None`: there is no such environment.
async fn members(client: &Client, environment: &str) -> Result<Option<Vec<String>>> {
    let found: Value = client.get(&["environments"]).await?;
    let found = found["environments"].as_array().into_iter().flatten().find(|e| e["name"] == environment);
    let names = |e: &Value| e["tables"].as_array().into_iter().flatten().filter_map(|t| t["table"].as_str().map(str::to_owned)).collect();
    Ok(found.map(names))
}

/// Drops what a trial has made: its environment, and sources that nobody has written to.
async fn clean(client: &Client, environment: &str, created: &[String]) -> Result<()> {
    if members(client, environment).await?.is_some() {
        let dropped = client.done(client.request(Method::DELETE, &["environments", environment])).await;
        dropped.with_context(|| format!("environment '{environment}' is left behind"))?;
    }
    for source in created {
        let there = client.get::<Value>(&["tables", source]).await.is_ok();
        if there && sql::grid(client, &format!("select 1 from {source} limit 1")).await?.rows.is_empty() {
            client.done(client.request(Method::DELETE, &["tables", source])).await?;
        }
    }
    Ok(())
}

async fn compared(client: &Client, environment: &str, sent: DeployRequest, plan: &Plan) -> Result<Vec<Differences>> {
    upload::send(client, "apply", &DeployRequest { environment: environment.to_owned(), ..sent }).await?;
    let Some(tables) = members(client, environment).await? else { return Ok(Vec::new()) };
    // There may be nothing but seeds, which nobody computes.
    if !tables.is_empty()
        && let Some(sentence) = wait_fresh(client, &tables).await?
    {
        bail!(sentence);
    }
    // No run has held their tests, which may be what has changed.
    for (_, table) in plan.changes().filter(|(how, _)| *how == "metadata") {
        let trial = environment::name_in(environment, table);
        if tables.contains(&trial)
            && let Some(sentence) = newly_failing(client, table, &trial).await?
        {
            bail!(sentence);
        }
    }
    diff(client, "prod", environment, None, false).await
}

impl Report {
    /// What keeps the project from being merged.
    fn wrong(&self) -> Option<String> {
        if !self.problems.is_empty() {
            return Some(self.problems.join("\n"));
        }
        let failed = self.tests.iter().filter(|t| !t.faults.is_empty()).count();
        if failed > 0 {
            return Some(format!("{failed} of {} tests failed", self.tests.len()));
        }
        self.trial.as_ref().and_then(|t| t.differences.as_ref().err()).map(|e| format!("the changed tables cannot be built: {e:#}"))
    }

    fn json(&self) -> Value {
        let tests: Vec<_> = self.tests.iter().map(Outcome::json).collect();
        let differences = self.trial.as_ref().and_then(|t| t.differences.as_ref().ok());
        json!({ "wrong": self.wrong(), "problems": self.problems, "tests": tests, "plan": self.plan, "differences": differences })
    }

    fn markdown(&self) -> String {
        let mut out = match self.wrong() {
            Some(_) => "## Derived tables: not ready\n".to_owned(),
            None if self.plan.as_ref().is_some_and(|p| p.changes) => "## Derived tables: ready\n".to_owned(),
            None => "## Derived tables: nothing changes\n".to_owned(),
        };
        let mut part = |title: &str, text: String| {
            if !text.is_empty() {
                // Writing to a string cannot fail.
                let _ = write!(out, "\n### {title}\n\n{text}");
            }
        };
        part("Wrong", self.problems.iter().map(|p| block("text", p)).collect());
        part("Changes", self.plan.as_ref().filter(|p| p.changes).map(Plan::markdown).unwrap_or_default());
        let notes = self.plan.as_ref().map(Plan::notes).filter(|notes| !notes.is_empty());
        part("Warnings", notes.map(|notes| block("text", notes.trim_end())).unwrap_or_default());
        part("Unit tests", self.tests.iter().map(Outcome::markdown).collect());
        part("Rows, compared with production", self.trial.as_ref().map(Trial::markdown).unwrap_or_default());
        if self.chosen && self.trial.is_some() {
            out.push_str("\nOld windows that are kept unchanged differ only in this trial build.\n");
        }
        out
    }
}

impl Trial {
    fn markdown(&self) -> String {
        let found = match &self.differences {
            Err(e) => return format!("The changed tables cannot be built:\n\n{}", block("text", &format!("{e:#}"))),
            Ok(found) => found,
        };
        let mut out = "| table | rows |\n| --- | --- |\n".to_owned();
        for table in found {
            let says = if table.differs || table.incomparable.is_some() {
                diff::summary(table, "production", "this change")
            } else {
                "alike".into()
            };
            let says = [says].into_iter().chain(diff::left_out(table)).collect::<Vec<_>>().join("; ");
            let _ = writeln!(out, "| {} | {} |", code_cell(&table.table), cell(&says));
        }
        let _ = writeln!(out, "\nBuilt beside production in {}.", time(self.took));
        out
    }
}
