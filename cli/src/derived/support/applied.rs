//! Table selection: resolves names or `--select` terms to deployed tables, and defines the time range options.

use crate::client::Client;
use anyhow::{Result, bail};
use clap::Args;
use common::time::{Micros, SystemClock};
use derived::project::select::Selection;
use operations::api::DefinitionView;
use reqwest::Method;
use serde_json::Value;

/// Which tables of a cluster.
#[derive(Clone, Debug, Args)]
pub struct TablesArgs {
    /// The tables, as dataset.name.
    pub tables: Vec<String>,
    /// Select tables by name (`app.*`), `tag:`, `owner:` or `path:`. `+t` adds the upstream tables of t, and `t+` its downstream
    /// tables.
    #[arg(long, value_name = "TERMS", value_parser = terms, conflicts_with = "tables")]
    pub select: Option<String>,
}

/// Times of tables.
#[derive(Clone, Copy, Debug, Args)]
pub struct TimesArgs {
    /// The start of the time range, inclusive [default: no lower bound].
    #[arg(long, value_parser = Micros::parse, value_name = "TIME")]
    pub from: Option<Micros>,
    /// The end of the time range, exclusive [default: no upper bound].
    #[arg(long, value_parser = Micros::parse, value_name = "TIME")]
    pub to: Option<Micros>,
}

impl TimesArgs {
    /// Warns if the table will not recompute exactly this range.
    pub async fn warn_if_ignored(&self, client: &Client, table: &str) {
        let Ok(DefinitionView { time_column, frozen_until, .. }) = client.get(&["derived", table]).await else { return };
        if time_column.is_none() && self.from.or(self.to).is_some() {
            eprintln!("warning: {table} has no windows, so --from and --to do not apply: all of it is recomputed");
        } else if let Some(until) = frozen_until.filter(|until| self.from < Micros::parse(until).ok()) {
            eprintln!("warning: {table} has windows before {until} that are frozen, and those are not recomputed");
        } else if self.from > Some(SystemClock::shared().now()) {
            eprintln!("warning: --from is in the future, and {table} computes no future windows");
        }
    }
}

/// A selection that the gateway will read too.
pub fn terms(text: &str) -> Result<String, String> {
    Selection::parse(text).map(|_| text.to_owned())
}

impl TablesArgs {
    /// The names of those that are named or chosen; of all, if none is.
    pub async fn names(&self, client: &Client) -> Result<Vec<String>> {
        if !self.tables.is_empty() {
            return Ok(self.tables.clone());
        }
        let mut request = client.request(Method::GET, &["derived"]);
        if let Some(select) = &self.select {
            request = request.query(&[("select", select)]);
        }
        let found: Value = client.json(request).await?;
        let names = found["tables"].as_array().into_iter().flatten().filter_map(|t| t["table"].as_str().map(str::to_owned));
        let names: Vec<String> = names.collect();
        // To callers, no name at all may mean every table.
        if let Some(select) = self.select.as_ref().filter(|_| names.is_empty()) {
            bail!("--select '{select}' matches no derived table");
        }
        Ok(names)
    }

    /// As [`Self::names`], but none if none is named or chosen.
    pub async fn chosen(&self, client: &Client) -> Result<Vec<String>> {
        if self.select.is_some() { self.names(client).await } else { Ok(self.tables.clone()) }
    }

    /// Like [`Self::names`], but fails if no table is named or selected. It protects commands that must not default to all tables.
    pub async fn some(&self, client: &Client) -> Result<Vec<String>> {
        if self.tables.is_empty() && self.select.is_none() {
            bail!("no tables given: name them, or use --select ('*' selects all)");
        }
        // A wrong name among several must not leave the order half done.
        for name in self.tables.iter().skip(1) {
            client.get::<Value>(&["derived", name]).await?;
        }
        self.names(client).await
    }
}
