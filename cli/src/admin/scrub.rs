//! `stele admin scrub`: verifies the stored objects of one table or of all tables.

use super::watch::{WaitArgs, begin};
use anyhow::{Result, ensure};
use clap::Args;
use serde_json::{Value, json};

/// Options of `stele admin scrub`.
#[derive(Debug, Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("86400")))]
pub struct ScrubArgs {
    /// The table, as dataset.name [default: all tables, one after the other].
    table: Option<String>,
    /// The id of one of its tablets [default: all tablets].
    #[arg(long, requires = "table")]
    tablet: Option<u64>,
    #[command(flatten)]
    wait: WaitArgs,
}

/// Scrubs the tables. A damaged table does not stop the others.
pub async fn run(args: &ScrubArgs) -> Result<()> {
    let request = |table: &str| json!({"procedure": "scrub", "table": table, "tablet": args.tablet});
    if let Some(table) = &args.table {
        return begin(&args.wait, &request(table)).await;
    }
    ensure!(!args.wait.no_wait && !args.wait.json, "--no-wait and --json need a table, because each table is a procedure of its own");
    let tables = all_tables(&args.wait).await?;
    let mut failed = Vec::new();
    for table in &tables {
        println!("scrubbing {table}");
        if let Err(e) = begin(&args.wait, &request(table)).await {
            eprintln!("error: {table}: {e:#}");
            failed.push(table.as_str());
        }
    }
    ensure!(failed.is_empty(), "{} of {} tables are damaged or were not verified: {}", failed.len(), tables.len(), failed.join(", "));
    println!("all {} tables are intact", tables.len());
    Ok(())
}

/// The tables that have tablets, including system tables and those of environments.
async fn all_tables(wait: &WaitArgs) -> Result<Vec<String>> {
    let client = wait.url.client()?;
    let (mut tables, mut after): (Vec<String>, Option<String>) = (Vec::new(), None);
    loop {
        let query: Vec<(&str, &str)> = after.iter().map(|after| ("after", after.as_str())).collect();
        let page: Value = client.json(client.request(reqwest::Method::GET, &["admin", "tablets"]).query(&query)).await?;
        tables.extend(page["tablets"].as_array().into_iter().flatten().filter_map(|tablet| tablet["table"].as_str()).map(str::to_owned));
        tables.dedup();
        after = page["next"].as_str().map(str::to_owned);
        if after.is_none() {
            return Ok(tables);
        }
    }
}
