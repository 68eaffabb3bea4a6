//! `stele auth quota`: sets, lists and removes quotas.

use super::listing;
use crate::client::Client;
use anyhow::Result;
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::json;

/// Subcommands of `stele auth quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set a quota, replacing all its limits. Each gateway applies it to its own requests.
    Set {
        #[command(flatten)]
        owner: Owner,
        #[command(flatten)]
        limits: Limits,
    },
    /// List quotas.
    List,
    /// Remove a quota.
    Remove(Owner),
}

/// The holder of a quota.
#[derive(Debug, Args)]
pub struct Owner {
    /// The kind of quota.
    #[arg(value_parser = ["principal", "table"])]
    scope: String,
    /// The principal or table. The principal `*` is the default for each principal.
    name: String,
}

/// The limits of a quota.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// Requests per second.
    #[arg(long)]
    rate: Option<u32>,
    /// Concurrent requests.
    #[arg(long)]
    concurrency: Option<u32>,
    /// The memory of all running queries together, such as 512MiB.
    #[arg(long)]
    memory: Option<ByteSize>,
}

pub async fn run(command: QuotaCommand, client: &Client, as_json: bool) -> Result<()> {
    match command {
        QuotaCommand::Set { owner: Owner { scope, name }, limits: Limits { rate, concurrency, memory } } => {
            let body = json!({ "requests_per_second": rate, "concurrency": concurrency, "memory_bytes": memory.map(|size| size.as_u64()) });
            client.done(client.request(Method::PUT, &["auth", "quotas", &scope, &name]).json(&body)).await?;
            eprintln!("set the quota of {scope} {name}");
        }
        QuotaCommand::List => listing::print(&client.get(&["auth", "quotas"]).await?, "quotas", as_json),
        QuotaCommand::Remove(Owner { scope, name }) => {
            client.done(client.request(Method::DELETE, &["auth", "quotas", &scope, &name])).await?;
            eprintln!("removed the quota of {scope} {name}");
        }
    }
    Ok(())
}
