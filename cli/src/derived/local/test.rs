//! `test`: runs a project's unit tests in this process, on fixture rows, and compares the output with the expected rows.
//!
//! - `bounds`: checks declared input bounds.
//! - `create`: generates a unit test from a cluster's rows.

mod bounds;
mod create;

use crate::derived::support::markdown::{block, code};
use crate::derived::support::offline::{LoadedProject, ProjectArgs, load};
use anyhow::{Result, anyhow, bail};
use clap::Args;
use derived::definition::unit_test::UnitTest;
use operations::deploy::unit_tests::faults;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Options of `test`.
#[derive(Clone, Debug, Args)]
pub struct TestArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Check the declared `inputs: {back, ahead}` bounds. A window must give the same rows from the bounded input as from the full
    /// input. The check uses both unit test fixtures and the cluster's rows.
    #[arg(long)]
    bounds: bool,
    /// The maximum number of windows that --bounds checks for each table.
    #[arg(long, default_value_t = 20, requires = "bounds")]
    samples: usize,
    /// Generate a unit test for this table from the cluster's current rows.
    #[arg(long, value_name = "TABLE", conflicts_with = "bounds")]
    create: Option<String>,
    /// The window for --create: `2026-01-01`, or `2026-01-01..2026-01-03`.
    #[arg(long, value_name = "TIME", requires = "create")]
    window: Option<String>,
}

/// How a test ended.
pub struct Outcome {
    file: String,
    table: String,
    /// What is wrong; empty: it holds.
    pub faults: String,
}

impl Outcome {
    /// For programs.
    pub fn json(&self) -> Value {
        json!({ "file": self.file, "table": self.table, "holds": self.faults.is_empty(), "faults": self.faults })
    }

    /// For a pull request.
    pub fn markdown(&self) -> String {
        match self.faults.is_empty() {
            true => format!("- {} holds\n", code(&self.file)),
            false => format!("- {} does not hold:\n{}", code(&self.file), block("diff", &self.faults)),
        }
    }
}

/// Runs the command. The exit code is 1 if a test fails.
pub async fn run(args: TestArgs) -> Result<ExitCode> {
    let loaded = load(&args.project.dir, &args.project.more.env, &args.project.more.url).await?;
    if let Some(table) = &args.create {
        return create::run(&loaded, &args.project, table, args.window.as_deref()).await;
    }
    let chosen = loaded.chosen(&args.project.more).await?;
    let tests = tests(&loaded, chosen.as_ref())?;
    if args.bounds {
        let mut outcomes = bounds::on_fixtures(&loaded, &tests, args.samples).await?;
        outcomes.extend(bounds::on_cluster(&loaded, &args.project, chosen.as_ref(), args.samples).await?);
        if outcomes.is_empty() && !args.project.more.json {
            println!("no bounds were checked");
        }
        return report(&outcomes, args.project.more.json);
    }
    if tests.is_empty() && !args.project.more.json {
        let whose = if chosen.is_some() { " of these tables" } else { "" };
        println!("there are no tests{whose}: write tests/*.yaml, or `stele derived test --create TABLE --window TIME`");
        return Ok(ExitCode::SUCCESS);
    }
    report(&outcomes(&loaded, chosen.as_ref()).await?, args.project.more.json)
}

/// The tests of these tables; `None`: all.
fn tests(loaded: &LoadedProject, chosen: Option<&BTreeSet<String>>) -> Result<Vec<UnitTest>> {
    let tests: Vec<_> = loaded.project.tests().collect::<Result<_, _>>().map_err(|e| anyhow!("{e}"))?;
    Ok(tests.into_iter().filter(|t: &UnitTest| chosen.is_none_or(|c| c.contains(&t.contents.table))).collect())
}

/// How the tests of these tables (`None`: all) end.
pub async fn outcomes(loaded: &LoadedProject, chosen: Option<&BTreeSet<String>>) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for test in tests(loaded, chosen)? {
        let faults = match one(loaded, &test).await {
            Ok(faults) => faults,
            Err(e) => format!("{e:#}\n"),
        };
        outcomes.push(Outcome { file: test.file.clone(), table: test.contents.table.clone(), faults });
    }
    Ok(outcomes)
}

fn report(outcomes: &[Outcome], as_json: bool) -> Result<ExitCode> {
    let failed = outcomes.iter().filter(|o| !o.faults.is_empty()).count();
    if as_json {
        println!("{}", serde_json::to_string_pretty(&outcomes.iter().map(Outcome::json).collect::<Vec<_>>())?);
        return Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    for outcome in outcomes {
        println!("{}: {}", outcome.file, if outcome.faults.is_empty() { "holds" } else { "does not hold" });
        outcome.faults.lines().for_each(|line| println!("  {line}"));
    }
    if failed > 0 {
        bail!("{failed} of {} tests failed", outcomes.len());
    }
    Ok(ExitCode::SUCCESS)
}

/// What differs; nothing if the test holds.
async fn one(loaded: &LoadedProject, test: &UnitTest) -> Result<String> {
    faults(&loaded.compiled, &loaded.cluster, loaded.artifact(&test.contents.table)?, test).await.map_err(|e| anyhow!("{e}"))
}
