//! Admin commands that show the cluster's status, gateways, hot keys, running queries and change log.

use super::watch::ListArgs;
use crate::exit::CHANGES;
use crate::print::{Grid, count, escape_line, time, windows};
use anyhow::Result;
use clap::Args;
use reqwest::Method;
use serde_json::Value;
use std::process::ExitCode;
use std::time::Duration;

/// The width at which a cell is truncated. `--json` prints whole values.
const MAX_CELL_WIDTH: usize = 100;

/// Options of `stele admin hot-keys`.
#[derive(Debug, Args)]
pub struct HotKeysArgs {
    /// List only the keys of this table, as dataset.name.
    table: Option<String>,
    /// The metric to rank by [default: rows].
    #[arg(long, value_parser = ["rows", "reads", "writes", "bytes", "read_bytes", "written_bytes"])]
    metric: Option<String>,
    /// How far back to look, from 1m to 7d [default: 1m].
    #[arg(long)]
    window: Option<String>,
    /// The maximum number of keys [default: 20].
    #[arg(long)]
    limit: Option<u32>,
    #[command(flatten)]
    show: ListArgs,
}

/// Options of `stele admin changes`.
#[derive(Debug, Args)]
pub struct ChangesArgs {
    /// List only the changes of this table, as dataset.name.
    table: Option<String>,
    /// List only changes of this kind.
    #[arg(long)]
    kind: Option<String>,
    /// List only the changes of this user.
    #[arg(long)]
    who: Option<String>,
    /// The maximum number of changes.
    #[arg(long, default_value_t = 50)]
    limit: u32,
    /// Continue an earlier listing, which prints the value to pass.
    #[arg(long)]
    after: Option<String>,
    #[command(flatten)]
    show: ListArgs,
}

/// Gets a document with the parameters that have a value, and prints it as JSON or as `render` formats it.
async fn print_document(show: &ListArgs, path: &[&str], query: &[(&str, Option<String>)], render: fn(&Value) -> String) -> Result<Value> {
    let client = show.url.client()?;
    let query: Vec<(&str, &str)> = query.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?))).collect();
    let document: Value = client.json(client.request(Method::GET, path).query(&query)).await?;
    if show.json {
        println!("{document:#}");
    } else {
        print!("{}", render(&document));
    }
    Ok(document)
}

