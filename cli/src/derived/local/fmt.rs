//! `fmt`: rewrites a project's definitions and SQL files in the canonical format.

use crate::exit::CHANGES;
use crate::project::Project;
use anyhow::{Context, Result, bail};
use clap::Args;
use derived::definition::file_ending::{SQL, has_ending};
use std::path::PathBuf;
use std::process::ExitCode;

/// Options of `fmt`.
#[derive(Clone, Debug, Args)]
pub struct FmtArgs {
    /// A project's folder, or its `derived` folder.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// List the files that would change, without writing them.
    #[arg(long)]
    check: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the command. The exit code is 2 if files changed, or would change with `--check`.
pub fn run(args: &FmtArgs) -> Result<ExitCode> {
    let whole = args.dir.join("derived").is_dir();
    let files = Project::folder(&args.dir)?;
    files.definitions()?;
    let project = files.all();
    let (mut changed, mut problems) = (Vec::new(), Vec::new());
    for (path, text) in project.files().filter(|(path, _)| path.starts_with("derived/")) {
        let laid = match has_ending(path, SQL) {
            true => derived::definition::formatter::sql(text),
            false => match derived::definition::formatter::definition(path, text) {
                Ok(laid) => laid,
                Err(problem) => {
                    problems.push(problem.to_string());
                    continue;
                }
            },
        };
        if laid == text {
            continue;
        }
        if !args.check {
            let at = if whole { args.dir.join(path) } else { args.dir.join(path.trim_start_matches("derived/")) };
            std::fs::write(&at, laid).with_context(|| format!("cannot write '{}'", at.display()))?;
        }
        changed.push(path);
    }
    match args.json {
        true => println!("{}", serde_json::to_string_pretty(&serde_json::json!({ "changed": changed, "problems": problems }))?),
        false => changed.iter().for_each(|path| println!("{path}")),
    }
    if !problems.is_empty() {
        bail!(problems.join("\n"));
    }
    Ok(if changed.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}
