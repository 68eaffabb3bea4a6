//! A raw table that gets a row now and then, and tables that are made of each other.

use super::served::Server;
use anyhow::{Result, ensure};
use common::time::Micros;
use reqwest::{Client, StatusCode};
use serde_json::json;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// The raw table, and three tables on, each made of the one before.
pub const CHAIN: [(&str, &str); 4] = [
    ("sources/clicks.yaml", "name: raw.clicks\nkey: [user_id: int64, at: timestamp]\ntime_column: at\n"),
    (
        "derived/clicks_daily.yaml",
        "name: chain.daily\nwindow: {every: day}\neager: true\ntime_column: day\nkey: {partition: [user_id], cluster: [day], unique: [user_id, day]}\n\
         sql: select user_id, at::date as day, count(*) as n from raw.clicks group by 1, 2\n",
    ),
    (
        "derived/clicks_busy.yaml",
        "name: chain.busy\nwindow: {every: day}\neager: true\ntime_column: day\nkey: {partition: [user_id], cluster: [day], unique: [user_id, day]}\n\
         sql: select user_id, day, n * 2 as n from chain.daily where n > 0\n",
    ),
    (
        "derived/clicks_total.yaml",
        "name: chain.total\nkey: {partition: [user_id], unique: [user_id]}\nsql: select user_id, sum(n) as n from chain.busy group by 1\n",
    ),
];

/// Writes the first of these files into a project.
///
/// # Errors
/// If one cannot be written.
pub fn write(project: &Path, files: usize) -> Result<()> {
    for (file, text) in CHAIN.iter().take(files) {
        let path = project.join(file);
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(path, text)?;
    }
    Ok(())
}

/// Writes a row; when, µs since the Unix epoch.
///
/// # Errors
/// If it is not taken.
pub async fn click(server: &Server, client: &Client, user: u64) -> Result<i64> {
    let now = micros();
    let row = json!({ "user_id": user, "at": Micros(now).to_rfc3339() }).to_string();
    let answer = client.post(format!("{}/v1/tables/raw.clicks/ingest", server.url)).body(row).send().await?;
    ensure!(answer.status() == StatusCode::OK, "a row was not taken: {}", answer.text().await?);
    Ok(now)
}

/// Loads so many rows of one user, of the last moments, through a file in `dir`.
///
/// # Errors
/// If they are not taken.
pub fn load(server: &Server, dir: &Path, user: u64, rows: i64) -> Result<()> {
    let (now, file) = (micros(), dir.join("clicks.csv"));
    let lines: String = (now - rows..now).map(|at| format!("{user},{}\n", Micros(at).to_rfc3339())).collect();
    std::fs::write(&file, format!("user_id,at\n{lines}"))?;
    server.run(&["ingest", "raw.clicks", &file.display().to_string()]).map(drop)
}

fn micros() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |t| i64::try_from(t.as_micros()).unwrap_or(i64::MAX))
}
