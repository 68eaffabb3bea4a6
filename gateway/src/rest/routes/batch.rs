//! Batch point lookups: the rows of many keys in several tables, in one request. A typical use is fetching features for a model.

use crate::gate;
use crate::rest::App;
use crate::rest::authorized::TableReader;
use crate::rest::consistency;
use crate::rest::extract::{JSON, Json};
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use bytes::Bytes;
use cluster_client::CutRead;
use cluster_client::PastVersion;
use cluster_client::rows::bounded::list;
use cluster_client::rows::json::{JsonRows, Shape};
use cluster_client::rows::projection::Projection;
use common::ids::TableId;
use common::key::KeyRange;
use common::row::{Columns, ReadSpec, Row};
use common::schema::Column;
use common::schema::TableKind;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result, limits};
use futures::TryStreamExt;
use futures::future::try_join_all;
use protocol::catalog::Catalog;
use protocol::catalog::cuts::{OPEN, Track};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use utoipa::ToSchema;

/// The maximum number of keys in one request.
const MAX_KEYS: usize = 10_000;
/// Names in the `columns` of one read.
const MAX_COLUMNS: usize = 100_000;
/// Bytes of the response, and of the rows that are fetched for it. Both are held in memory; the largest row must fit.
const MAX_RESPONSE_BYTES: usize = limits::MAX_ROW_BYTES;
/// Reads of one call that run concurrently.
const MAX_CONCURRENT_READS: usize = 64;

/// A batch of point lookups.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// The lookups, grouped by table.
    #[serde(deserialize_with = "list::<_, _, MAX_KEYS>")]
    reads: Vec<TableKeys>,
}

/// The rows to read from one table.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TableKeys {
    /// The table name, as `dataset.name`.
    table: String,
    /// One object per row, with all its key parts by name, or with `row_key`. Values have the same form as in returned rows.
    #[schema(value_type = Vec<Object>)]
    #[serde(deserialize_with = "list::<_, _, MAX_KEYS>")]
    keys: Vec<Box<RawValue>>,
    /// The columns, families and undeclared attributes to return. Default: all.
    #[serde(default, deserialize_with = "list::<_, _, MAX_COLUMNS>")]
    columns: Vec<String>,
    /// An RFC 3339 time in the table's history. Default: now.
    #[serde(default)]
    as_of: Option<String>,
}

/// Read rows of several tables by key.
///
/// The response has one entry per element of `reads`, in request order. An entry's rows follow the order of its keys, with null
/// for a missing row. All rows of an entry come from one version of the table, given in `version`. For a derived table, `as_of`
/// is the time when that version was published. For other tables it is the time of the read. A requested `as_of` is returned as it is.
///
/// All derived tables are read at one cut. One that a newer version has replaced has the time of that in `as_of`.
///
/// One request reads at most 10,000 keys and 256 MiB.
#[utoipa::path(post, path = "/v1/rows:batchGet", tag = "rows", request_body = Batch,
    responses((status = 200, body = serde_json::Value, description = "`{tables: [{table, version, as_of, rows}]}`"),
        (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Json(batch): Json<Batch>) -> Result<Response, ApiError> {
    let app = consistency::reader(&app);
    let keys: usize = batch.reads.iter().map(|r| r.keys.len()).sum();
    if keys > MAX_KEYS {
        return Err(Error::invalid(format!("{keys} keys; at most {MAX_KEYS} may be read in one call")).into());
    }
    let (schemas, fetched) = (schemas(&app, &batch).await?, AtomicUsize::new(0));
    gate::use_tables(schemas.keys().copied())?;
    let present = batch.reads.iter().filter(|reads| reads.as_of.is_none()).map(|reads| schemas[reads.table.as_str()].rows.table());
    let present: BTreeMap<_, _> = present.map(|table| (table.id, table.clone())).collect();
    let mut cut = consistency::read_cut(&app, &Vec::from_iter(present.values().cloned())).await?;
    // A table may have several entries.
    for table in present.values() {
        if let (TableKind::Derived, Entry::Vacant(entry)) = (table.kind, cut.versions.entry(table.id)) {
            entry.insert(app.cluster.snapshot(table).await?);
        }
    }
    let (mut lookups, mut open) = (Vec::new(), Vec::new());
    for reads in &batch.reads {
        let reader = &schemas[reads.table.as_str()];
        let (table, keys) = (reader.rows.table(), key_ranges(&reader.rows, &reader.inferred_key(&app), reads)?);
        if batch.reads.len() > 1 && reads.as_of.is_none() && !cut.versions.contains_key(&table.id) {
            open.push((table.clone(), keys.concat()));
        }
        lookups.push(Lookup { reader, reads, keys });
    }
    for (table, snapshot) in app.cluster.joint_snapshots(open).await {
        cut.versions.insert(table, snapshot?.version);
    }
    let mut tables = Vec::with_capacity(lookups.len());
    for chunk in lookups.chunks(MAX_CONCURRENT_READS) {
        tables.extend(try_join_all(chunk.iter().map(|lookup| read(&app, lookup, &cut, &fetched))).await?);
    }
    let mut out = String::from("{\"tables\":[");
    for (i, table) in tables.iter().enumerate() {
        out.push_str(if i > 0 { "," } else { "" });
        table.write(&mut out)?;
    }
    out.push_str("]}");
    cut.warnings.extend(PastVersion::warnings(&Vec::from_iter(tables.into_iter().filter_map(|table| table.past))));
    Ok(consistency::with_cut(([(CONTENT_TYPE, JSON)], out), &cut))
}

/// The reader of each table that a call reads, by name.
async fn schemas<'b>(app: &App, batch: &'b Batch) -> Result<HashMap<&'b str, TableReader>> {
    let mut schemas = HashMap::new();
    for reads in &batch.reads {
        let name = reads.table.as_str();
        if !schemas.contains_key(name) {
            schemas.insert(name, TableReader::open(app, name).await?);
        }
    }
    Ok(schemas)
}

