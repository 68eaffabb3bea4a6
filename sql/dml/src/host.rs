//! The interface to the gateway. Every call checks the rights and the quotas of the statement's principal.

use crate::progress::Progress;
use crate::syntax::TableName;
use bytes::Bytes;
use cluster_client::{Cluster, Coordinator, TableWrites};
use common::Result;
use common::ids::TableId;
use common::schema::{CopySource, Table};
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use query::client::{Argument, Description, Input, PgType, Pins};
use std::sync::Arc;

/// The rows of a running query.
pub type Batches = BoxStream<'static, Result<RecordBatch>>;
/// The rows that are sent with a query.
pub type Inputs = Vec<(Input, RecordBatch)>;

/// A query of a statement.
#[derive(Clone)]
pub struct Query {
    /// Its text.
    pub sql: String,
    /// The rows that it reads besides the stored ones.
    pub inputs: Inputs,
}

/// The buffered writes of a transaction, on their way to the tablets.
pub struct Writes<'a> {
    /// The rows, by table.
    pub tables: Vec<TableWrites>,
    /// The tables for which earlier calls have staged rows.
    pub staged: Vec<Arc<Table>>,
    /// `None` until the transaction has sent anything.
    pub coordinator: &'a mut Option<Coordinator>,
    /// Otherwise the rows are staged.
    pub commits: bool,
}

/// A gateway, with the identity and the settings of one session.
///
/// It does not use `async_trait`, which would be slow to compile here: see `docs/design/build.md`.
pub trait Host: Send + Sync {
    /// The cluster client. It checks no rights.
    fn cluster(&self) -> &Arc<Cluster>;

    /// Finds a table that the principal may write.
    fn writable<'a>(&'a self, name: &'a TableName) -> BoxFuture<'a, Result<Arc<Table>>>;

    /// Whether the principal may read all rows and columns of a table without a mask. A denial is not audited.
    fn is_unrestricted(&self, table: &Table) -> bool;

    /// Whether an insert may check for duplicates of `key`, although the principal does not see all rows.
    fn may_check_hidden_keys(&self, _table: &Table, _key: &[String]) -> bool {
        false
    }

    /// The warnings for a statement that deletes from a table.
    fn deletion_notices(&self, table: &Table) -> Vec<String>;

    /// The warnings for a statement that has written rows, by their earliest and their latest event time.
    fn write_notices(&self, table: &Table, times: [Micros; 2]) -> Vec<String>;

    /// Requires unmasked access to these columns of all rows, and audits the read. `None` stands for all columns.
    fn authorize_read<'a>(&'a self, table: &'a Arc<Table>, columns: Option<&'a [String]>) -> BoxFuture<'a, Result<()>>;

    /// Plans a query whose first parameters have these types.
    fn describe(&self, query: Query, declared: Vec<Option<PgType>>) -> BoxFuture<'_, Result<Description>>;

    /// Starts a query. Its schema reports the versions of the tables that are not in `pins`.
    fn run(&self, query: Query, arguments: Vec<Argument>, pins: Pins) -> BoxFuture<'_, Result<(SchemaRef, Batches)>>;

    /// The tables that a query reads, if its result goes into `columns`.
    fn trace(&self, sql: String, arguments: Vec<Argument>, columns: Vec<String>) -> BoxFuture<'_, Result<Vec<CopySource>>>;

    /// Adds reads to the lineage of a table, and returns warnings.
    fn record_lineage(&self, table: TableId, reads: Vec<CopySource>) -> BoxFuture<'_, Result<Vec<String>>>;

    /// Stages or commits rows. Returns a row whose condition has failed.
    fn write<'a>(&'a self, writes: Writes<'a>, progress: &'a mut Progress) -> BoxFuture<'a, Result<Option<(TableId, Bytes)>>>;
}
