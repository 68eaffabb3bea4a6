//! `sync`: a cluster follows a folder or a repository. What is harmless is applied by itself, the rest waits for a person.

use super::sync_policy::Policy;
use crate::client::{Client, UrlArgs};
use crate::derived::support::git::Git;
use crate::derived::support::plan_output::Plan;
use crate::derived::support::upload::{self, Sent, report};
use crate::exit::CHANGES;
use crate::project::{Definitions, Project};
use crate::role::Ends;
use anyhow::{Context, Result};
use clap::Args;
use reqwest::Method;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tempfile::TempDir;

/// Options of `sync`.
#[derive(Clone, Debug, Args)]
pub struct SyncArgs {
    /// Follow this folder: a project, in a repository or not.
    #[arg(long, value_name = "DIR", required_unless_present = "git", conflicts_with = "git")]
    dir: Option<PathBuf>,
    /// Follow this repository, as `git clone` takes it.
    #[arg(long, value_name = "URL")]
    git: Option<String>,
    /// The branch of --git.
    #[arg(long, default_value = "main", requires = "git")]
    branch: String,
    /// Where in --git the project lies.
    #[arg(long, default_value = ".", requires = "git", value_name = "FOLDER")]
    path: PathBuf,
    /// Seconds that one git command may take, such as a fetch.
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    git_timeout: u64,
    /// The environment.
    #[arg(long, default_value = "prod")]
    env: String,
    /// What is applied without a person's consent: `{apply: additive, max_bytes: 10000000000, prune: false}` are the defaults; also `nothing`, `metadata`, `all`.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Consent to this commit: it is applied whatever the policy says.
    #[arg(long, value_name = "COMMIT")]
    approve: Option<String>,
    /// Seconds between two looks.
    #[arg(long, default_value_t = 30, value_name = "SECONDS")]
    every: u64,
    /// Look once; exit code 2 if something was applied or waits.
    #[arg(long)]
    once: bool,
    /// Print a line of JSON for each outcome.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: UrlArgs,
}

/// A state of the files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Revision {
    /// Empty: the folder lies in no repository, or differs from its newest commit.
    commit: String,
    author: String,
    subject: String,
    files: Definitions,
}

/// What became of a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Fate {
    Same,
    Applied,
    /// For a person's consent.
    Waits,
}

/// Does it, until it is ended.
pub async fn run(args: SyncArgs) -> Result<ExitCode> {
    let policy = args.policy.as_deref().map_or_else(|| Ok(Policy::default()), Policy::read)?;
    let place = Place::of(&args).await?;
    if args.once {
        let (_, fate, said) = round(&args, &policy, &place).await?;
        println!("{said}");
        return Ok(if fate == Fate::Same { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) });
    }
    let mut ends = Ends::listen()?;
    // What is found again is not said again.
    let mut last: Option<Result<(Revision, Fate), String>> = None;
    loop {
        let (found, said) = tokio::select! {
            () = ends.told() => return Ok(ExitCode::SUCCESS),
            done = round(&args, &policy, &place) => match done {
                Ok((revision, fate, said)) => (Ok((revision, fate)), said),
                // The next look may find a cluster that answers, or files that are right.
                Err(e) => (Err(format!("{e:#}")), format!("error: {e:#}")),
            },
        };
        if last.as_ref() != Some(&found) {
            if found.is_ok() { println!("{said}") } else { eprintln!("{said}") }
        }
        last = Some(found);
        tokio::select! {
            () = tokio::time::sleep(Duration::from_secs(args.every.max(1))) => {}
            () = ends.told() => return Ok(ExitCode::SUCCESS),
        }
    }
}

/// Looks once: what there is, what became of it, and that in words.
async fn round(args: &SyncArgs, policy: &Policy, place: &Place) -> Result<(Revision, Fate, String)> {
    let revision = place.revision().await?;
    let (said, fate) = follow(args, policy, &revision).await?;
    let said = if args.json { serde_json::json!({ "commit": revision.commit, "fate": fate, "said": said }).to_string() } else { said };
    Ok((revision, fate, said))
}

