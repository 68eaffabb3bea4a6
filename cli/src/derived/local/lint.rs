//! `lint`: compiles a project, and prints the findings of the lint rules.

use crate::derived::support::offline::{ProjectArgs, load};
use crate::exit::CHANGES;
use anyhow::{Result, anyhow, bail};
use derived::project::lint::{check_off, lint};
use std::process::ExitCode;

/// Runs the command. The exit code is 2 if there are findings.
pub async fn run(args: ProjectArgs) -> Result<ExitCode> {
    let loaded = load(&args.dir, &args.more.env, &args.more.url).await?;
    check_off(&loaded.project).map_err(|e| anyhow!("{e}"))?;
    let chosen = loaded.chosen(&args.more).await?;
    let is_chosen = |table: &Option<String>| chosen.as_ref().is_none_or(|c| table.as_ref().is_some_and(|t| c.contains(t)));
    let found: Vec<_> = lint(&loaded.project, &loaded.compiled).into_iter().filter(|f| is_chosen(&f.table)).collect();
    match args.more.json {
        true => println!("{}", serde_json::to_string_pretty(&found)?),
        false => found.iter().for_each(|f| println!("{}: {} ({})", f.file, f.message, f.rule)),
    }
    let problems: Vec<_> = loaded.problems(chosen.as_ref()).into_iter().map(ToString::to_string).collect();
    if !problems.is_empty() {
        bail!(problems.join("\n"));
    }
    Ok(if found.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}
