//! `env`, `promote` and `rollback`: manage development environments, and swap their tables into production.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::confirm;
use crate::derived::operate::status::wait_fresh;
use crate::print::Grid;
use anyhow::{Context, Result, bail};
use clap::Subcommand;
use gateway::api::Environments;
use operations::api::EnvironmentView;
use protocol::environment::UNDO;
use reqwest::{Method, StatusCode};
use std::process::ExitCode;

/// The `env`, `promote` and `rollback` subcommands.
#[derive(Debug, Subcommand)]
pub enum EnvironmentCommand {
    /// List, show or drop environments. `stele derived apply --env NAME` creates one.
    #[command(subcommand)]
    Env(EnvCommand),
    /// Replace production's tables with those of an environment. Windows that a sample left out are computed first.
    Promote {
        /// The environment's name.
        environment: String,
        /// Do not ask for confirmation, even if access becomes wider.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Undo the last apply or promotion that altered production, or a named earlier one.
    ///
    /// It restores definitions and the settings of sources. If a part of the change cannot be undone, it fails and names that part.
    Rollback {
        /// The undo environment to restore, as shown by `stele derived env list` [default: the newest one].
        kept: Option<String>,
        /// Roll back what can be undone, and leave the rest of the change.
        #[arg(long)]
        partial: bool,
        /// Do not ask for confirmation, even if access becomes wider.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// Subcommands of `stele derived env`.
#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// List all environments.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Show the tables of an environment.
    Show {
        /// The environment's name.
        environment: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Drop an environment and its tables.
    Drop {
        /// The environment's name.
        environment: String,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// Runs the command.
pub async fn run(command: EnvironmentCommand) -> Result<ExitCode> {
    match command {
        EnvironmentCommand::Env(EnvCommand::List { json, url }) => show_all(&Client::new(&url.url)?.get(&["environments"]).await?, json)?,
        EnvironmentCommand::Env(EnvCommand::Show { environment, json, url }) => {
            show_one(&named(all(&Client::new(&url.url)?).await?, &environment)?, json)?;
        }
        EnvironmentCommand::Env(EnvCommand::Drop { environment, url }) => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["environments", &environment])).await?;
            println!("{environment} is dropped");
        }
        EnvironmentCommand::Promote { environment, yes, json, url } => promote(&url.client()?, &environment, false, yes, json).await?,
        EnvironmentCommand::Rollback { kept, partial, yes, json, url } => {
            let client = url.client()?;
            let kept = match kept {
                Some(kept) => kept,
                None => newest(&client.get(&["environments"]).await?).context("there is no change to roll back")?,
            };
            promote(&client, &kept, partial, yes, json).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn all(client: &Client) -> Result<Vec<EnvironmentView>> {
    Ok(client.get::<Environments>(&["environments"]).await?.environments)
}

fn named(all: Vec<EnvironmentView>, name: &str) -> Result<EnvironmentView> {
    let names: Vec<_> = all.iter().map(|e| e.name.clone()).collect();
    match all.into_iter().find(|e| e.name == name) {
        Some(found) => Ok(found),
        None if names.is_empty() => bail!("there is no environment '{name}': only production exists"),
        None => bail!("there is no environment '{name}': there are {}", names.join(", ")),
    }
}

/// The number behind `undo`, which grows with every change.
fn change_number(environment: &str) -> Option<u64> {
    environment.strip_prefix(UNDO)?.parse().ok()
}

fn newest(all: &Environments) -> Option<String> {
    let names = all.environments.iter().map(|e| &e.name).chain(all.rollbacks.iter().map(|change| &change.environment));
    names.filter_map(|name| Some((change_number(name)?, name))).max().map(|(_, name)| name.clone())
}

async fn promote(client: &Client, environment: &str, partial: bool, yes: bool, json: bool) -> Result<()> {
    let list = client.request(Method::GET, &["environments"]).query(&[("widens", environment)]);
    let Environments { environments, rollbacks, widens } = client.json(list).await?;
    let widenings = confirm::widenings(widens.iter().map(|widening| &widening.effect));
    if yes {
        eprint!("{widenings}");
    } else if !widens.is_empty() {
        confirm::ask(&widenings)?;
    }
    let change = rollbacks.into_iter().find(|change| change.environment == environment).unwrap_or_default();
    let found = environments.into_iter().filter(|e| e.name == environment);
    let tables = found.flat_map(|e| e.seeds.into_iter().chain(e.tables)).map(|t| t.name);
    let names: Vec<_> = change.sources.into_iter().chain(tables).collect();
    let query: &[_] = if partial { &[("partial", "true")] } else { &[] };
    let request = || client.request(Method::POST, &["environments", environment, "promote"]).query(query);
    while client.send(request()).await?.status() == StatusCode::ACCEPTED {
        eprintln!("{environment} has only a sample of its windows: computing the rest first");
        let tables: Vec<_> = named(all(client).await?, environment)?.tables.into_iter().map(|t| t.table).collect();
        if let Some(stuck) = wait_fresh(client, &tables).await? {
            bail!("{environment} is not promoted: {stuck}");
        }
    }
    change.overwritten.iter().for_each(|effect| eprintln!("warning: this has also undone {effect}; another rollback restores it"));
    let remains: Vec<_> = change.irreversible.into_iter().chain(change.kept).collect();
    if json {
        println!("{:#}", serde_json::json!({ "promoted": environment, "tables": names, "remains": remains }));
    } else if environment.starts_with(UNDO) {
        println!("rolled back: {}", if names.is_empty() { "nothing".into() } else { names.join(", ") });
        remains.iter().for_each(|effect| println!("remains: {effect}"));
    } else {
        println!("{environment} is promoted; `stele derived rollback` restores the tables that it replaced");
    }
    Ok(())
}

fn show_all(Environments { environments: all, rollbacks, .. }: &Environments, json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(all)?);
        return Ok(());
    }
    let mut rows = Vec::from_iter(all.iter().map(|e| (&e.name, e.seeds.len() + e.tables.len(), e.until.clone())));
    let of_sources = rollbacks.iter().filter(|change| !change.sources.is_empty() && all.iter().all(|e| e.name != change.environment));
    rows.extend(of_sources.map(|change| (&change.environment, change.sources.len(), None)));
    rows.sort_by_key(|(name, ..)| change_number(name));
    let mut grid = Grid::with(&["environment", ">tables", "kept until"]);
    for (name, tables, until) in rows {
        grid.push(vec![name.clone(), tables.to_string(), until.unwrap_or_default()]);
    }
    print!("{}", grid.render("", 120));
    Ok(())
}

fn show_one(environment: &EnvironmentView, json: bool) -> Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(environment)?);
        return Ok(());
    }
    let mut grid = Grid::with(&["table", "read it as", "since"]);
    for t in environment.seeds.iter().chain(&environment.tables) {
        grid.push(vec![t.name.clone(), t.table.clone(), t.since.clone()]);
    }
    print!("{}", grid.render("", 120));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_change_is_taken_back() {
        let environment = |name: &str| EnvironmentView { name: name.into(), until: None, tables: Vec::new(), seeds: Vec::new() };
        let all: Vec<_> = ["dev", "undo10", "undo9", "undone"].map(environment).into();
        let newest =
            |all: &[EnvironmentView]| newest(&Environments { environments: all.to_vec(), rollbacks: Vec::new(), widens: Vec::new() });
        assert_eq!(newest(&all).as_deref(), Some("undo10"));
        assert_eq!(newest(&all[..1]), None);
        assert!(named(all, "test").unwrap_err().to_string().contains("dev, undo10"));
    }
}