async fn follow(args: &SyncArgs, policy: &Policy, revision: &Revision) -> Result<(String, Fate)> {
    let client = Client::new(&args.url.url)?.on_behalf_of(&revision.author, &revision.subject, &revision.commit);
    let environment = if args.env == "prod" { String::new() } else { args.env.clone() };
    let sent = Sent { files: revision.files.clone(), environment, prune: policy.prune, ..Sent::default() };
    let plan: Plan = client.put_json(Method::POST, &["derived", "plan"], &sent).await?;
    plan.check().with_context(|| format!("{} cannot be applied", revision.name()))?;
    if !plan.changes {
        return Ok((format!("{}: {} is what it says", revision.name(), args.env), Fate::Same));
    }
    let beyond = policy.beyond(&plan);
    if !beyond.is_empty() && !args.approve.as_ref().is_some_and(|commit| revision.is(commit)) {
        let how = match revision.commit.as_str() {
            "" => "apply it by hand".to_owned(),
            commit => format!("look at it, and consent with --approve {}", &commit[..commit.len().min(12)]),
        };
        let said = format!("{} waits: {}; {how}\n{}", revision.name(), beyond.join("; "), plan.render().trim_end());
        return Ok((said, Fate::Waits));
    }
    let found = upload::send(&client, "apply", &Sent { base: Some(plan.base), ..sent }).await?;
    if !args.json {
        report(&found);
    }
    Ok((format!("{} is applied", revision.name()), Fate::Applied))
}

impl Revision {
    fn name(&self) -> String {
        match self.commit.as_str() {
            "" => "the folder".into(),
            commit => format!("commit {} ({}, {})", &commit[..commit.len().min(12)], self.subject, self.author),
        }
    }

    /// Whether somebody means it by the beginning of its name.
    fn is(&self, commit: &str) -> bool {
        commit.len() >= 7 && self.commit.starts_with(&commit.to_ascii_lowercase())
    }
}

/// Where the files lie.
struct Place {
    git: Git,
    folder: PathBuf,
    /// The clone of a repository, which goes with this, and the branch that is fetched into it before each look.
    clone: Option<(TempDir, String)>,
}

impl Place {
    async fn of(args: &SyncArgs) -> Result<Self> {
        let git = Git { timeout: Duration::from_secs(args.git_timeout) };
        let Some(url) = &args.git else { return Ok(Self { git, folder: args.dir.clone().unwrap_or_default(), clone: None }) };
        // One of its own: what a killed process has left behind is in nobody's way.
        let clone = tempfile::Builder::new().prefix("stele-sync-").tempdir().context("there is no folder to clone into")?;
        git.run(None, &["clone", "--quiet", "--depth=1", "--branch", &args.branch, "--", url, &clone.path().to_string_lossy()]).await?;
        Ok(Self { git, folder: clone.path().join(&args.path), clone: Some((clone, args.branch.clone())) })
    }

    async fn revision(&self) -> Result<Revision> {
        if let Some((clone, branch)) = &self.clone {
            self.git.run(Some(clone.path()), &["fetch", "--quiet", "--depth=1", "origin", branch]).await?;
            self.git.run(Some(clone.path()), &["reset", "--quiet", "--hard", "FETCH_HEAD"]).await?;
        }
        let files = Project::folder(&self.folder)?.definitions()?;
        let said = self.git.run(Some(&self.folder), &["log", "-1", "--format=%H%n%an <%ae>%n%s"]).await.unwrap_or_default();
        let is_clean =
            self.git.run(Some(&self.folder), &["status", "--porcelain", "--", "."]).await.is_ok_and(|changed| changed.is_empty());
        let mut lines = said.lines().filter(|_| is_clean).map(str::to_owned);
        let mut next = || lines.next().unwrap_or_default();
        Ok(Revision { commit: next(), author: next(), subject: next(), files })
    }
}
