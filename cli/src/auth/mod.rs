//! Authentication commands.
//!
//! - `login`: `stele login`, `stele logout` and `stele auth whoami`.
//! - `tokens`, `quotas`: manage API tokens and quotas.
//! - `listing`: prints lists.

mod listing;
mod login;
mod quotas;
mod tokens;

pub use login::{LoginArgs, login, logout};

use crate::client::{Client, UrlArgs};
use ::auth::bootstrap::FIRST_TOKEN_FILE;
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::Value;
use std::path::PathBuf;
use std::process::ExitCode;

/// Options of `stele auth`.
#[derive(Debug, Args)]
pub struct AuthArgs {
    #[command(subcommand)]
    command: AuthCommand,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    url: UrlArgs,
}

#[derive(Debug, Subcommand)]
enum AuthCommand {
    /// Show your principal and roles.
    Whoami,
    /// Issue, list, rotate and revoke API tokens.
    #[command(subcommand)]
    Token(tokens::TokenCommand),
    /// Show the applied roles and row policies.
    Roles,
    /// Limit the request rate, concurrency and query memory of principals and tables.
    #[command(subcommand)]
    Quota(quotas::QuotaCommand),
    /// List recent logins, denials, admin actions and reads of tagged columns.
    Audit {
        /// List only the events of this principal.
        #[arg(long)]
        principal: Option<String>,
        /// List only events of this kind.
        #[arg(long, value_parser = ["login", "denial", "admin", "read"])]
        kind: Option<String>,
        /// The maximum number of events.
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// Print the first admin token from the data folder of the master, or of `stele up`, that generated it.
    FirstToken {
        /// The data folder.
        #[arg(long, env = "STELE_DATA_DIR", default_value = "./stele-data")]
        data_dir: PathBuf,
    },
}

/// Runs a subcommand of `stele auth`.
pub async fn run(AuthArgs { command, json, url }: AuthArgs) -> Result<ExitCode> {
    let client = Client::new(&url.url)?;
    match command {
        AuthCommand::Whoami => login::whoami(&client, json).await?,
        AuthCommand::Token(command) => tokens::run(command, &client, json).await?,
        AuthCommand::Quota(command) => quotas::run(command, &client, json).await?,
        AuthCommand::Roles => {
            let policy: Value = client.get(&["auth", "roles"]).await?;
            print!("{}", if json { format!("{policy:#}\n") } else { derived::definition::yaml::write(&policy)? });
        }
        AuthCommand::Audit { principal, kind, limit } => {
            let query = [("principal", principal), ("kind", kind), ("limit", Some(limit.to_string()))];
            let found: Value = client.json(client.request(Method::GET, &["auth", "audit"]).query(&query)).await?;
            listing::print(&found, "events", json);
            if found["truncated"] == true {
                eprintln!("only recent events were searched: query system.audit with `stele sql` for older ones");
            }
        }
        AuthCommand::FirstToken { data_dir } => {
            let path = data_dir.join(FIRST_TOKEN_FILE);
            let missing = || format!("cannot read '{}': another master may have it; if it is lost, set admin_token_file", path.display());
            print!("{}", std::fs::read_to_string(&path).with_context(missing)?);
        }
    }
    Ok(ExitCode::SUCCESS)
}
