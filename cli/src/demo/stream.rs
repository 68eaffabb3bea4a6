//! The live part of the demo: writes a few rows each second while the demo serves, so that its views keep changing.

use super::Demo;
use super::script::Stream;
use crate::ingest::with_retries;
use anyhow::{Context, Result};
use reqwest::Method;
use std::convert::Infallible;
use std::time::{Duration, Instant};

/// The pause after each batch. A slow machine therefore gets fewer rows, and never a backlog.
const PAUSE: Duration = Duration::from_secs(1);

/// Creates the stream's tables and views, and says where to watch them.
pub async fn prepare(demo: &Demo, stream: &Stream) -> Result<()> {
    demo.screen.section("Live")?;
    let began = Instant::now();
    for statement in &stream.setup {
        execute(demo, statement).await?;
    }
    demo.screen.done(&stream.title, began.elapsed())?;
    let url = demo.client.base();
    demo.screen.text(&format!("rates and lag: {url}/console/#/derived?view=list&order=writes"))?;
    demo.screen.text(&format!("stele sql --url {url} \"{}\"", stream.query.trim()))
}

/// Writes batches until one fails.
pub async fn write(demo: &Demo, stream: &Stream) -> Result<Infallible> {
    loop {
        execute(demo, &stream.batch).await?;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn execute(demo: &Demo, statement: &str) -> Result<()> {
    let body = serde_json::json!({ "query": statement, "write": true });
    let attempt = || async { demo.client.stream(demo.client.request(Method::POST, &["sql"]).json(&body)).await?.bytes().await };
    let first_line = statement.lines().next().unwrap_or_default();
    with_retries(attempt).await.map(drop).with_context(|| format!("demo.yaml: '{first_line}'"))
}