/// Prints the overview. The exit code is 2 if a problem is critical or a warning.
pub async fn status(show: &ListArgs) -> Result<ExitCode> {
    let overview = print_document(show, &["admin", "overview"], &[], render_status).await?;
    let is_unhealthy = items(&overview["attention"]).iter().any(|item| item["severity"] != "info");
    Ok(if is_unhealthy { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
}

/// Prints the gateways.
pub async fn gateways(show: &ListArgs) -> Result<()> {
    print_document(show, &["admin", "gateways"], &[], render_gateways).await.map(drop)
}

/// Prints the hot keys.
pub async fn hot_keys(args: &HotKeysArgs) -> Result<()> {
    let limit = args.limit.map(|limit| limit.to_string());
    let query = [("table", args.table.clone()), ("metric", args.metric.clone()), ("window", args.window.clone()), ("limit", limit)];
    print_document(&args.show, &["admin", "hot-keys"], &query, render_hot_keys).await.map(drop)
}

/// Prints the running queries.
pub async fn queries(show: &ListArgs) -> Result<()> {
    print_document(show, &["admin", "queries"], &[], render_queries).await.map(drop)
}

/// Prints the recent or the slow queries.
pub async fn query_history(show: &ListArgs, slow: bool) -> Result<()> {
    let render: fn(&Value) -> String = if slow { |all| render_finished(&all["slow"]) } else { |all| render_finished(&all["recent"]) };
    print_document(show, &["admin", "query-history"], &[], render).await.map(drop)
}

/// Prints one page of the change log.
pub async fn changes(args: &ChangesArgs) -> Result<()> {
    let query = [
        ("table", args.table.clone()),
        ("kind", args.kind.clone()),
        ("who", args.who.clone()),
        ("limit", Some(args.limit.to_string())),
        ("after", args.after.clone()),
    ];
    print_document(&args.show, &["changes"], &query, render_changes).await.map(drop)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// A string without its quotes, nothing for null, and JSON for other values.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn decimal(value: &Value) -> String {
    value.as_f64().map(|number| format!("{number:.1}")).unwrap_or_default()
}

fn milliseconds(value: &Value) -> String {
    value.as_u64().map(|ms| time(Duration::from_millis(ms))).unwrap_or_default()
}

/// A grid with one row per item of `list`, or the line `empty`.
fn grid(list: &Value, empty: &str, headings: &[&str], row: fn(&Value) -> Vec<String>) -> String {
    if items(list).is_empty() {
        return format!("{empty}\n");
    }
    let mut grid = Grid::with(headings);
    items(list).iter().for_each(|item| grid.push(row(item)));
    grid.render("", MAX_CELL_WIDTH)
}

fn render_status(overview: &Value) -> String {
    let live = |role: &Value| role["total"].as_u64().map(|total| format!("{} of {total} live", role["live"]));
    let rate = |rows: &Value| rows.as_u64().map(|rows| format!("{}/s", count(rows, "row")));
    let derived: Vec<_> = overview["derived"].as_object().into_iter().flatten().map(|(state, n)| format!("{n} {state}")).collect();
    let totals = [
        ("masters", live(&overview["masters"])),
        ("tablet servers", live(&overview["servers"])),
        ("gateways", live(&overview["gateways"])),
        ("tables", Some(text(&overview["tables"]))),
        // Without the masters, the catalog's count may be outdated.
        (
            "tablets",
            overview["servers"].as_object().map(|_| format!("{} of {} open", overview["tablets"]["open"], overview["tablets"]["total"])),
        ),
        ("storage", overview["bytes"].as_u64().map(|bytes| indicatif::HumanBytes(bytes).to_string())),
        ("reads", rate(&overview["reads"])),
        ("writes", rate(&overview["writes"])),
        ("procedures", overview["running_procedures"].as_u64().map(|n| format!("{n} running"))),
        ("derived tables", Some(if derived.is_empty() { "none".to_owned() } else { derived.join(", ") })),
    ];
    let mut lines: Vec<_> = totals.iter().map(|(name, value)| format!("{name:<16}{}", value.as_deref().unwrap_or("unknown"))).collect();
    if let (Some(time), Some(age)) = (overview["restorable_until"].as_str(), overview["restorable_age_seconds"].as_u64()) {
        lines.push(format!("{:<16}{time} ({age} s ago)", "restorable to"));
    }
    lines.push(String::new());
    let attention = items(&overview["attention"]);
    if attention.is_empty() {
        lines.push("nothing needs attention".to_owned());
    }
    for item in attention {
        lines.push(format!("{:<10}{}", text(&item["severity"]), escape_line(&text(&item["message"]))));
        lines.push(format!("{:<10}{}", "", escape_line(&text(&item["advice"]))));
    }
    lines.join("\n") + "\n"
}

fn render_gateways(document: &Value) -> String {
    let headings = [
        "name",
        "address",
        "version",
        "live",
        "runs",
        ">requests/s",
        ">errors/s",
        ">throttled/s",
        ">read p99 ms",
        ">write p99 ms",
        ">queries",
    ];
    grid(&document["gateways"], "no gateway has reported to the master leader", &headings, |gateway| {
        let mut row: Vec<_> = ["name", "address", "version", "live", "runs"].map(|name| text(&gateway[name])).into();
        row.extend(["requests", "errors", "throttled"].map(|name| decimal(&gateway[name])));
        row.extend(["read_latency_ms", "write_latency_ms"].map(|name| decimal(&gateway[name]["p99"])));
        row.push(text(&gateway["running_queries"]));
        row
    })
}

fn render_hot_keys(document: &Value) -> String {
    let headings = ["table", "key", ">tablet", ">reads/s", ">writes/s", ">read bytes/s", ">written bytes/s", ">share"];
    grid(&document["keys"], "no key was hot in this window: try a longer --window", &headings, |hot| {
        let mut row = vec![text(&hot["table"]), text(&hot["key"]["text"]), text(&hot["tablet"])];
        row.extend(["reads", "writes", "read_bytes", "written_bytes"].map(|name| decimal(&hot[name])));
        row.push(format!("{:.0}%", hot["share"].as_f64().unwrap_or_default() * 100.0));
        row
    })
}

fn render_queries(document: &Value) -> String {
    grid(&document["queries"], "no query is running", &["id", "gateway", "user", "protocol", ">elapsed", "sql"], |query| {
        let sql = text(&query["sql"]).split_whitespace().collect::<Vec<_>>().join(" ");
        let [id, gateway, user, protocol] = ["id", "gateway", "user", "protocol"].map(|name| text(&query[name]));
        vec![id, gateway, user, protocol, milliseconds(&query["elapsed_ms"]), sql]
    })
}

fn render_finished(queries: &Value) -> String {
    grid(queries, "no such query has been reported", &["started", "gateway", "user", "protocol", "outcome", ">duration", "sql"], |query| {
        let mut row: Vec<_> = ["started_at", "gateway", "user", "protocol", "outcome"].map(|name| text(&query[name])).into();
        row.extend([milliseconds(&query["duration_ms"]), text(&query["sql"])]);
        row
    })
}

fn render_changes(document: &Value) -> String {
    let headings = [">change", "at", "kind", "environment", "tables", "detail", "who", "why"];
    let page = grid(&document["changes"], "no change was found", &headings, |change| {
        let mut row: Vec<_> = ["change", "at", "kind", "environment"].map(|name| text(&change[name])).into();
        row.push(items(&change["tables"]).iter().map(text).collect::<Vec<_>>().join(", "));
        row.push(change["detail"].as_str().map_or_else(|| windows(&change["windows"]), str::to_owned));
        row.extend(["who", "why"].map(|name| text(&change[name])));
        row
    });
    match &document["next"] {
        Value::Null => page,
        next => format!("{page}for older changes, add --after {}\n", text(next)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_status_marks_missing_totals_and_keeps_each_message_on_one_line() {
        let item = json!({"severity": "critical", "message": "a\nb", "advice": "Start it."});
        let overview = json!({"attention": [item], "masters": null, "servers": {"live": 1, "total": 2}, "derived": {"fresh": 3}});
        let status = render_status(&overview);
        for line in ["masters         unknown", "tablet servers  1 of 2 live", "derived tables  3 fresh", "critical  a\\u000ab"] {
            assert!(status.lines().any(|found| found == line), "{line}:\n{status}");
        }
    }

    #[test]
    fn every_list_renders_its_rows() {
        let document = json!({
            "gateways": [{"name": "g1", "read_latency_ms": {"p99": 2.5}}],
            "keys": [{"key": {"text": "id=9007199254740993"}, "share": 0.5}],
            "queries": [{"id": "a-1", "sql": "select\n  1", "elapsed_ms": 1500}],
            "changes": [{"change": 7, "tables": ["a.b", "a.c"], "why": "cleanup"}],
            "next": "7",
        });
        assert!(render_gateways(&document).contains("2.5"));
        assert!(render_hot_keys(&document).contains("id=9007199254740993"));
        assert!(render_queries(&document).contains("1.50 s  select 1"));
        assert!(render_changes(&document).contains("a.b, a.c") && render_changes(&document).ends_with("--after 7\n"));
    }
}
