//! `verify`: asks the gateway to check stored rows against what runs published, and optionally to repair them.

use crate::client::{Client, ErrorResponse};
use crate::derived::support::applied::TablesArgs;
use crate::exit::CHANGES;
use crate::print::{self, Grid};
use anyhow::Result;
use common::Reason;
use operations::api::{Verified, VerifyState};
use reqwest::Method;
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
        found.push(match client.json::<Verified>(request().query(&[("recompute", recompute)])).await {
            Err(e) if tables.tables.is_empty() && cannot_be_recomputed(&e) => {
                eprintln!("warning: only the checksums of {table} are verified: {e}");
                client.json::<Verified>(request()).await?
            }
            outcome => outcome?,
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

fn cannot_be_recomputed(error: &anyhow::Error) -> bool {
    error.downcast_ref::<ErrorResponse>().is_some_and(|response| response.reason == Some(Reason::FeatureNotSupported))
}
