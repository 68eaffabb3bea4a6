//! Seeds: the lookup tables of a project, loaded as a delta against the stored rows.
//!
//! An unchanged row is not written, so it causes no work for the tables that read the seed. An environment has its own tables for
//! seeds that differ from production, and reads the other seeds from production. A production seed with new columns or a new key
//! is loaded into a second table. That table then replaces the serving one, as a rebuilt derived table does.
//!
//! Readers see a change atomically. A small delta is one write to one tablet. If the delta is too large for that, the whole seed is
//! loaded into a second table. The Raft entry that applies the definitions then swaps that table in.

use bytes::Bytes;
use cluster_client::rows::json::JsonRows;
use cluster_client::{Cluster, fit_one_request};
use common::ids::{FamilyId, TableId};
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::{Table, TableKind, TableSpec};
use common::{Error, Result};
use derived::definition::Seed;
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, name_in};
use protocol::rpc::master::Command;
use runner::report::string_enums::SeedStatus;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use utoipa::ToSchema;

/// The maximum number of rows per write into a table that has no readers yet.
const MAX_BATCH_ROWS: usize = 1_000;

/// The effect of an apply on one seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct SeedFinding {
    /// `dataset.name`.
    pub name: String,
    /// Its CSV file.
    pub file: String,
    /// One of `created`, `changed`, `rebuilt` (its columns or key change, so it is loaded into a second table) and `unchanged`.
    #[schema(value_type = String)]
    pub status: SeedStatus,
    /// Rows that are new or differ.
    pub written: u64,
    /// Rows that are gone.
    pub deleted: u64,
    /// Readings of the file that its author may not expect. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
    /// One write takes all that differs.
    #[serde(skip)]
    pub is_small: bool,
}

type Cells = BTreeMap<(FamilyId, Bytes), Bytes>;

/// The names of seeds that are not as production's tables are: an environment needs tables of its own for them.
///
/// # Errors
/// `InvalidArgument` for rows that do not fit, `Unavailable` and the like.
pub async fn apart(cluster: &Arc<Cluster>, seeds: &[Seed]) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for seed in seeds {
        if compare(cluster, seed, "").await?.status != SeedStatus::Unchanged {
            names.push(seed.spec.name.clone());
        }
    }
    Ok(names)
}

/// The names of seeds of which production's tables have another form, so that they cannot hold them.
///
/// # Errors
/// `FailedPrecondition` if one of those is no seed's.
pub fn reshaped(catalog: &Catalog, seeds: &[Seed]) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for seed in seeds {
        let Some(table) = catalog.table(&seed.spec.name).filter(|table| !seed.fits(table)) else { continue };
        let TableSpec { description, key, columns, notes, indexes, .. } = seed.spec.clone();
        if table.kind != TableKind::Raw || (TableSpec { description, key, columns, notes, indexes, ..table.spec.clone() }) != seed.spec {
            return Err(Error::refused(format!(
                "{}: table '{}' already exists and is not a seed table: give the seed another name",
                seed.file, seed.spec.name
            )));
        }
        names.push(seed.spec.name.clone());
    }
    Ok(names)
}

/// A seed that is as production has it.
#[must_use]
pub fn unchanged(seed: &Seed) -> SeedFinding {
    finding(seed, SeedStatus::Unchanged, 0, 0)
}

/// What loading a seed into its table of an environment (`""`: production) would do.
///
/// # Errors
/// `InvalidArgument` for rows that do not fit, `Unavailable` and the like.
pub async fn compare(cluster: &Arc<Cluster>, seed: &Seed, environment: &str) -> Result<SeedFinding> {
    let Some(table) = existing(cluster, seed, environment) else {
        let table = Table::create(TableId(0), TableKind::Raw, seed.spec.clone())?;
        let writes: Vec<_> = rows(&Arc::new(table), seed)?.into_values().collect();
        return Ok(SeedFinding { is_small: fit_one_request(&writes), ..finding(seed, SeedStatus::Created, writes.len(), 0) });
    };
    let (writes, deleted) = difference(cluster, &table, seed).await?;
    let status = if writes.is_empty() { SeedStatus::Unchanged } else { SeedStatus::Changed };
    Ok(SeedFinding { is_small: is_small(cluster, &table, &writes)?, ..finding(seed, status, writes.len() - deleted, deleted) })
}

/// Whether one request to one tablet takes all of these writes.
fn is_small(cluster: &Cluster, table: &Table, writes: &[RowMutation]) -> Result<bool> {
    let keys: Vec<_> = writes.iter().map(|write| KeyRange::single(&write.key)).collect();
    Ok(fit_one_request(writes) && cluster.tablets_in(table, &keys)?.len() <= 1)
}

