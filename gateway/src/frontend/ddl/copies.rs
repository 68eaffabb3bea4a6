//! `CREATE TABLE AS`, and rewrites of a table: both load a table in a hidden environment, and then give it its name in one step.

use super::constraints;
use super::existing_rows::set_spec;
use super::options;
use super::scope::Scope;
use super::session::Session;
use super::worker::Step;
use crate::app::App;
use crate::frontend::lineage;
use crate::frontend::statements::Statement;
use crate::gate;
use access_policy::Right;
use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use common::limits::MAX_MUTATIONS_PER_REQUEST;
use common::row::{Mutation, ReadSpec, RowMutation};
use common::schema::{CopySource, ROW_MARKER, RowKeys, SqlType, Table, TableSpec, new_row_id};
use common::time::TimeRange;
use common::value::{ValueType, value_at};
use common::{Error, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{FieldRef, Schema};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use operations::deploy::ddl::Inherited;
use operations::deploy::readers;
use protocol::catalog::Author;
use protocol::environment;
use protocol::rpc::master::{Command, Reply};
use query::client::notices_of;
use sql_dialect::ddl::{Action, ColumnDefinition, ColumnType, QueryObject, new_spec, visible_columns};
use sql_dml::values::stored_array;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// How often a write is sent again after a refusal for load.
const MAX_WRITE_ATTEMPTS: usize = 100;

pub(super) async fn create_table_as(session: &mut Session<'_>, object: QueryObject) -> Result<()> {
    let mut scope = session.scope();
    let Some(name) = scope.free_name(&object.name, object.if_not_exists)? else {
        session.outcome.notices = scope.notices;
        return Ok(());
    };
    scope.caller.require_on(Right::Write, &name)?;
    gate::use_tables([name.as_str()])?;
    let columns = session.columns(&object.query).await?;
    session.outcome.notices.extend(notices_of(&columns).map(str::to_owned));
    let exact = result_spec(session, &name, &object, &columns).await?;
    let mut spare = exact.clone();
    for column in &mut spare.columns {
        column.ty = ColumnType::of(&exact, &column.name).map_or(column.ty, |ty| ty.with_spare_digits().stored);
    }
    let staged = match Box::pin(stage_result(session, &object, spare.clone())).await {
        // A very large number leaves no digits to spare.
        Err(e) if spare != exact && e.has_reason(Reason::DataException) => Box::pin(stage_result(session, &object, exact)).await?,
        staged => staged?,
    };
    let resolve = |scope: &mut Scope| {
        scope.changes.tables.rename = scope.free_name(&object.name, object.if_not_exists)?.map(|_| (staged.table.id, name.clone()));
        Ok(())
    };
    session.apply(resolve).await
}

async fn stage_result(session: &mut Session<'_>, object: &QueryObject, spec: TableSpec) -> Result<Staged> {
    let staged = Staged::create(session, spec).await?;
    if object.with_data {
        let columns: Vec<_> = staged.table.columns.iter().map(|column| column.name.clone()).collect();
        let reads = lineage::trace(session.app, &Statement { sql: &object.query, ..session.statement }, &columns).await?;
        let rows = load(session.app, &staged.table, session.query(&object.query).await?.boxed()).await?;
        if rows > 0 {
            session.outcome.notices.extend(lineage::record(session.app, gate::principal(), staged.table.id, reads).await?);
        }
        session.selected(rows);
    }
    Ok(staged)
}

/// A table for the result of the query, with the tags and the subject of the columns that it copies.
async fn result_spec(session: &Session<'_>, name: &str, object: &QueryObject, columns: &Schema) -> Result<TableSpec> {
    let mut actions = columns.fields().iter().map(add_column).collect::<Result<Vec<_>>>()?;
    actions.extend([session.default_options(), Action::SetOptions(object.options.clone())]);
    let mut spec = new_spec(name);
    options::alter_table(&mut spec, &actions)?;
    let step = Step::Inherit(Box::new(spec.clone()), object.query.clone(), session.scope().changes.search_path);
    let Inherited { tags, subject } = step.call(session.app).await?;
    for (column, mut tags) in tags.into_iter().filter(|(_, tags)| !tags.is_empty()) {
        let note = spec.notes.entry(column).or_default();
        tags.extend(note.tags.drain(..));
        note.tags = tags.into_iter().collect();
    }
    spec.subject = spec.subject.or(subject);
    Ok(spec)
}

fn add_column(field: &FieldRef) -> Result<Action> {
    let name = field.name().clone();
    let stored = derived::compile::stored_type(field, true)
        .map_err(|hint| Reason::FeatureNotSupported.error(format!("column \"{name}\" cannot be stored: {hint}")))?;
    let sql = SqlType::of_field(field).filter(|ty| ty.fits(stored));
    let column = ColumnDefinition { name, ty: ColumnType { stored, sql, max_length: None }, not_null: false, default: None };
    Ok(Action::AddColumn { column, if_not_exists: false })
}

/// The rows of a table with converted values.
pub(super) struct Conversion {
    pub query: String,
    /// The columns whose values may change.
    pub columns: BTreeSet<String>,
}

/// Rewrites a table under `spec`, with its own rows or converted ones. The table is read-only meanwhile.
pub(super) async fn rewrite_table(
    session: &mut Session<'_>,
    old: Arc<Table>,
    spec: TableSpec,
    conversion: Option<Conversion>,
) -> Result<()> {
    let cluster = &session.app.cluster;
    gate::writable_table(cluster, &old.name).await?.check_writable()?;
    if old.undeclared.is_some() || !spec.families.is_empty() || spec.change_stream.is_some() {
        return Err(Reason::FeatureNotSupported
            .error("this change needs a rewrite, which a table with a retention, families, undeclared attributes or a change stream cannot have: copy the rows into a new table"));
    }
    recompile_readers(&mut session.scope(), &old)?;
    // The master passes the constraints on, once the rows are there.
    let mut staged = Staged::create(session, TableSpec { table_constraints: Vec::new(), ..spec }).await?;
    staged.frozen = Some(old.clone());
    let outcome = Box::pin(rewrite(session, &old, &staged.table, conversion)).await;
    // The client's next statement must find the table writable.
    let cleaned = staged.clean_up().await;
    outcome.and(cleaned)
}

async fn rewrite(session: &mut Session<'_>, old: &Arc<Table>, new: &Arc<Table>, conversion: Option<Conversion>) -> Result<()> {
    let cluster = &session.app.cluster;
    let frozen = set_spec(cluster, old, TableSpec { read_only: true, ..old.spec.clone() }).await?;
    let version = cluster.snapshot(&frozen).await?;
    let rows = match &conversion {
        Some(Conversion { query, .. }) => {
            constraints::check_conversion(session, query, &old.spec, &new.spec).await?;
            session.query(query).await?.boxed()
        }
        None => cluster.scan(&frozen, visible_columns(&frozen.spec), ReadSpec::range(KeyRange::ALL), Some(version.clone())),
    };
    let (copied, mut distinct) = (load(session.app, new, rows).await?, 0);
    let mut keys = cluster.scan(new, RowKeys::columns(new), ReadSpec::range(KeyRange::ALL), None);
    while let Some(batch) = keys.try_next().await? {
        distinct += batch.num_rows() as u64;
    }
    if distinct < copied {
        let message = format!("could not create the primary key of \"{}\": {} rows repeat a key", old.name, copied - distinct);
        return Err(Reason::UniqueViolation.error(message));
    }
    // The new table takes over this lineage, in which a converted column no longer identifies the copied values.
    if let Some(Conversion { columns: overwritten, .. }) = conversion.filter(|_| !frozen.lineage.is_empty()) {
        let own = CopySource { table: Some(old.id), column_changes: old.former_columns.len(), overwritten, ..CopySource::default() };
        session.outcome.notices.extend(Box::pin(lineage::record(session.app, gate::principal(), old.id, vec![own])).await?);
    }
    let sequences = Box::pin(cluster.continued_sequences(old, new)).await?;
    let is_written = cluster.snapshot(&frozen).await? != version;
    let resolve = |scope: &mut Scope| {
        if is_written || scope.catalog.table(&old.name).is_none_or(|now| (now.id, now.schema_version) != (frozen.id, frozen.schema_version))
        {
            let message = format!("{} has changed while it was rewritten: run the statement again", old.name);
            return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
        }
        (scope.changes.tables.replace, scope.changes.tables.rename) = (Some(old.id), Some((new.id, old.name.clone())));
        scope.changes.records.extend(sequences.iter().cloned());
        recompile_readers(scope, old)
    };
    session.apply(resolve).await
}

/// A reader's plan depends on the key and the types of its input.
pub(super) fn recompile_readers(scope: &mut Scope, table: &Table) -> Result<()> {
    for (name, reader) in readers::of(&scope.catalog, &table.name) {
        if !reader.spec.is_from_sql() || scope.caller.require_on(Right::Deploy, &name).is_err() {
            let message = format!("cannot rewrite {}, because {} reads it", table.name, readers::describe(&name, &reader, &scope.caller));
            return Err(Error::refused(message).with_reason(Reason::DependentObjectsStillExist));
        }
        scope.document(&reader.name)?;
    }
    Ok(())
}

/// A table in a loading environment. It is dropped unless it gets its name. After a crash, the master drops it when it expires.
struct Staged {
    cluster: Arc<Cluster>,
    author: Author,
    table: Arc<Table>,
    /// A table that is read-only until then.
    frozen: Option<Arc<Table>>,
}

impl Staged {
    async fn create(session: &Session<'_>, spec: TableSpec) -> Result<Self> {
        let (cluster, environment) = (session.app.cluster.clone(), environment::loading(rand::random(), ""));
        let Reply::Table { table, .. } = cluster.submit(Command::CreateSeed { environment, spec }).await? else {
            return Err(Error::internal("unexpected reply from the master to a table creation"));
        };
        Ok(Self { cluster, author: session.author.clone(), table: table.into(), frozen: None })
    }

    fn clean_up(&self) -> impl Future<Output = Result<()>> + use<> {
        let (cluster, name, frozen) = (self.cluster.clone(), self.table.name.clone(), self.frozen.as_ref().map(|table| table.id));
        async move {
            let catalog = cluster.catalog();
            if let Some(table) = frozen.and_then(|id| catalog.table_by_id(id)).filter(|table| table.spec.read_only) {
                set_spec(&cluster, table, TableSpec { read_only: false, ..table.spec.clone() }).await?;
            }
            if catalog.table(&name).is_some() {
                cluster.submit(Command::DropTable { name }).await?;
            }
            Ok(())
        }
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let clean_up = self.clean_up();
        tokio::spawn(cluster_client::with_author(self.author.clone(), async {
            if let Err(e) = clean_up.await {
                tracing::warn!(error = %e, "cannot clean up after a DDL statement");
            }
        }));
    }
}

/// Writes all rows to the object store, so that a copy is as durable as the table that it replaces. Returns their number.
async fn load(app: &App, table: &Arc<Table>, mut batches: BoxStream<'static, Result<RecordBatch>>) -> Result<u64> {
    let (step, mut count) = ((MAX_MUTATIONS_PER_REQUEST / (table.columns.len() + 1)).max(1), 0);
    // Errors name the table as the user knows it.
    let named = Arc::new(Table { name: environment::split(&table.name).1, ..Table::clone(table) });
    while let Some(batch) = batches.try_next().await? {
        for first in (0..batch.num_rows()).step_by(step) {
            let (part, named) = (batch.slice(first, step.min(batch.num_rows() - first)), named.clone());
            let rows = crate::admission::offload(part.get_array_memory_size(), move || mutations(&named, &part)).await?;
            count += rows.len() as u64;
            write(app, table, rows).await?;
        }
    }
    Box::pin(app.cluster.persist(table.id)).await?;
    Ok(count)
}

/// The keys are fixed, so rows can be sent again.
async fn write(app: &App, table: &Table, rows: Vec<RowMutation>) -> Result<()> {
    let (bytes, mut attempts) = (rows.iter().map(RowMutation::weight).sum(), 0);
    loop {
        let written: Result<()> = async {
            let _permit = app.admission.acquire(bytes, Instant::now()).await?;
            app.cluster.write(table, rows.clone()).await?.into_iter().try_for_each(|outcome| outcome.map(drop))
        }
        .await;
        attempts += 1;
        match written {
            Err(Error { retry_after: Some(pause), .. }) if attempts < MAX_WRITE_ATTEMPTS => tokio::time::sleep(pause).await,
            written => return written,
        }
    }
}

fn mutations(table: &Table, batch: &RecordBatch) -> Result<Vec<RowMutation>> {
    let array = |name: &str, ty: ValueType| {
        let found =
            batch.column_by_name(name).ok_or_else(|| Error::refused("the columns of the query have changed: run the statement again"))?;
        stored_array(found, ty).map_err(|e| e.context(format!("column \"{name}\"")))
    };
    let parts = table
        .key
        .iter()
        .filter(|part| !part.hidden)
        .map(|part| Ok((part, array(&part.name, part.codec.ty)?)))
        .collect::<Result<Vec<_>>>()?;
    let columns = table.columns.iter().map(|column| Ok((column, array(&column.name, column.ty)?))).collect::<Result<Vec<_>>>()?;
    let (keys, mut rows) = (table.key_schema(), Vec::with_capacity(batch.num_rows()));
    for row in 0..batch.num_rows() {
        let mut key = Vec::from_iter(table.spec.has_row_id().then(|| Some(new_row_id())));
        for (part, array) in &parts {
            let value = value_at(part.codec.ty, array.as_ref(), row)?;
            table.check_value(&part.name, value.as_ref())?;
            key.push(value);
        }
        let (key, mut mutations) = (keys.encode(&key)?, Vec::with_capacity(columns.len()));
        let timestamp = keys.event_time(&key);
        for (column, array) in &columns {
            let (family, qualifier) = (column.family, column.stored());
            match value_at(column.ty, array.as_ref(), row)? {
                Some(value) => mutations.push(Mutation::Set { family, qualifier, timestamp, value: value.to_cell() }),
                None if table.spec.constraints.get(&column.name).is_some_and(|rule| rule.has_default()) => {
                    mutations.push(Mutation::DeleteColumn { family, qualifier, timestamps: TimeRange::ALL });
                }
                None => {}
            }
        }
        if !mutations.iter().any(|mutation| matches!(mutation, Mutation::Set { .. })) {
            mutations.push(Mutation::Set {
                family: table.marker_family(),
                qualifier: Bytes::from_static(ROW_MARKER),
                timestamp,
                value: Bytes::new(),
            });
        }
        rows.push(RowMutation { key, mutations });
    }
    Ok(rows)
}
