//! `lint`: compiles a project, and prints the findings of the lint rules.

use crate::derived::support::offline::{ProjectArgs, load};
use crate::exit::CHANGES;
use anyhow::{Result, anyhow, bail};
use derived::project::deviations;
use derived::project::lint::{Level, check_off, lint};
use std::process::ExitCode;

/// Runs the command. The exit code is 2 if there are findings other than warnings.
pub async fn run(args: ProjectArgs) -> Result<ExitCode> {
    let loaded = load(&args.dir, &args.more.env, &args.more.url).await?;
    check_off(&loaded.project).map_err(|e| anyhow!("{e}"))?;
    let chosen = loaded.chosen(&args.more).await?;
    let is_chosen = |table: &Option<String>| chosen.as_ref().is_none_or(|c| table.as_ref().is_some_and(|t| c.contains(t)));
    let warnings = deviations(&loaded.project, &loaded.compiled, &loaded.cluster, &query::session_without_tables);
    let all = lint(&loaded.project, &loaded.compiled).into_iter().chain(warnings.map_err(|e| anyhow!("{e}"))?);
    let found: Vec<_> = all.filter(|f| is_chosen(&f.table)).collect();
    let label = |level: Level| if level == Level::Warning { "warning: " } else { "" };
    match args.more.json {
        true => println!("{}", serde_json::to_string_pretty(&found)?),
        false => found.iter().for_each(|f| println!("{}: {}{} ({})", f.file, label(f.level), f.message, f.rule)),
    }
    let problems: Vec<_> = loaded.problems(chosen.as_ref()).into_iter().map(ToString::to_string).collect();
    if !problems.is_empty() {
        bail!(problems.join("\n"));
    }
    Ok(if found.iter().all(|f| f.level == Level::Warning) { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}