/// What loading one of the [`reshaped`] would do: nothing, if it waits already to take the place of production's.
///
/// # Errors
/// As [`compare`].
pub async fn compare_reshaped(cluster: &Arc<Cluster>, seed: &Seed) -> Result<SeedFinding> {
    let waiting = compare(cluster, seed, NEXT).await?;
    Ok(if waiting.status == SeedStatus::Unchanged { waiting } else { finding(seed, SeedStatus::Rebuilt, seed.rows.len(), 0) })
}

/// Creates a seed's table in an environment (`""`: production) if there is none, and writes the rows that differ.
///
/// # Errors
/// As [`compare`], and as writes fail: what was written by then stays, and the next time goes on from there.
pub async fn load(cluster: &Arc<Cluster>, seed: &Seed, environment: &str) -> Result<SeedFinding> {
    let created = existing(cluster, seed, environment).is_none();
    if created {
        let spec = seed.spec.clone();
        let create = match environment {
            "" => Command::CreateTable { spec },
            _ => Command::CreateSeed { environment: environment.to_owned(), spec },
        };
        cluster.submit(create).await?;
    }
    let table = cluster.table(&name_in(environment, &seed.spec.name))?;
    let (writes, deleted) = difference(cluster, &table, seed).await?;
    let written = writes.len() - deleted;
    let batch = if is_small(cluster, &table, &writes)? { writes.len().max(1) } else { MAX_BATCH_ROWS };
    for batch in writes.chunks(batch) {
        cluster.write(&table, batch.to_vec()).await?.into_iter().collect::<Result<Vec<_>>>()?;
    }
    let status = match (created, written + deleted) {
        (true, _) => SeedStatus::Created,
        (false, 0) => SeedStatus::Unchanged,
        (false, _) => SeedStatus::Changed,
    };
    Ok(finding(seed, status, written, deleted))
}

fn finding(seed: &Seed, status: SeedStatus, written: usize, deleted: usize) -> SeedFinding {
    let (name, file) = (seed.spec.name.clone(), seed.file.clone());
    SeedFinding { name, file, status, written: written as u64, deleted: deleted as u64, warnings: seed.warnings.clone(), is_small: true }
}

/// The table that holds a seed. One of another form counts as none: it makes way.
fn existing(cluster: &Arc<Cluster>, seed: &Seed, environment: &str) -> Option<Arc<Table>> {
    let catalog = cluster.catalog();
    catalog.table(&name_in(environment, &seed.spec.name)).filter(|table| seed.fits(table)).cloned()
}

/// Writes that make a table hold a seed's rows and no others, and how many of them delete.
async fn difference(cluster: &Arc<Cluster>, table: &Arc<Table>, seed: &Seed) -> Result<(Vec<RowMutation>, usize)> {
    let mut wanted = rows(table, seed)?;
    let (mut writes, mut deleted) = (Vec::new(), 0);
    let mut stored = cluster.read(table, ReadSpec::default(), None);
    while let Some(batch) = stored.try_next().await? {
        for row in batch {
            match wanted.remove(&row.key) {
                Some(write) if cells(&write) == stored_cells(&row) => {}
                Some(write) => writes.push(replaced(write)),
                None => {
                    deleted += 1;
                    writes.push(RowMutation { key: row.key, mutations: vec![Mutation::DeleteRow] });
                }
            }
        }
    }
    writes.extend(wanted.into_values());
    Ok((writes, deleted))
}

/// A seed's rows as they are written into a table, by key.
fn rows(table: &Arc<Table>, seed: &Seed) -> Result<BTreeMap<Bytes, RowMutation>> {
    let rows = JsonRows::new(table.clone());
    let mut wanted = BTreeMap::new();
    for (number, row) in seed.rows.iter().enumerate() {
        let text = serde_json::to_string(row).map_err(|e| Error::internal(format!("{}: {e}", seed.file)))?;
        let write = rows.read(&text).map_err(|e| e.context(format!("{}: row {}", seed.file, number + 1)))?;
        wanted.insert(write.key.clone(), write);
    }
    Ok(wanted)
}

fn replaced(write: RowMutation) -> RowMutation {
    RowMutation { key: write.key, mutations: std::iter::once(Mutation::DeleteRow).chain(write.mutations).collect() }
}

fn cells(write: &RowMutation) -> Cells {
    let set = |m: &Mutation| match m {
        Mutation::Set { family, qualifier, value, .. } => Some(((*family, qualifier.clone()), value.clone())),
        _ => None,
    };
    write.mutations.iter().filter_map(set).collect()
}

/// The newest cell of each column.
fn stored_cells(row: &Row) -> Cells {
    let mut newest: HashMap<(FamilyId, Bytes), _> = HashMap::new();
    for cell in &row.cells {
        let at = newest.entry((cell.family, cell.qualifier.clone())).or_insert(cell);
        if cell.timestamp > at.timestamp {
            *at = cell;
        }
    }
    newest.into_iter().map(|(column, cell)| (column, cell.value.clone())).collect()
}
