//! `stele table cardinality`: the series of a metrics table, by metric and by label.

use crate::client::{Client, UrlArgs};
use crate::print::Grid;
use anyhow::{Context, Result};
use clap::Args;
use reqwest::Method;
use serde_json::Value;

/// The lists of `/api/v1/status/tsdb`, with their headings.
const LISTS: [(&str, [&str; 2]); 3] = [
    ("seriesCountByMetricName", ["metric", ">series"]),
    ("labelValueCountByLabelName", ["label", ">values"]),
    ("seriesCountByLabelValuePair", ["label pair", ">series"]),
];

/// Options of `stele table cardinality`.
#[derive(Debug, Args)]
pub struct CardinalityArgs {
    /// The metrics table, as dataset.name.
    #[arg(default_value = "metrics.samples")]
    table: String,
    /// Count only the series of this selector, such as `{job="api"}`.
    #[arg(long = "match", value_name = "SELECTOR")]
    selector: Option<String>,
    /// The length of each list.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    top: u16,
    #[command(flatten)]
    url: UrlArgs,
}

/// Runs the command.
pub async fn show(args: &CardinalityArgs) -> Result<()> {
    let (client, table) = (Client::new(&args.url.url)?, args.table.as_str());
    let settings = super::spec(&client, table).await?.metrics;
    let limit = settings.with_context(|| format!("table '{table}' is not a metrics table, so it has no series"))?.series_limit();
    let mut query = vec![("limit", args.top.to_string())];
    query.extend(args.selector.clone().map(|selector| ("match[]", selector)));
    let request = client.request_under("timeseries", Method::GET, &[table, "api", "v1", "status", "tsdb"]);
    let status: Value = client.json(request.query(&query)).await?;
    println!("{} series; the limit of {table} is {limit}", status["data"]["headStats"]["numSeries"]);
    for (list, headings) in LISTS {
        let mut grid = Grid::with(&headings);
        for entry in status["data"][list].as_array().into_iter().flatten() {
            grid.push(vec![entry["name"].as_str().unwrap_or_default().to_owned(), entry["value"].to_string()]);
        }
        print!("\n{}", grid.render("", usize::MAX));
    }
    Ok(())
}
