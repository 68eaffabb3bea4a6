//! `diff`: asks the gateway to compare the tables of two environments, and prints the differences.

use crate::client::{Client, UrlArgs};
use crate::derived::support::applied::TablesArgs;
use crate::exit::CHANGES;
use crate::print::count;
use anyhow::{Result, bail};
use clap::Args;
use gateway::api::Diff;
use operations::api::{DiffSide, Differences};
use protocol::environment::split;
use reqwest::Method;
use serde_json::Value;
use std::fmt::Write;
use std::process::ExitCode;

/// Options of `diff`.
#[derive(Clone, Debug, Args)]
pub struct DiffArgs {
    /// The first environment. `prod` is production.
    first: String,
    /// The second environment.
    second: String,
    #[command(flatten)]
    tables: TablesArgs,
    /// Show the values of sample rows that differ, in addition to their keys.
    #[arg(long)]
    values: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    url: UrlArgs,
}

/// Asks for what differs between two environments.
pub async fn diff(client: &Client, first: &str, second: &str, table: Option<&str>, values: bool) -> Result<Vec<Differences>> {
    let mut query = vec![("values", values.to_string())];
    query.extend(table.map(|t| ("table", t.to_owned())));
    let request = client.request(Method::GET, &["environments", first, "diff", second]).query(&query);
    Ok(client.json::<Diff>(request).await?.tables)
}

/// Runs the command. The exit code is 2 if tables differ, and 1 if a table cannot be compared.
pub async fn run(args: DiffArgs) -> Result<ExitCode> {
    let client = Client::new(&args.url.url)?;
    let chosen = args.tables.chosen(&client).await?;
    let mut found = Vec::new();
    for table in &args.tables.tables {
        found.extend(diff(&client, &args.first, &args.second, Some(table), args.values).await?);
    }
    if args.tables.tables.is_empty() {
        found = diff(&client, &args.first, &args.second, None, args.values).await?;
        // One that only an environment has is chosen under its name there.
        found.retain(|d| chosen.is_empty() || chosen.iter().any(|name| split(name).1 == d.table));
    }
    if args.json {
        println!("{}", serde_json::to_string_pretty(&found)?);
    } else {
        found.iter().for_each(|d| print!("{}", describe(d, &args.first, &args.second)));
        if found.is_empty() {
            println!("{} and {} have the same tables", args.first, args.second);
        }
    }
    let incomparable = found.iter().filter(|d| d.incomparable.is_some()).count();
    if incomparable > 0 {
        bail!("{} cannot be compared", count(incomparable as u64, "table"));
    }
    Ok(if found.iter().any(|d| d.differs) { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
}

/// Summarizes the differences in one line.
pub fn summary(table: &Differences, first: &str, second: &str) -> String {
    if let Some(why) = &table.incomparable {
        return format!("cannot be compared: {why}");
    }
    match &table.missing_in {
        Some(DiffSide::First) => return format!("only in {second}"),
        Some(_) => return format!("only in {first}"),
        None => {}
    }
    let rows = |n: u64, what: String| (n > 0).then(|| format!("{} {what}", count(n, "row")));
    let names = |names: &[String], environment: &str| (!names.is_empty()).then(|| format!("{} only in {environment}", names.join(", ")));
    let columns: Vec<_> = table.columns.iter().map(|(name, n)| format!("{name}: {n}")).collect();
    let parts = [
        rows(table.only_first, format!("only in {first}")),
        rows(table.only_second, format!("only in {second}")),
        rows(table.changed, format!("changed ({})", columns.join(", "))),
        names(&table.columns_only_first, first),
        names(&table.columns_only_second, second),
        rows(table.same, "alike".into()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// The windows that were not compared, for people.
pub fn left_out(table: &Differences) -> Option<String> {
    let windows = Some(crate::print::windows(&table.left_out)).filter(|windows| !windows.is_empty())?;
    Some(format!("not compared (outside the sample, or their inputs changed): {}", windows.trim()))
}

fn describe(table: &Differences, first: &str, second: &str) -> String {
    let mut out = format!("{}: {}\n", table.table, summary(table, first, second));
    // Writing to a string cannot fail.
    for (column, tags) in &table.tags {
        let tags: Vec<_> = tags.iter().map(String::as_str).collect();
        let _ = writeln!(out, "  {column} is tagged {}", tags.join(", "));
    }
    for example in &table.examples {
        let side = |name: &str, row: &Option<Value>| row.as_ref().map_or_else(String::new, |row| format!("\n    {name}: {row}"));
        let _ = writeln!(out, "  ({}){}{}", example.key, side(first, &example.first), side(second, &example.second));
    }
    if let Some(left_out) = left_out(table) {
        let _ = writeln!(out, "  {left_out}");
    }
    out
}
