//! The routes that concern all series of a table, and therefore need unrestricted reading: the active series, and `delete_series`.

use super::context::parse;
use super::parameters::{Parameters, invalid};
use super::response::{Result, success};
use crate::target::Target;
use access_policy::Right;
use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::{MetricsSpec, Table};
use common::{Error, ErrorKind};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, admin_action, audit_object, authorized, use_tables};
use operations::retention::{RollupDeletion, check_not_hidden};
use query::authorization::Caller;
use serde_json::json;
use series_model::key::{name_prefix, row_key};
use series_model::{InclusiveTimeRange, Matcher, NAME_LABEL, Select, SelectOutput, Series};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The limit on the range tombstones of one request. Reads of their tablets check each of them until compaction.
const MAX_DELETED_RANGES: usize = 20_000;
const DELETE_PARAMETERS: [&str; 4] = ["match[]", "start", "end", "table"];

pub fn routes() -> Router<Frontend> {
    Router::new()
        .route("/api/v1/status/active_series", get(active_series))
        .route("/api/v1/admin/tsdb/delete_series", post(delete_series).put(delete_series))
}

/// Returns `None` for the default table before its first write.
async fn open(frontend: &Frontend, target: &Target, right: Right) -> common::Result<Option<Arc<Table>>> {
    let name = target.name.as_str();
    audit_object(name);
    let check = |caller: &Caller| caller.require_on(right, name).and_then(|()| caller.require_unrestricted(name));
    let table = match authorized::find_table(frontend.app(), name, check).await {
        Err(error) if error.kind == ErrorKind::NotFound && target.is_default() => return Ok(None),
        found => found?.1,
    };
    if !table.is_metrics() {
        return Err(Error::invalid(format!("'{name}' is not a metrics table: name one that has the setting 'metrics'")));
    }
    use_tables([name]).map(|()| Some(table))
}

async fn active_series(State(frontend): State<Frontend>, target: Target) -> Result<Response> {
    let table = open(&frontend, &target, Right::Read).await?;
    let series = if let Some(table) = &table { frontend.cluster().active_series(table).await? } else { 0 };
    let limit = table.as_ref().and_then(|table| table.spec.metrics.as_ref()).map(MetricsSpec::series_limit);
    Ok(success(json!({"activeSeries": series, "limit": limit.unwrap_or(MetricsSpec::DEFAULT_MAX_SERIES)})))
}

async fn delete_series(State(frontend): State<Frontend>, target: Target, request: Request) -> Result<StatusCode> {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
    let table = open(&frontend, &target, Right::Write).await?;
    let parameters = Parameters::read(request).await?;
    let deletion = Deletion::parse(&parameters, &target).await?;
    if let Some(table) = table {
        admin_action("timeseries/delete-series", &audited(&table, &parameters), peer, deletion.run(frontend.cluster(), &table)).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// The object in the audit log. It has no selectors if metric names are personal data.
fn audited(table: &Table, parameters: &Parameters) -> String {
    let shown = parameters.pairs().iter().filter(|(name, _)| name != "table" && (name != "match[]" || table.spec.subject.is_none()));
    shown.fold(table.name.clone(), |text, (name, value)| format!("{text} {name}={value}"))
}

struct Deletion {
    selectors: Vec<Vec<Matcher>>,
    times: InclusiveTimeRange,
}

impl Deletion {
    async fn parse(parameters: &Parameters, target: &Target) -> Result<Self> {
        // A misspelt or empty bound would widen the delete.
        for (name, value) in parameters.pairs() {
            if !DELETE_PARAMETERS.contains(&name.as_str()) || value.is_empty() {
                return Err(invalid(name, "this route takes only match[], start and end, each with a value"));
            }
            if name == "table" && *value != target.name {
                return Err(invalid(name, format!("the URL selects {}; name the table once, in the URL", target.name)));
            }
        }
        let (mut selectors, times) = (Vec::new(), parameters.times()?);
        if times.is_empty() {
            return Err(invalid("end", "it is before start"));
        }
        parameters.text("match[]")?;
        let texts: Vec<&str> = parameters.all("match[]").collect();
        for text in texts {
            let matchers = parse(text, promql::parse_selector).await?;
            if matchers.iter().all(Matcher::matches_empty) {
                return Err(invalid("match[]", "a selector needs a matcher that does not match the empty value"));
            }
            selectors.push(matchers);
        }
        Ok(Self { selectors, times })
    }

    async fn run(&self, cluster: &Arc<Cluster>, table: &Arc<Table>) -> common::Result<()> {
        cluster.find_writable(&table.name).await?;
        check_not_hidden(table, self.times, cluster.clock().now())?;
        let ranges = self.ranges(cluster, table).await?;
        cluster.delete(table, ranges).await?;
        // More hours may have been sealed since the check.
        let table = cluster.table(&table.name)?;
        for matchers in &self.selectors {
            for rollup in RollupDeletion::all(cluster, &table, matchers, self.times)? {
                Box::pin(rollup.run()).await?;
            }
        }
        Ok(())
    }

    /// One key range for each selected series, or for each metric that is deleted as a whole.
    ///
    /// It checks the roll-ups and includes their series, because tablets may still store the expired samples.
    async fn ranges(&self, cluster: &Arc<Cluster>, table: &Arc<Table>) -> common::Result<Vec<KeyRange>> {
        let mut ranges = BTreeMap::new();
        for matchers in &self.selectors {
            let is_whole = self.times == InclusiveTimeRange::ALL && matchers.iter().all(|matcher| matcher.name() == NAME_LABEL);
            let output = if is_whole { SelectOutput::LabelValues(NAME_LABEL.to_owned()) } else { SelectOutput::Series };
            let mut pages = cluster.select_series(
                table,
                &[KeyRange::ALL],
                &Select { matchers: matchers.clone(), times: self.times, output: output.clone() },
            );
            for rollup in RollupDeletion::all(cluster, table, matchers, self.times)? {
                rollup.check().await?;
                pages = pages.chain(rollup.select(self.times, output.clone())).boxed();
            }
            while let Some(page) = pages.try_next().await? {
                for series in page {
                    let range = if is_whole { KeyRange::prefix(&name_prefix(&series.name)) } else { self.keys_of(&series) };
                    ranges.insert(range.start.clone(), range);
                }
                if ranges.len() > MAX_DELETED_RANGES {
                    let advice = "narrow the selectors, or delete whole metrics by name without start and end";
                    return Err(Error::invalid(format!("more than {MAX_DELETED_RANGES} series match, so none was deleted: {advice}")));
                }
            }
        }
        Ok(ranges.into_values().collect())
    }

    fn keys_of(&self, series: &Series) -> KeyRange {
        let key = |time| row_key(&series.name, &series.labels, time);
        KeyRange::new(key(self.times.min), KeyRange::single(&key(self.times.max)).end)
    }
}
