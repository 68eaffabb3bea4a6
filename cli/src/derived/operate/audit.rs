//! `audit`: runs the data tests of deployed definitions on their published rows, and prints the failures.

use crate::client::{Client, UrlArgs};
use crate::derived::support::applied::TablesArgs;
use crate::exit::CHANGES;
use crate::print::{Grid, count};
use anyhow::Result;
use clap::Args;
use operations::api::Audited;
use reqwest::Method;
use std::process::ExitCode;

/// Options of `audit`.
#[derive(Clone, Debug, Args)]
pub struct AuditArgs {
    #[command(flatten)]
    tables: TablesArgs,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: UrlArgs,
}

/// Runs the command. The exit code is 2 if a test fails.
pub async fn run(args: AuditArgs) -> Result<ExitCode> {
    let client = Client::new(&args.url.url)?;
    let mut found: Vec<Audited> = Vec::new();
    for table in args.tables.names(&client).await? {
        found.push(audit(&client, &table).await?);
    }
    if args.json {
        println!("{}", serde_json::to_string_pretty(&found)?);
    } else {
        show(&found);
    }
    Ok(if found.iter().all(|a| a.holds) { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}

async fn audit(client: &Client, table: &str) -> Result<Audited> {
    client.json(client.request(Method::POST, &["derived", table, "audit"])).await
}

/// The first test that fails in the `trial` of a table and not in production, for people.
pub async fn newly_failing(client: &Client, table: &str, trial: &str) -> Result<Option<String>> {
    let mut failing = audit(client, trial).await?.tests;
    failing.retain(|test| test.failing > 0);
    if !failing.is_empty() {
        let known = audit(client, table).await?.tests;
        failing.retain(|test| !known.iter().any(|old| old.test == test.test && old.failing > 0));
    }
    Ok(failing.first().map(|test| format!("table '{table}': test '{}' does not hold for {}", test.test, count(test.failing as u64, "row"))))
}

fn show(found: &[Audited]) {
    let mut grid = Grid::with(&["table", "test", ">failing", "keys"]);
    for audited in found {
        for test in &audited.tests {
            let keys = test.keys.iter().map(|key| format!("({key})")).collect::<Vec<_>>().join(", ");
            grid.push(vec![audited.table.clone(), test.test.clone(), test.failing.to_string(), keys]);
        }
    }
    print!("{}", grid.render("", 160));
    let failed = found.iter().flat_map(|audited| &audited.tests).filter(|test| test.failing > 0).count();
    println!("{} of {}: {failed} failed", count(grid.rows.len() as u64, "test"), count(found.len() as u64, "table"));
}
