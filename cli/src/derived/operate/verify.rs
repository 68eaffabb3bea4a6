//! `verify`: asks the gateway to check stored rows against what runs published, and optionally to repair them.

use crate::client::Client;
use crate::exit::CHANGES;
use crate::print::{self, Grid};
use anyhow::Result;
use reqwest::Method;
use runner::api::{Verified, VerifyState};
use std::process::ExitCode;

/// Looks at these tables, one after another.
pub async fn run(
    client: &Client,
    tables: Vec<String>,
    (repair, drop_frozen): (bool, bool),
    recompute: bool,
    json: bool,
) -> Result<ExitCode> {
    let mut found = Vec::new();
    for table in &tables {
        let request =
            client.request(Method::POST, &["derived", table, "verify"]).query(&[("repair", repair), ("drop_frozen", drop_frozen)]);
        // An earlier release refuses the parameter.
        let request = if recompute { request.query(&[("recompute", true)]) } else { request };
        found.push(client.json::<Verified>(request).await?);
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
