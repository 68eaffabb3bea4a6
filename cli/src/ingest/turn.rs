//! The client of a table's load turn, which one load has at a time. The concurrent requests of a load share it.

use super::retry::with_retries;
use crate::client::{Client, ErrorResponse};
use anyhow::{Context, Result, ensure};
use protocol::rpc::master::INGEST_TTL;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A wait of this length is reported.
const LONG_WAIT: Duration = Duration::from_secs(3);
const LOST: &str = "cannot confirm that no other load has written the same row numbers meanwhile: run the loads again, one after the other";

/// The turns of one load.
pub struct Turn {
    table: String,
    name: String,
    /// Held across the requests that take and end the turn.
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    users: usize,
    number: u64,
}

impl Turn {
    pub fn new(table: &str) -> Self {
        Self { table: table.to_owned(), name: format!("load-{:032x}", common::store::nonce()), held: Mutex::default() }
    }

    /// Runs `work` during a turn. It gets a number, which changes whenever another load has had the turn.
    pub async fn run<F: Future<Output = Result<()>>>(&self, client: &Client, work: impl FnOnce(u64) -> F) -> Result<()> {
        let number = self.enter(client).await?;
        let mut work = Box::pin(work(number));
        let outcome = loop {
            if let Ok(outcome) = tokio::time::timeout(INGEST_TTL / 4, &mut work).await {
                break outcome;
            }
            // After a failed renewal, the next one or the end of the turn tells whether it has lasted.
            ensure!(self.take(client).await.unwrap_or(number) == number, LOST);
        };
        outcome.and(self.leave(client).await)
    }

    /// Waits for the turn. Returns its number.
    async fn enter(&self, client: &Client) -> Result<u64> {
        let (mut held, mut began) = (self.held.lock().await, Some(Instant::now()));
        let attempt = || async {
            match self.take(client).await {
                Err(e) if has_status(&e, StatusCode::TOO_MANY_REQUESTS) => Ok(None),
                taken => taken.map(Some),
            }
        };
        let number = loop {
            if let Some(number) = with_retries(attempt).await? {
                break number;
            }
            if began.take_if(|began| began.elapsed() > LONG_WAIT).is_some() {
                eprintln!("waiting for another load of numbered rows into {}", self.table);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        ensure!(held.users == 0 || held.number == number, LOST);
        (held.users, held.number) = (held.users + 1, number);
        Ok(number)
    }

    async fn leave(&self, client: &Client) -> Result<()> {
        let mut held = self.held.lock().await;
        held.users -= 1;
        if held.users > 0 {
            return Ok(());
        }
        match with_retries(|| client.done(self.request(client, Method::DELETE))).await {
            Err(e) if has_status(&e, StatusCode::NOT_FOUND) => Ok(()),
            ended => ended.context(LOST),
        }
    }

    async fn take(&self, client: &Client) -> Result<u64> {
        let turn: Value = client.json(self.request(client, Method::PUT)).await?;
        turn["number"].as_u64().context("the gateway's load turn has no number")
    }

    fn request(&self, client: &Client, method: Method) -> RequestBuilder {
        client.request(method, &["tables", &self.table, "ingests", &self.name, "turn"])
    }
}

fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == status)
}
