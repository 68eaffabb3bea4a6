//! `stele table index`: lists, adds, drops and rebuilds the secondary indexes of a table.

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::print::Grid;
use anyhow::{Result, bail};
use bytesize::ByteSize;
use clap::Subcommand;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Subcommands of `stele table index`.
#[derive(Debug, Subcommand)]
pub enum IndexCommand {
    /// List the declared and automatic indexes of a table.
    List {
        /// The table, as dataset.name.
        table: String,
        /// Wait until all of them are built. Fails if one cannot be built.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Add an index to a raw table. It is built in the background.
    Add {
        /// The table, as dataset.name.
        table: String,
        /// The key parts or columns to index, in order.
        #[arg(required = true)]
        columns: Vec<String>,
        /// The index name. Default: `by_` and the columns.
        #[arg(long)]
        name: Option<String>,
        /// Wait until it is built.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Drop an index of a raw table.
    Drop {
        /// The table, as dataset.name.
        table: String,
        /// The index name.
        name: String,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// Drop the entries of an index, and build them again. Reads scan the table meanwhile.
    Rebuild {
        /// The table, as dataset.name.
        table: String,
        /// The index name.
        name: String,
        /// Wait until it is built.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
}

#[derive(Deserialize)]
struct Index {
    name: String,
    columns: Vec<String>,
    state: String,
    used_by: Vec<String>,
    entries: Option<u64>,
    bytes: Option<u64>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Indexes {
    indexes: Vec<Index>,
}

/// Runs the command.
pub async fn run(command: IndexCommand) -> Result<()> {
    match command {
        IndexCommand::List { table, wait, url } => {
            let client = Client::new(&url.url)?;
            if wait {
                wait_until_built(&client, &table, None).await?;
            }
            show(&table, list(&client, &table).await?);
        }
        IndexCommand::Add { table, columns, name, wait, url } => {
            let client = url.client()?;
            let request = client.request(Method::POST, &["tables", &table, "indexes"]).json(&json!({ "name": name, "columns": columns }));
            let added: Index = client.json(request).await?;
            report(&client, &table, &added.name, wait).await?;
        }
        IndexCommand::Drop { table, name, url } => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["tables", &table, "indexes", &name])).await?;
            println!("index {name} of {table} is dropped");
        }
        IndexCommand::Rebuild { table, name, wait, url } => {
            let client = Client::new(&url.url)?;
            client.done(client.request(Method::POST, &["tables", &table, "indexes", &name, "rebuild"])).await?;
            report(&client, &table, &name, wait).await?;
        }
    }
    Ok(())
}

async fn list(client: &Client, table: &str) -> Result<Vec<Index>> {
    Ok(client.get::<Indexes>(&["tables", table, "indexes"]).await?.indexes)
}

/// Prints the state of one index.
async fn report(client: &Client, table: &str, name: &str, wait: bool) -> Result<()> {
    if wait {
        wait_until_built(client, table, Some(name)).await?;
    }
    let Some(index) = list(client, table).await?.into_iter().find(|index| index.name == name) else {
        bail!("index {name} of {table} was dropped meanwhile");
    };
    println!("index {name} of {table} is {}", index.state);
    Ok(())
}

/// Waits for the index with this name, or for all.
async fn wait_until_built(client: &Client, table: &str, name: Option<&str>) -> Result<()> {
    loop {
        let mut indexes = list(client, table).await?;
        indexes.retain(|index| name.is_none_or(|name| index.name == name) && index.state != "ready");
        if let Some((name, error)) = indexes.iter().find_map(|index| Some((&index.name, index.error.as_ref()?))) {
            bail!("index {name} of {table} has failed, and is being retried: {error}");
        }
        if indexes.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn show(table: &str, indexes: Vec<Index>) {
    if indexes.is_empty() {
        return println!("table {table} has no indexes");
    }
    let mut grid = Grid::with(&["index", "columns", "state", ">entries", ">size", "used by"]);
    for Index { name, columns, state, used_by, entries, bytes, error } in indexes {
        if let Some(error) = error {
            eprintln!("warning: {name}: {error}");
        }
        let entries = entries.map(|entries| entries.to_string()).unwrap_or_default();
        let size = bytes.map(|bytes| ByteSize::b(bytes).display().iec().to_string()).unwrap_or_default();
        grid.push(vec![name, columns.join(", "), state, entries, size, used_by.join(", ")]);
    }
    print!("{}", grid.render("", usize::MAX));
}
