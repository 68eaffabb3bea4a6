//! `status`: prints the state and freshness of deployed tables. Other commands use this module to wait for freshness.

use crate::client::{Client, UrlArgs};
use crate::connector::operate;
use crate::derived::support::applied::TablesArgs;
use crate::print::{self, Grid};
use crate::sql;
use anyhow::{Result, bail};
use clap::Subcommand;
use gateway::api::Connectors;
use indicatif::{ProgressBar, ProgressStyle};
use operations::api::{PodStatus, Status, TableState, TableStatus};
use protocol::catalog::RUNS_TABLE;
use protocol::connectors::{ConnectorKind, ConnectorState, ConnectorStatus, TableCondition};
use protocol::environment::{self, NEXT, split, system_for};
use reqwest::Method;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The long-poll timeout of one status request. It is short so that progress can be shown.
const LONG_POLL_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum wait for a published run to appear in `system.runs`.
const RUN_LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// The `status` subcommand.
#[derive(Debug, Subcommand)]
pub enum StatusCommand {
    /// Show the state and freshness of derived tables.
    Status {
        #[command(flatten)]
        tables: TablesArgs,
        /// Wait until the tables include all rows written so far, and rebuilt tables serve. Fail if a table cannot catch up.
        #[arg(long)]
        wait: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
}

/// A table that does not become fresh by itself, if so.
fn stuck_table(status: &Status) -> Option<&TableStatus> {
    let stale: Vec<&TableStatus> = status.tables.iter().map(Arc::as_ref).filter(|t| t.state != TableState::Fresh).collect();
    if status.settled {
        let cause = stale.iter().find(|t| t.held_by.is_empty());
        return cause.or(stale.first()).copied().or_else(|| status.tables.iter().map(Arc::as_ref).find(|t| is_replacement(t)));
    }
    // Other tables of the cluster may go on for ever.
    let rest = stale.iter().all(|t| t.settled && !awaits_inputs(t));
    let first = |is_stuck: fn(&TableStatus) -> bool| stale.iter().copied().find(|t| rest && is_stuck(t));
    first(|t| matches!(t.state, TableState::Failed | TableState::Paused)).or_else(|| first(|t| !t.held_by.is_empty()))
}

/// The attempts of the tables that have used all their retries.
fn exhausted_attempts(status: &Status) -> BTreeMap<String, u32> {
    let attempts = |table: &TableStatus| table.failures.iter().filter(|f| f.given_up).map(|f| f.attempts).max();
    status.tables.iter().filter_map(|table| Some((table.table.clone(), attempts(table)?))).collect()
}

/// Whether the table is built beside a serving one, whose name it takes once it has caught up.
fn is_replacement(table: &TableStatus) -> bool {
    environment::of(&table.table) == NEXT
}

/// The status of these tables (none: all), and of their replacements.
fn with_replacements(mut status: Status, tables: &[String]) -> Result<Status> {
    let serving = |name: &str| if environment::of(name) == NEXT { split(name).1 } else { name.to_owned() };
    let known: BTreeSet<_> = status.tables.iter().map(|t| serving(&t.table)).collect();
    if let Some(name) = tables.iter().find(|name| !known.contains(&serving(name))) {
        bail!("there is no derived table '{name}'");
    }
    let wanted: BTreeSet<_> = tables.iter().map(|name| serving(name)).collect();
    status.tables.retain(|t| tables.is_empty() || wanted.contains(&serving(&t.table)));
    Ok(status)
}

/// Whether pending upstream work will make some of the table's windows due.
fn awaits_inputs(table: &TableStatus) -> bool {
    table.awaited.as_array().is_some_and(|windows| !windows.is_empty())
}

/// The error of a broken or failed table.
fn trouble(table: &TableStatus) -> Option<&str> {
    table.broken.as_deref().or_else(|| table.failures.first().map(|f| f.error.as_str()))
}

/// Whether it has all that was sent longer ago than this.
fn has_all_but(table: &TableStatus, last: Duration) -> bool {
    table.lag_ms.is_some_and(|ms| Duration::from_millis(ms) <= last)
}

/// Why it is not fresh, if there is more to say than its state.
fn stale_reason(table: &TableStatus) -> Option<&str> {
    trouble(table).or_else(|| table.waits.first().map(|w| w.why.as_str()))
}

/// What there is to say beside its state: what is wrong, else how far a backfill is, and which windows wait for what.
fn details(table: &TableStatus) -> String {
    if let Some(trouble) = trouble(table) {
        return trouble.to_owned();
    }
    let backfill = table.backfill.iter().map(|b| {
        let holds = if b.holds_downstream { ", its readers are held" } else { "" };
        format!("backfill: {} of {} windows{holds}", b.done, b.windows)
    });
    let waits = table.waits.iter().map(|w| match print::windows(&w.windows) {
        windows if windows.is_empty() => w.why.clone(),
        windows => format!("{windows}: {}", w.why),
    });
    let late = (table.late_rows > 0).then(|| format!("{} came too late", print::count(table.late_rows, "row")));
    let lag = table.lag_ms.map(|ms| format!("{} behind", print::time(Duration::from_millis(ms))));
    let pod = table.pod.as_ref().and_then(PodStatus::summary);
    let repair = table.repair.iter().map(|_| "waits for an apply".to_owned());
    let stale = table.stale.then(|| "stale".to_owned());
    let stands_for = table.stands_for.iter().filter(|_| table.state != TableState::Fresh).map(|time| format!("stands for {time}"));
    let waits_for = table.waits_for.iter().filter(|_| table.waits.is_empty()).map(|ancestor| format!("waits for {ancestor}"));
    repair
        .chain(pod)
        .chain(stale)
        .chain(lag)
        .chain(backfill)
        .chain(waits)
        .chain(late)
        .chain(waits_for)
        .chain(stands_for)
        .collect::<Vec<_>>()
        .join("; ")
}

/// Runs the command.
pub async fn run(command: StatusCommand) -> Result<ExitCode> {
    let StatusCommand::Status { tables, wait, json, url } = command;
    let client = Client::new(&url.url)?;
    let tables = tables.chosen(&client).await?;
    show_status(&client, &tables, wait, json).await
}

/// Waits until these tables (none: all) have everything that was sent before, and the run log tells it: they are fresh then, unless rows
/// keep coming. A table that is being rebuilt must also have replaced the serving one. A sentence if one cannot be.
pub async fn wait_fresh(client: &Client, tables: &[String]) -> Result<Option<String>> {
    let bar = ProgressBar::new_spinner().with_style(ProgressStyle::with_template("  {spinner} {msg}  {elapsed}")?);
    bar.enable_steady_tick(Duration::from_millis(120));
    let (began, mut first_attempts) = (Instant::now(), BTreeMap::new());
    loop {
        let waited = began.elapsed();
        let all = status(client, &[], Some(LONG_POLL_TIMEOUT)).await?;
        // Under steady writes a failed table never settles. The first further attempt may have begun before the wait.
        let mut failing = exhausted_attempts(&all);
        failing.retain(|name, attempts| *attempts >= *first_attempts.entry(name.clone()).or_insert(*attempts) + 2);
        let status = with_replacements(all, tables)?;
        let is_fresh = |t: &TableStatus| t.state == TableState::Fresh && (!awaits_inputs(t) || status.settled);
        let not_fresh: Vec<_> = status.tables.iter().filter(|t| is_replacement(t) || !(is_fresh(t) || has_all_but(t, waited))).collect();
        let Some(first) = not_fresh.first() else {
            // A rebuilt seed is not among the tables.
            if status.promoting {
                continue;
            }
            bar.finish_and_clear();
            return wait_logged(client, &status).await.map(|()| None);
        };
        let keeps_failing = |t: &&TableStatus| t.held_by.iter().chain([&t.table]).any(|name| failing.contains_key(name));
        if let Some(stuck) = stuck_table(&status).or_else(|| not_fresh.iter().copied().map(Arc::as_ref).find(keeps_failing)) {
            bar.finish_and_clear();
            return Ok(Some(explain(stuck)));
        }
        bar.set_message(format!(
            "{} of {} tables are fresh; {}: {}",
            status.tables.len() - not_fresh.len(),
            status.tables.len(),
            first.table,
            match &first.state {
                TableState::Fresh if is_replacement(first) => "replacing the serving table",
                TableState::Fresh => "waiting for its inputs",
                state => state.as_str(),
            }
        ));
    }
}

/// Explains why these tables cannot become fresh without intervention, or returns `None` if they can.
pub async fn permanent_failure(client: &Client, tables: &[String]) -> Result<Option<String>> {
    let status = status(client, tables, Some(LONG_POLL_TIMEOUT)).await?;
    Ok(stuck_table(&status).filter(|table| !table.has_followed_inputs()).map(explain))
}

/// The windows of these tables that are not computed yet, each with its reason.
pub async fn waiting_windows(client: &Client, tables: &[String]) -> Result<Vec<String>> {
    let status = status(client, tables, Some(LONG_POLL_TIMEOUT)).await?;
    let waits =
        status.tables.iter().flat_map(|table| table.waits.iter().map(move |wait| (table, print::windows(&wait.windows), &wait.why)));
    Ok(waits
        .filter(|(_, windows, _)| !windows.is_empty())
        .map(|(table, windows, why)| format!("{}, {windows}: {why}", table.table))
        .collect())
}

fn explain(table: &TableStatus) -> String {
    if table.state == TableState::Fresh && table.version == 0 {
        let why: String = table.waits.iter().map(|wait| format!("; {}", wait.why)).collect();
        return format!("{} has no window to compute yet, so the old table serves until it has one{why}", table.table);
    }
    if table.state == TableState::Fresh {
        return format!(
            "{} does not serve yet: it, or a table that is rebuilt with it, has not caught up; see `stele derived status`",
            table.table
        );
    }
    let why = match (&table.state, stale_reason(table)) {
        (TableState::Paused, _) => format!("it is paused; run `stele derived resume {}`", table.table),
        (state, Some(why)) => format!("{state}: {why}"),
        (state, None) => state.to_string(),
    };
    format!("{} is not fresh: {why}", table.table)
}

/// A run is in `system.runs` a moment after it is published.
async fn wait_logged(client: &Client, status: &Status) -> Result<()> {
    let newest = status.tables.iter().filter_map(|t| Some((t.last_run.as_ref()?.run, &t.table))).max();
    let Some((run, table)) = newest else { return Ok(()) };
    // Runs lie by their tables: of all others nothing is read.
    let logged = format!("select run from {} where table_name = '{table}' and run = {run}", system_for(table, RUNS_TABLE));
    let began = Instant::now();
    while began.elapsed() < RUN_LOG_TIMEOUT && sql::grid(client, &logged).await?.rows.is_empty() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Where these tables (none: all) stand; with `wait`, answered when nothing goes on any more, or after that time.
async fn status(client: &Client, tables: &[String], wait: Option<Duration>) -> Result<Status> {
    let mut request = client.request(Method::GET, &["derived"]);
    if let Some(wait) = wait {
        request = request.query(&[("wait", format!("{}ms", wait.as_millis()))]);
    }
    let mut all: Status = client.json(request).await?;
    for name in tables {
        if !all.tables.iter().any(|t| t.table == *name) {
            bail!("there is no derived table '{name}'");
        }
    }
    all.tables.retain(|t| tables.is_empty() || tables.contains(&t.table));
    Ok(all)
}

/// The sources and exports of these tables, or of all. A failed request gives none.
async fn connectors(client: &Client, tables: &[String]) -> Vec<ConnectorStatus> {
    let Connectors { mut connectors } = client.get(&["connectors"]).await.unwrap_or_default();
    connectors.retain(|status| tables.is_empty() || status.tables.iter().any(|link| tables.contains(&link.table)));
    connectors
}

/// Waits for the sources upstream of these tables, or for all. Paused sources and stopped tables are left out.
async fn wait_for_sources(client: &Client, tables: &[String]) -> Result<()> {
    let mut sources = connectors(client, &[]).await;
    sources.retain(|status| {
        status.id.kind == ConnectorKind::Source && !matches!(status.state, ConnectorState::Paused | ConnectorState::Removing)
    });
    let mut upstream = Vec::new();
    for table in tables.iter().filter(|_| !sources.is_empty()) {
        let lineage: Value = client.get(&["derived", table, "lineage"]).await?;
        upstream.extend(lineage["edges"].as_array().into_iter().flatten().map(|edge| edge["from"].clone()));
    }
    for source in
        sources.iter().filter(|s| tables.is_empty() || s.tables.iter().any(|link| upstream.iter().any(|name| *name == link.table)))
    {
        let is_upstream = |table: &str| tables.is_empty() || upstream.iter().any(|name| *name == *table);
        let name = Some(source.id.name.as_str());
        operate::catch_up(client, ConnectorKind::Source, name, |table| table.state != TableCondition::Stopped && is_upstream(&table.table))
            .await?;
    }
    Ok(())
}

async fn show_status(client: &Client, tables: &[String], wait: bool, json: bool) -> Result<ExitCode> {
    let began = Instant::now();
    if wait {
        wait_for_sources(client, tables).await?;
    }
    let failed = if wait { wait_fresh(client, tables).await? } else { None };
    let connectors = connectors(client, tables).await;
    if json {
        // Refuses names that are none.
        with_replacements(status(client, &[], None).await?, tables)?;
        let mut all: Value = client.get(&["derived"]).await?;
        if let Some(found) = all["tables"].as_array_mut() {
            found.retain(|t| tables.is_empty() || tables.iter().any(|name| t["table"] == name.as_str()));
        }
        if !connectors.is_empty() {
            all["connectors"] = serde_json::to_value(connectors)?;
        }
        println!("{}", serde_json::to_string_pretty(&all)?);
        return failed.map_or(Ok(ExitCode::SUCCESS), |sentence| bail!(sentence));
    }
    let mut grid = Grid::with(&["table", "state", ">version", "complete until", "why"]);
    // A status without a wait may be older than the last write.
    let shown = with_replacements(status(client, &[], (!wait).then_some(LONG_POLL_TIMEOUT)).await?, tables)?.tables;
    for t in &shown {
        grid.push(vec![t.table.clone(), t.state.to_string(), t.version.to_string(), t.watermark.clone().unwrap_or_default(), details(t)]);
    }
    print!("{}", grid.render("", 160));
    for (table, notice) in shown.iter().filter_map(|t| Some((&t.table, t.repair.as_ref()?))) {
        println!("warning: {table}: {notice}");
    }
    if !connectors.is_empty() {
        print!("\n{}", operate::render(&connectors));
    }
    if wait {
        println!("(waited {})", print::time(began.elapsed()));
    }
    match failed {
        Some(sentence) => bail!(sentence),
        None => Ok(ExitCode::SUCCESS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// What is stuck of these tables: names, states, and whether they rest.
    fn stuck(settled: bool, tables: &[(&str, &str, bool)]) -> Option<String> {
        fn table((name, state, settled): &(&str, &str, bool)) -> Value {
            json!({ "table": name, "state": state, "settled": settled, "version": 0, "due": [] })
        }
        let tables: Vec<_> = tables.iter().map(table).collect();
        let status: Status = serde_json::from_value(json!({ "fresh": false, "settled": settled, "tables": tables })).unwrap();
        stuck_table(&status).map(|t| t.table.clone())
    }

    #[test]
    fn a_table_says_what_holds_and_what_is_never_computed_although_it_is_fresh() {
        let waits = json!([{ "windows": [["2026-01-01T00:00:00Z", "2026-01-06T00:00:00Z"]], "why": "no run computes them" }]);
        let backfill = json!({ "windows": 3, "done": 1, "holds_downstream": true, "since": "2026-01-06T00:00:00Z" });
        let table = json!({ "table": "a", "state": "fresh", "version": 0, "due": [], "waits": waits, "backfill": backfill });
        let details = details(&serde_json::from_value(table).unwrap());
        assert_eq!(details, "backfill: 1 of 3 windows, its readers are held; 2026-01-01 … 2026-01-06: no run computes them");
    }

    #[test]
    fn a_table_that_fails_for_good_is_told_of_while_others_go_on() {
        let (failed, reader) = (("a", "failed", true), ("b", "waiting", true));
        assert_eq!(stuck(false, &[reader, failed]).as_deref(), Some("a"));
        assert_eq!(stuck(false, &[("a", "failed", false)]), None, "it is tried again");
        assert_eq!(stuck(false, &[failed, ("c", "running", false)]), None);
        assert_eq!(stuck(false, &[reader]), None, "what it waits for may come");
        assert_eq!(stuck(true, &[reader]).as_deref(), Some("b"));
        assert_eq!(stuck(true, &[("a", "fresh", true)]), None);
        let rebuilt = [("a.x", "fresh", true), ("a__next.x", "fresh", true)];
        assert_eq!((stuck(false, &rebuilt), stuck(true, &rebuilt).as_deref()), (None, Some("a__next.x")));
    }
}
