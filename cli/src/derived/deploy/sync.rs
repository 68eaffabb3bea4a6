//! `sync`: continuous deployment from a folder or a git repository.
//!
//! The command polls the files and plans each revision. It applies the changes that the policy allows. Other changes wait for
//! approval.

use super::sync_policy::Policy;
use crate::client::{Client, UrlArgs};
use crate::derived::support::git::Git;
use crate::derived::support::plan_output::Plan;
use crate::derived::support::upload::{self, DeployRequest, report};
use crate::exit::CHANGES;
use crate::project::{Definitions, Project};
use crate::role::ShutdownSignal;
use anyhow::{Context, Result};
use clap::Args;
use reqwest::Method;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tempfile::TempDir;

/// Options of `sync`.
#[derive(Clone, Debug, Args)]
pub struct SyncArgs {
    /// Deploy from this project folder, which need not be in a git repository.
    #[arg(long, value_name = "DIR", required_unless_present = "git", conflicts_with = "git")]
    dir: Option<PathBuf>,
    /// Deploy from this git repository, in any form that `git clone` accepts.
    #[arg(long, value_name = "URL")]
    git: Option<String>,
    /// The branch to deploy, with --git.
    #[arg(long, default_value = "main", requires = "git")]
    branch: String,
    /// The project's folder within the repository, with --git.
    #[arg(long, default_value = ".", requires = "git", value_name = "FOLDER")]
    path: PathBuf,
    /// The timeout of each git command, such as a fetch, in seconds.
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    git_timeout: u64,
    /// The target environment.
    #[arg(long, default_value = "prod")]
    env: String,
    /// A YAML file that limits the changes applied without approval. The defaults are `{apply: additive, max_bytes: 10000000000,
    /// prune: false, widen_access: false}`. `apply` can also be `nothing`, `metadata` or `all`.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Approve this commit, so that it is applied regardless of the policy.
    #[arg(long, value_name = "COMMIT")]
    approve: Option<String>,
    /// The polling interval, in seconds.
    #[arg(long, default_value_t = 30, value_name = "SECONDS")]
    every: u64,
    /// Poll once and exit. Exit code 2: changes were applied or are waiting for approval.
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

/// The result of syncing one revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum SyncOutcome {
    Same,
    Applied,
    /// Waiting for approval.
    Waits,
}

/// Runs the command until it is stopped, or once with `--once`.
pub async fn run(args: SyncArgs) -> Result<ExitCode> {
    let policy = args.policy.as_deref().map_or_else(|| Ok(Policy::default()), Policy::read)?;
    let place = WorkingCopy::of(&args).await?;
    if args.once {
        let (_, fate, said) = round(&args, &policy, &place).await?;
        println!("{said}");
        return Ok(if fate == SyncOutcome::Same { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) });
    }
    let mut signals = ShutdownSignal::listen()?;
    // What is found again is not said again.
    let mut last: Option<Result<(Revision, SyncOutcome), String>> = None;
    loop {
        let (found, said) = tokio::select! {
            () = signals.requested() => return Ok(ExitCode::SUCCESS),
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
            () = signals.requested() => return Ok(ExitCode::SUCCESS),
        }
    }
}

/// Looks once: what there is, what became of it, and that in words.
async fn round(args: &SyncArgs, policy: &Policy, place: &WorkingCopy) -> Result<(Revision, SyncOutcome, String)> {
    let revision = place.revision().await?;
    let (said, fate) = follow(args, policy, &revision).await?;
    let said = if args.json { serde_json::json!({ "commit": revision.commit, "fate": fate, "said": said }).to_string() } else { said };
    Ok((revision, fate, said))
}

async fn follow(args: &SyncArgs, policy: &Policy, revision: &Revision) -> Result<(String, SyncOutcome)> {
    let client = Client::new(&args.url.url)?.on_behalf_of(&revision.author, &revision.subject, &revision.commit);
    let environment = if args.env == "prod" { String::new() } else { args.env.clone() };
    let sent = DeployRequest { files: revision.files.clone(), environment, prune: policy.prune, ..DeployRequest::default() };
    let plan: Plan = client.put_json(Method::POST, &["derived", "plan"], &sent).await?;
    plan.check().with_context(|| format!("{} cannot be applied", revision.name()))?;
    if !plan.changes {
        return Ok((format!("{}: {} is up to date", revision.name(), args.env), SyncOutcome::Same));
    }
    let violations = policy.violations(&plan);
    if !violations.is_empty() && !args.approve.as_ref().is_some_and(|commit| revision.is(commit)) {
        let how = match revision.commit.as_str() {
            "" => "apply it by hand".to_owned(),
            commit => format!("review it, and approve it with --approve {}", &commit[..commit.len().min(12)]),
        };
        let said = format!("{} waits: {}; {how}\n{}", revision.name(), violations.join("; "), plan.render().trim_end());
        return Ok((said, SyncOutcome::Waits));
    }
    let found = upload::apply_planned(&client, sent, serde_json::to_value(&plan)?).await?;
    if !args.json {
        report(&found);
    }
    Ok((format!("{} is applied", revision.name()), SyncOutcome::Applied))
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

/// The working copy that holds the project's files.
struct WorkingCopy {
    git: Git,
    folder: PathBuf,
    /// The clone of a repository, which goes with this, and the branch that is fetched into it before each look.
    clone: Option<(TempDir, String)>,
}

impl WorkingCopy {
    async fn of(args: &SyncArgs) -> Result<Self> {
        let git = Git { timeout: Duration::from_secs(args.git_timeout) };
        let Some(url) = &args.git else { return Ok(Self { git, folder: args.dir.clone().unwrap_or_default(), clone: None }) };
        // One of its own: what a killed process has left behind is in nobody's way.
        let clone = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).prefix("stele-sync-").tempdir();
        let clone = clone.context("cannot create a temporary folder for the clone")?;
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
