//! `verify`: asks the gateway to check stored rows against what runs published, and optionally to repair them.

use crate::client::{Client, ErrorResponse};
use crate::derived::support::applied::TablesArgs;
use crate::exit::CHANGES;
use crate::print::{self, Grid};
use anyhow::Result;
use reqwest::Method;
use runner::api::{RECOMPUTE_HINT, Verified, VerifyState};
use std::process::ExitCode;

/// Verifies tables one after another. Unless they are named, those that cannot be recomputed are verified by their checksums alone.
pub async fn run(
    client: &Client,
    tables: &TablesArgs,
    (repair, drop_frozen): (bool, bool),
    recompute: bool,
    json: bool,
) -> Result<ExitCode> {
    let mut found = Vec::new();
    for table in &tables.names(client).await? {
        let request =
            || client.request(Method::POST, &["derived", table, "verify"]).query(&[("repair", repair), ("drop_frozen", drop_frozen)]);
        // An earlier release refuses the parameter.
        let first = if recompute { request().query(&[("recompute", true)]) } else { request() };
        found.push(match client.json::<Verified>(first).await {
            Ok(verified) => verified,
            Err(e) => {
                let Some(why) = why_not_recomputed(&e).filter(|_| tables.tables.is_empty()) else { return Err(e) };
                eprintln!("warning: {why}: only its checksums are verified");
                client.json::<Verified>(request()).await?
            }
        });
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&found)?);
    } else {
        let mut grid = Grid::with(&["table", "state", ">rows", "what is wrong", "frozen", "repair"]);
        for v in &found {
            let (error, repair) = (v.error.clone().unwrap_or_default(), v.repair.clone().unwrap_or_default());
            grid.push(vec![v.table.clone(), v.state.to_string(), v.rows.to_string(), error, print::windows(&v.lost), repair]);
        }
        print!("{}", grid.render("", 160));
        println!("{} verified", print::count(found.len() as u64, "table"));
    }
    Ok(if found.iter().all(|v| v.state == VerifyState::Sound) { ExitCode::SUCCESS } else { ExitCode::from(CHANGES) })
}

/// The reason, if the error is that a table cannot be compared with its SQL.
fn why_not_recomputed(error: &anyhow::Error) -> Option<String> {
    Some(error.downcast_ref::<ErrorResponse>()?.message.split_once(RECOMPUTE_HINT)?.0.to_owned())
}
