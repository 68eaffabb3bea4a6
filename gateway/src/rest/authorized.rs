//! Authorization in REST handlers: finds tables for the request's principal, and reports reads to the audit log and to quotas.

use crate::app::App;
use crate::gate;
use access_policy::{Right, TableAccess};
use cluster_client::VersionToken;
use cluster_client::rows::json::JsonRows;
use cluster_client::rows::key_hash::inferred_key;
use common::row::{Columns, ReadSpec, Row};
use common::schema::Column;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, Result};
use futures::stream::BoxStream;
use operations::api::DeployRights;
use protocol::catalog::Catalog;
use query::Sql;
use query::authorization::{Caller, ReadLog, read_rows};
use std::sync::Arc;

/// The rights of the current request.
pub fn caller(app: &App) -> Caller {
    app.sql.caller_for(gate::principal())
}

/// The catalog on which the caller's rights are based.
pub fn catalog(app: &App, caller: &Caller) -> Arc<Catalog> {
    caller.catalog().unwrap_or_else(|| app.cluster.catalog())
}

/// The SQL engine with the rights of the current request.
pub fn sql(app: &App) -> Arc<Sql> {
    app.sql.with_caller(caller(app))
}

/// The part of `written` that a writer may be told: the tables that it can write, among those that its request `concerns`.
///
/// Seqs count the writes of hidden rows too, so a writer that cannot read all of these tables gets the strong token.
pub fn version_token(app: &App, caller: &Caller, mut written: VersionToken, concerns: impl Fn(&Table) -> bool) -> VersionToken {
    let catalog = app.cluster.catalog();
    let is_writable =
        |table: &Table| table.kind == TableKind::Raw && concerns(table) && caller.require_on(Right::Write, &table.name).is_ok();
    let is_restricted = |table: &Arc<Table>| is_writable(table) && caller.require_unrestricted(&table.name).is_err();
    if caller.principal().is_some() && catalog.tables.iter().any(is_restricted) {
        return VersionToken::STRONG;
    }
    written.retain(&catalog, is_writable);
    written
}

/// Runs a deployment check for the current request.
pub fn check_deploy(app: &App, check: impl FnOnce(DeployRights<'_>) -> Result<()>) -> Result<()> {
    let caller = caller(app);
    check(DeployRights { catalog: &catalog(app, &caller), caller: &caller })
}

/// Audits the logged reads, and returns the names of their tables.
pub fn audit(log: &ReadLog) -> Vec<String> {
    let reads = log.take();
    reads.iter().for_each(|(table, tagged)| gate::audit_read(table, tagged.iter().cloned().collect()));
    reads.into_keys().collect()
}

/// Audits the logged reads, and counts them against the quotas of their tables.
pub fn report(log: &ReadLog) -> Result<()> {
    let tables = audit(log);
    if tables.is_empty() { Ok(()) } else { gate::use_tables(tables.iter().map(String::as_str)) }
}

/// Finds a table after `check` has passed. The table and the caller are of one catalog version.
pub async fn find_table(app: &App, name: &str, check: impl Fn(&Caller) -> Result<()>) -> Result<(Caller, Arc<Table>)> {
    let mut is_refreshed = false;
    loop {
        let caller = caller(app);
        check(&caller)?;
        let catalog = catalog(app, &caller);
        match catalog.table(name) {
            Some(table) => return Ok((caller, table.clone())),
            None if is_refreshed => return Err(caller.not_found(&catalog, name)),
            None => Box::pin(app.cluster.refresh_catalog()).await,
        }
        is_refreshed = true;
    }
}

/// The policy under which `caller` reads a table by key.
fn row_access(caller: &Caller, table: &Arc<Table>) -> Result<Option<Arc<TableAccess>>> {
    table.spec.check_stores_rows()?;
    let access = caller.read(table)?;
    access.as_ref().map_or(Ok(()), |access| access.check_row_reads())?;
    Ok(access)
}

/// A table whose rows the current request may read.
pub struct TableReader {
    /// The codec of the granted columns.
    pub rows: Arc<JsonRows>,
    access: Option<Arc<TableAccess>>,
}

impl TableReader {
    /// Finds the table, and checks that the current request may read its rows.
    pub async fn open(app: &App, name: &str) -> Result<Self> {
        let (caller, table) = find_table(app, name, |caller| caller.require_on(Right::Read, name)).await?;
        let access = row_access(&caller, &table)?;
        // Only tablets know the inferred key, so `check_row_reads` cannot test it. The Bigtable API and change feeds refuse every table
        // whose order is hidden, and SQL sorts it.
        if let Some(access) = access.as_ref().filter(|access| access.hides_order()) {
            let key = runner::inferred_key(&app.cluster, &table).await?;
            if key.is_empty() {
                return Err(Error::denied(format!(
                    "the row order of '{name}' depends on masked values: read it with SQL, or give it a unique key"
                )));
            }
            if key.iter().any(|column| !access.is_clear(column)) {
                return Err(Error::denied(format!("an access policy restricts the inferred key of '{name}': read the table with SQL")));
            }
        }
        let rows = match access.as_ref().filter(|access| access.hides_columns()) {
            Some(access) => Arc::new(JsonRows::new(access.table().clone())),
            None => app.codecs.of(table),
        };
        Ok(Self { rows, access })
    }

    /// The codec of a table that `caller` may read, if [`Self::open`] would restrict nothing and no read of it is audited.
    pub(super) fn unguarded_codec(app: &App, caller: &Caller, name: &str) -> Result<Option<Arc<JsonRows>>> {
        caller.require_on(Right::Read, name)?;
        let table = catalog(app, caller).table(name).cloned().ok_or_else(|| Error::not_found(format!("there is no table '{name}'")))?;
        let access = row_access(caller, &table)?;
        let is_guarded = access.is_some_and(|access| access.is_restricted() || access.tagged_columns().next().is_some());
        Ok((!is_guarded).then(|| app.codecs.of(table)))
    }

    /// The policy, or `None` without authentication.
    #[must_use]
    pub fn access(&self) -> Option<&Arc<TableAccess>> {
        self.access.as_ref()
    }

    /// The policy, if it hides anything. Then [`Self::read`] is the only allowed way to read.
    pub fn restriction(&self) -> Option<&TableAccess> {
        self.access.as_deref().filter(|access| access.is_restricted())
    }

    /// The columns of the table's inferred key. There are none if the caller sees one of them masked, or not at all.
    pub fn inferred_key(&self, app: &App) -> Vec<&Column> {
        let is_clear = |column: &&Column| self.restriction().is_none_or(|access| access.is_clear(&column.name));
        inferred_key(&app.cluster.catalog(), self.rows.table()).filter(|columns| columns.iter().all(is_clear)).unwrap_or_default()
    }

    /// Audits a read of these columns.
    pub fn audit(&self, columns: &Columns) {
        if let Some(access) = &self.access {
            gate::audit_read(&access.table().name, access.tagged_in(columns));
        }
    }

    /// The table's version at an earlier time.
    pub async fn version_at(&self, app: &App, time: common::time::Micros) -> Result<cluster_client::PastVersion> {
        caller(app).check_as_of(self.rows.table(), time)?;
        Box::pin(app.cluster.version_at(self.rows.table(), time)).await
    }

    /// The visible rows of `spec`, with masked values.
    pub fn read(&self, app: &App, spec: ReadSpec, at: Option<VersionMap>) -> BoxStream<'static, Result<Vec<Row>>> {
        read_rows(&app.cluster, self.rows.table(), self.access.as_ref(), spec, at)
    }
}
