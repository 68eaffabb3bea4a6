//! The leaves of a step: the changes and the rows of input tables, and constant relations.

use super::cache::LookupCache;
use crate::budget::Meter;
use crate::error::{Abandoned, Result};
use crate::inputs::{Inputs, Lookup, Path};
use crate::probe::Probe;
use crate::rows::pick;
use crate::spans::Spans;
use crate::tree::{NodeId, Scan, Tree};
use crate::weighted::Weighted;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use futures::TryStreamExt;
use std::collections::HashMap;

/// With fewer rows for a key, reading some of them first saves nothing.
const MIN_SAMPLED_ROWS_PER_KEY: f64 = 8.0;

pub(super) struct Tables<'a> {
    tree: &'a Tree,
    session: &'a SessionState,
    inputs: &'a dyn Inputs,
    /// The changes of each changed table, with the names of their columns.
    changes: HashMap<String, (Vec<String>, Weighted)>,
    /// A step reads no key twice.
    fetched: LookupCache<'a>,
}

impl<'a> Tables<'a> {
    pub fn new(tree: &'a Tree, session: &'a SessionState, inputs: &'a dyn Inputs) -> Self {
        Self { tree, session, inputs, changes: HashMap::new(), fetched: LookupCache::new(tree) }
    }

    pub async fn read_changes(&mut self, meter: &Meter) -> Result<()> {
        for (table, columns) in self.tree.tables() {
            let changes = self.inputs.changes(&table, &columns).await?;
            if changes.is_empty() {
                continue;
            }
            if changes.batch().num_columns() < columns.len() {
                return Err(Abandoned::Failed(format!("the changes of {table} lack some of the columns {columns:?}")));
            }
            meter.read(changes.len())?;
            meter.hold(changes.bytes())?;
            self.changes.insert(table, (columns, changes));
        }
        Ok(())
    }

    /// The changes of a scan. They are not consolidated.
    pub fn changes(&self, scan: &Scan, schema: &SchemaRef) -> Result<Weighted> {
        let Some((names, changes)) = self.changes.get(&scan.table) else { return Ok(Weighted::empty(schema.clone())) };
        let columns: Vec<usize> = scan.columns.iter().filter_map(|column| names.iter().position(|name| name == column)).collect();
        changes.with_columns(schema, pick(changes.batch(), &columns))
    }

    /// At least the rows of a scan that `probe` selects and that pass the scan's filters.
    pub async fn lookup(&self, node: NodeId, scan: &Scan, probe: &Probe, meter: &Meter) -> Result<Weighted> {
        let probe = probe.in_column_order(|column| self.tree.is_searchable(node, column))?;
        let missing = self.fetched.missing(node, &probe)?;
        if !missing.is_empty() {
            let rows = self.read(scan, &self.tree.nodes[node].schema, &missing, meter).await?;
            self.fetched.add(node, &missing, &rows, meter)?;
        }
        Ok(self.fetched.rows(node, &probe))
    }

    /// At least the rows of a scan that `spans` selects and that pass the scan's filters.
    pub async fn lookup_spans(&self, node: NodeId, scan: &Scan, spans: &Spans, meter: &Meter) -> Result<Weighted> {
        let keys = spans.columns.iter().zip(&spans.keys).filter(|(column, _)| self.tree.is_searchable(node, **column));
        let keys: HashMap<_, _> = keys.map(|(column, keys)| (scan.columns[*column].clone(), keys.clone())).collect();
        let ((columns, keys), all): ((Vec<_>, Vec<_>), _) = (keys.into_iter().unzip(), Probe::all());
        let ranges = Some((scan.columns[spans.column].as_str(), spans.ranges.as_slice()));
        let batches = self.inputs.lookup(Lookup { keys: &keys, ranges, ..request(scan, &columns, &all, meter) }).await?;
        counted(&self.tree.nodes[node].schema, batches.ok_or_else(|| meter.too_many_rows())?, meter)
    }

    /// Some rows of a scan, with a few for most keys of `probe`. There are none if a full lookup costs about as little.
    pub async fn some_matches(&self, node: NodeId, scan: &Scan, probe: &Probe, meter: &Meter) -> Result<Weighted> {
        let schema = &self.tree.nodes[node].schema;
        let probe = self.fetched.missing(node, &probe.in_column_order(|column| self.tree.is_searchable(node, column))?)?;
        let columns: Vec<String> = probe.columns().iter().map(|&column| scan.columns[column].clone()).collect();
        let access = self.inputs.access(&scan.table, &columns);
        if probe.is_empty() || access.path != Path::Index || access.rows_per_key < MIN_SAMPLED_ROWS_PER_KEY {
            return Ok(Weighted::empty(schema.clone()));
        }
        counted(schema, self.inputs.some_matches(request(scan, &columns, &probe, meter)).await?, meter)
    }

    async fn read(&self, scan: &Scan, schema: &SchemaRef, probe: &Probe, meter: &Meter) -> Result<Weighted> {
        let columns: Vec<String> = probe.columns().iter().map(|&column| scan.columns[column].clone()).collect();
        let batches = self.inputs.lookup(request(scan, &columns, probe, meter)).await?;
        counted(schema, batches.ok_or_else(|| meter.too_many_rows())?, meter)
    }

    /// All rows of a plan that reads no table.
    pub async fn constant(&self, node: NodeId, plan: &LogicalPlan, meter: &Meter) -> Result<Weighted> {
        let all = Probe::all();
        if self.fetched.missing(node, &all)?.is_empty() {
            return Ok(self.fetched.rows(node, &all));
        }
        let physical = DefaultPhysicalPlanner::default().create_physical_plan(plan, self.session).await?;
        let (mut stream, mut parts, mut bytes) = (execute_stream(physical, self.session.task_ctx())?, Vec::new(), 0);
        while let Some(batch) = stream.try_next().await? {
            let part = Weighted::uniform(batch, 1);
            bytes += part.bytes();
            meter.fits(bytes)?;
            parts.push(part);
        }
        let rows = Weighted::concat(&self.tree.nodes[node].schema, parts)?;
        self.fetched.add(node, &all, &rows, meter)?;
        Ok(rows)
    }
}

/// `columns` names those of `probe`.
fn request<'a>(scan: &'a Scan, columns: &'a [String], probe: &'a Probe, meter: &Meter) -> Lookup<'a> {
    Lookup {
        table: &scan.table,
        columns,
        keys: probe.keys(),
        ranges: None,
        output: &scan.columns,
        filters: &scan.filters,
        max_rows: meter.rows_left(),
    }
}

fn counted(schema: &SchemaRef, batches: Vec<RecordBatch>, meter: &Meter) -> Result<Weighted> {
    let parts: Vec<Weighted> = batches.into_iter().map(|batch| Weighted::uniform(batch, 1)).collect();
    meter.read(parts.iter().map(Weighted::len).sum())?;
    meter.fits(parts.iter().map(Weighted::bytes).sum())?;
    Weighted::concat(schema, parts)
}
