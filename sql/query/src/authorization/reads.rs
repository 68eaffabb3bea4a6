//! Authorized reads: row reads under a policy, and the log from which reads are audited and counted against quotas.

use access_policy::TableAccess;
use cluster_client::Cluster;
use common::Result;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::version::VersionMap;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use protocol::catalog::erasure::upstream;
use protocol::connectors::captured;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

/// The tables that one request reads, each with the tagged columns that it returns or filters by.
#[derive(Clone, Debug, Default)]
pub struct ReadLog(Arc<Mutex<Reads>>);

#[derive(Debug, Default)]
struct Reads {
    tables: BTreeMap<String, BTreeSet<String>>,
    denied: Option<String>,
}

impl ReadLog {
    /// Logs a read of the columns that `is_read` accepts.
    pub fn add(&self, access: &TableAccess, is_read: impl Fn(&str) -> bool) {
        let columns = access.tagged_columns().filter(|name| is_read(name)).cloned();
        self.0.lock().tables.entry(access.table().name.clone()).or_default().extend(columns);
    }

    /// Returns and clears the log.
    #[must_use]
    pub fn take(&self) -> BTreeMap<String, BTreeSet<String>> {
        std::mem::take(&mut self.0.lock().tables)
    }

    pub(crate) fn deny(&self, table: &str) {
        self.0.lock().denied = Some(table.to_owned());
    }

    /// The last table that the caller was not allowed to read.
    #[must_use]
    pub fn denied(&self) -> Option<String> {
        self.0.lock().denied.clone()
    }
}

/// The policy and the log of a table in an authenticated query.
#[derive(Clone, Debug)]
pub(crate) struct ScanGuard {
    pub access: Arc<TableAccess>,
    pub log: ReadLog,
}

/// [`Cluster::read`] under the policy from [`super::Caller::read`]. Every API that returns rows to a principal reads them here.
pub fn read_rows(
    cluster: &Arc<Cluster>,
    table: &Arc<Table>,
    access: Option<&Arc<TableAccess>>,
    spec: ReadSpec,
    at: Option<VersionMap>,
) -> BoxStream<'static, Result<Vec<Row>>> {
    let Some(access) = access.filter(|access| access.is_restricted()).cloned() else { return cluster.read(table, spec, at) };
    // A row policy must not judge rows by the nulls of a column that has a new type.
    if !captured::uncopied_columns(&cluster.catalog(), table).is_empty() {
        return stream::once(ready(Err(captured::not_copied(table)))).boxed();
    }
    let stored = match access.stored_read(&spec) {
        Ok(stored) => cluster.read(table, stored, at),
        Err(refusal) => return stream::once(ready(Err(refusal))).boxed(),
    };
    let limit = usize::try_from(spec.row_limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let enforce = move |rows: Result<Vec<Row>>| rows?.into_iter().filter_map(|row| access.enforce_on_row(row, &spec).transpose()).collect();
    let visible = stored.map(enforce).try_filter(|rows: &Vec<Row>| ready(!rows.is_empty())).boxed();
    stream::try_unfold((visible, limit), take_batch).boxed()
}

/// A stream, and the number of rows still wanted from it.
type Limited = (BoxStream<'static, Result<Vec<Row>>>, usize);

async fn take_batch((mut batches, left): Limited) -> Result<Option<(Vec<Row>, Limited)>> {
    let next = if left == 0 { None } else { batches.try_next().await? };
    Ok(next.map(|mut rows| {
        rows.truncate(left);
        let left = left - rows.len();
        (rows, (batches, left))
    }))
}

impl super::Caller {
    /// Checks a read as of `time`. Masks follow the present definitions, here and upstream, which earlier rows may not fit.
    ///
    /// # Errors
    /// `FailedPrecondition` for a time before such a definition, unless the caller is an admin.
    pub fn check_as_of(&self, table: &Table, time: common::time::Micros) -> Result<()> {
        let Some(catalog) = self.catalog().filter(|_| table.history().is_some() && !self.is_admin()) else { return Ok(()) };
        let is_protected = |input: &Arc<Table>| {
            !input.former_inputs.kinds.is_empty() || self.restrictions(input).is_some_and(|access| access.is_restricted())
        };
        for read in upstream(&catalog, table.id) {
            let Some(applied) = catalog.definition(&read.name).map(|found| found.applied_at).filter(|at| time < *at) else { continue };
            if read.id == table.id || upstream(&catalog, read.id).into_iter().any(is_protected) {
                let (name, of) = (&table.name, if read.id == table.id { "of" } else { "of an input of" });
                return Err(common::Error::refused(format!(
                    "the definition {of} '{name}' was changed at {applied}, and only admins read its earlier rows: choose a later time"
                )));
            }
        }
        Ok(())
    }
}