/// One element of `reads`, with its table and its parsed keys.
struct Lookup<'r> {
    reader: &'r TableReader,
    reads: &'r TableKeys,
    /// For each key, the ranges in which its row may lie.
    keys: Vec<Vec<KeyRange>>,
}

/// The rows that were read from one table.
struct TableResult<'r> {
    rows: &'r JsonRows,
    version: u64,
    as_of: String,
    past: Option<PastVersion>,
    keys: &'r [Vec<KeyRange>],
    by_key: BTreeMap<Bytes, Row>,
}

/// `fetched` counts the bytes of all reads of the call.
async fn read<'r>(app: &App, lookup: &'r Lookup<'r>, cut: &CutRead, fetched: &AtomicUsize) -> Result<TableResult<'r>> {
    let (reader, reads, keys) = (lookup.reader, lookup.reads, lookup.keys.as_slice());
    let (cluster, rows, table) = (&app.cluster, reader.rows.as_ref(), reader.rows.table());
    let (spec, projection) = spec(rows, keys, &reads.columns)?;
    reader.audit(&spec.columns);
    let time = reads.as_of.as_deref().map(Micros::parse).transpose().map_err(|e| Error::invalid(format!("as_of: {e}")))?;
    let past = if let Some(time) = time { Some(reader.version_at(app, time).await?) } else { None };
    let version = match (&past, cut.versions.get(&table.id)) {
        (Some(past), _) => past.version.clone(),
        (None, Some(version)) => version.clone(),
        (None, None) => cluster.snapshot_in(table, &spec.ranges).await?,
    };
    let (keep_empty, mut by_key) = (spec.keep_empty_rows, BTreeMap::new());
    let mut found = reader.read(app, spec, Some(version.clone()));
    while let Some(some) = found.try_next().await? {
        let bytes = some.iter().map(|row| row.bytes() + size_of_val(row.cells.as_slice())).sum();
        check_size(fetched.fetch_add(bytes, Ordering::Relaxed) + bytes)?;
        let project = |row| match &projection {
            Some(projection) => projection.apply(row, keep_empty),
            None => Some(row),
        };
        by_key.extend(some.into_iter().filter_map(project).map(|row| (row.key.clone(), row)));
    }
    let published = published_at(&cluster.catalog(), table.id, &version);
    // Versions and publish times count the writes of hidden rows too.
    let (version, published) = if reader.restriction().is_some() { (0, None) } else { (newest(&version), published) };
    let as_of = time.or(published).unwrap_or_else(|| cluster.clock().now()).to_rfc3339();
    Ok(TableResult { version, as_of, past, keys, by_key, rows })
}

fn key_ranges(rows: &JsonRows, inferred: &[&Column], reads: &TableKeys) -> Result<Vec<Vec<KeyRange>>> {
    let located = |at: usize, e: Error| e.context(format!("table '{}', key {at}", reads.table));
    let lookup = |key: &RawValue| if inferred.is_empty() { rows.lookup(key) } else { rows.lookup_inferred(inferred, key) };
    reads.keys.iter().enumerate().map(|(at, key)| lookup(key).map_err(|e| located(at, e))).collect()
}

/// The read of all keys of one table.
fn spec(rows: &JsonRows, keys: &[Vec<KeyRange>], names: &[String]) -> Result<(ReadSpec, Option<Projection>)> {
    let mut ranges = keys.concat();
    ranges.sort_by(|a, b| (&a.start, &a.end).cmp(&(&b.start, &b.end)));
    ranges.dedup();
    let columns = if names.is_empty() { Ok(Columns::All) } else { rows.listed_columns(names) };
    let (columns, projection) = Projection::split(columns.map_err(|e| e.context(format!("table '{}'", rows.table().name)))?);
    Ok((ReadSpec { ranges, columns, keep_empty_rows: !rows.table().key.is_empty(), ..ReadSpec::default() }, projection))
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes > MAX_RESPONSE_BYTES {
        return Err(Error::invalid(format!("the rows have more than {MAX_RESPONSE_BYTES} bytes: read fewer keys or columns in one call")));
    }
    Ok(())
}

fn newest(version: &VersionMap) -> u64 {
    version.entries().iter().map(|(_, seq)| seq.0).max().unwrap_or_default()
}

/// When a version of a derived table was published. For one that is no longer the newest, that is when it was replaced.
fn published_at(catalog: &Catalog, table: TableId, version: &VersionMap) -> Option<Micros> {
    let span = catalog.cuts.history(Track::Rows(table), OPEN).find(|span| span.contents.version == *version);
    catalog.published(table).map(|state| span.and_then(|span| span.replaced_at).unwrap_or(state.published_at))
}

impl TableResult<'_> {
    fn write(&self, out: &mut String) -> Result<()> {
        let head = json!({ "table": self.rows.table().name, "version": self.version, "as_of": self.as_of }).to_string();
        out.push_str(head.trim_end_matches('}'));
        out.push_str(",\"rows\":[");
        for (i, key) in self.keys.iter().enumerate() {
            out.push_str(if i > 0 { "," } else { "" });
            // Of rows that are alike in all visible key parts, one.
            let first = |range: &KeyRange| self.by_key.range(range.start.clone()..).next().filter(|(found, _)| range.contains(found));
            match key.iter().find_map(first) {
                Some((_, row)) => self.rows.write(row, Shape::Values, out)?,
                None => out.push_str("null"),
            }
            check_size(out.len())?;
        }
        out.push_str("]}");
        Ok(())
    }
}
