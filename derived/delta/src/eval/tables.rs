//! The leaves of a step: the changes and the rows of input tables, and constant relations.

use crate::budget::Meter;
use crate::error::{Abandoned, Result};
use crate::inputs::{Inputs, Lookup};
use crate::probe::Probe;
use crate::rows::{Encoded, pick};
use crate::tree::{NodeId, Scan, Tree};
use crate::weighted::Weighted;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use futures::TryStreamExt;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};

/// The rows of a scan that have been read by keys of the same columns.
struct Fetched {
    keys: HashSet<Vec<u8>>,
    rows: Weighted,
}

pub(super) struct Tables<'a> {
    tree: &'a Tree,
    session: &'a SessionState,
    inputs: &'a dyn Inputs,
    /// The changes of each changed table, with the names of their columns.
    changes: HashMap<String, (Vec<String>, Weighted)>,
    /// By node and key columns, so that a step reads no key twice. The lock is never held across a read.
    fetched: Mutex<HashMap<(NodeId, Vec<usize>), Fetched>>,
}

impl<'a> Tables<'a> {
    pub fn new(tree: &'a Tree, session: &'a SessionState, inputs: &'a dyn Inputs) -> Self {
        Self { tree, session, inputs, changes: HashMap::new(), fetched: Mutex::default() }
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

    /// The consolidated changes of a scan. An update of other columns cancels out.
    pub fn changes(&self, scan: &Scan, schema: &SchemaRef) -> Result<Weighted> {
        let Some((names, changes)) = self.changes.get(&scan.table) else { return Ok(Weighted::empty(schema.clone())) };
        let columns: Vec<usize> = scan.columns.iter().filter_map(|column| names.iter().position(|name| name == column)).collect();
        changes.with_columns(schema, pick(changes.batch(), &columns))?.consolidate()
    }

    /// At least the rows of a scan that `probe` selects and that pass the scan's filters.
    pub async fn lookup(&self, node: NodeId, scan: &Scan, probe: &Probe, meter: &Meter) -> Result<Weighted> {
        if let Some(all) = self.all_rows(node) {
            return Ok(all);
        }
        let probe = probe.in_column_order(|column| self.tree.is_searchable(node, column))?;
        let (entry, keys) = ((node, probe.columns().to_vec()), Encoded::keys(probe.keys(), probe.len())?);
        let (missing, known) = {
            let fetched = self.fetched.lock();
            let known = fetched.get(&entry);
            (probe.retain(|key| known.is_none_or(|known| !known.keys.contains(keys.get(key))))?, known.map(|known| known.rows.clone()))
        };
        let schema = &self.tree.nodes[node].schema;
        if missing.is_empty() {
            return Ok(known.unwrap_or_else(|| Weighted::empty(schema.clone())));
        }
        let read = missing.select(&self.read(scan, schema, &missing, meter).await?)?;
        meter.hold(read.bytes())?;
        let mut fetched = self.fetched.lock();
        let fetched = fetched.entry(entry).or_insert_with(|| Fetched { keys: HashSet::new(), rows: Weighted::empty(schema.clone()) });
        // A concurrent lookup may have added some of these keys.
        let found = Encoded::keys(&pick(read.batch(), missing.columns()), read.len())?;
        let read = read.retain(|row, _| !fetched.keys.contains(found.get(row)))?;
        fetched.rows = Weighted::concat(schema, [fetched.rows.clone(), read])?;
        fetched.keys.extend(keys.iter().map(<[u8]>::to_vec));
        Ok(fetched.rows.clone())
    }

    fn all_rows(&self, node: NodeId) -> Option<Weighted> {
        self.fetched.lock().get(&(node, Vec::new())).map(|all| all.rows.clone())
    }

    async fn read(&self, scan: &Scan, schema: &SchemaRef, probe: &Probe, meter: &Meter) -> Result<Weighted> {
        let columns: Vec<String> = probe.columns().iter().map(|&column| scan.columns[column].clone()).collect();
        let max_rows = meter.rows_left();
        let (table, keys, output, filters) = (scan.table.as_str(), probe.keys(), scan.columns.as_slice(), scan.filters.as_slice());
        let batches = self.inputs.lookup(Lookup { table, columns: &columns, keys, output, filters, max_rows }).await?;
        let parts: Vec<Weighted> =
            batches.ok_or_else(|| meter.too_many_rows())?.into_iter().map(|batch| Weighted::uniform(batch, 1)).collect();
        meter.read(parts.iter().map(Weighted::len).sum())?;
        meter.fits(parts.iter().map(Weighted::bytes).sum())?;
        Weighted::concat(schema, parts)
    }

    /// All rows of a plan that reads no table.
    pub async fn constant(&self, node: NodeId, plan: &LogicalPlan, meter: &Meter) -> Result<Weighted> {
        if let Some(all) = self.all_rows(node) {
            return Ok(all);
        }
        let physical = DefaultPhysicalPlanner::default().create_physical_plan(plan, self.session).await?;
        let (mut stream, mut parts) = (execute_stream(physical, self.session.task_ctx())?, Vec::new());
        while let Some(batch) = stream.try_next().await? {
            let part = Weighted::uniform(batch, 1);
            meter.hold(part.bytes())?;
            parts.push(part);
        }
        let rows = Weighted::concat(&self.tree.nodes[node].schema, parts)?;
        self.fetched.lock().insert((node, Vec::new()), Fetched { keys: HashSet::new(), rows: rows.clone() });
        Ok(rows)
    }
}
