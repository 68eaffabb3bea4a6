//! Tests before a publish: evaluates a definition's tests on the rows that a run writes, as readers would see them.
//!
//! [`row_checks`] has already decided some tests on the output of the query, and `unique_check` decides `unique`.

use super::evaluation::{Evaluation, TestQuery, referenced_table};
use super::self_references::{Relevance, SelfReferences};
use crate::queries::semi_join::is_one_of;
use crate::queries::window_plan;
use crate::table::encode::{Output, OutputCell, OutputRow, type_of};
use crate::table::row_checks;
use crate::table::snapshot::{MAX_KEYS, TargetSnapshot};
use crate::table::stored_row::{StoredRow, value_in};
use crate::table::window_records::contains_time;
use bytes::Bytes;
use common::row::Row;
use common::schema::Table;
use common::time::Micros;
use common::value::to_array;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList, MemorySchemaProvider, SchemaProvider,
    TableProvider,
};
use datafusion::common::ScalarValue;
use datafusion::datasource::{MemTable, ViewTable};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use derived::artifact::data_tests::{AuditRecord, Verdict};
use derived::artifact::{Artifact, Strategy};
use derived::definition::row_test::RowTest;
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use query::from_datafusion;
use sql_dialect::lexer::quoted_name;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// The dataset of the relations that the test queries read.
const DATASET: &str = "tested";
const BATCH_ROWS: usize = 8192;
/// Up to this many values are looked up in a referenced table. For more, it is scanned.
const MAX_LOOKUPS: usize = 1_000;

/// Where `references` tests find other tables.
#[derive(Clone, Copy)]
pub enum Targets<'a> {
    /// In the cluster.
    Deployed(&'a Catalog),
    /// These tables are in the session. Tests that reference any other are skipped.
    Fixtures(&'a [String]),
}

/// The stored rows of a table that references itself.
#[derive(Default)]
pub struct OwnRows {
    /// Those that the run leaves as they are, as far as they decide a test.
    kept: Vec<RecordBatch>,
    /// Those that it overwrites or deletes.
    replaced: Vec<RecordBatch>,
}

/// The tests that one run evaluates on its written rows.
pub struct WrittenRowTests<'a> {
    artifact: &'a Artifact,
    table: &'a Table,
    tests: Vec<&'a RowTest>,
    /// The columns that the tests read.
    schema: SchemaRef,
}

/// Whether the last audit has found stored rows that fail one of the definition's tests. A run then also tests the rows that it keeps.
#[must_use]
pub fn has_failing_rows(catalog: &Catalog, artifact: &Artifact, table: &Table) -> bool {
    let record = AuditRecord::of(catalog, table.id);
    record.is_some_and(|record| artifact.tests.iter().any(|test| matches!(record.verdict(test), Some(Verdict::Fails(_)))))
}

/// Adds a stored row to `kept`, if a run of these windows answers for it. A merge with windows answers only for the rows that it folds.
///
/// # Errors
/// `Corrupt` if the row does not decode.
pub fn keep(artifact: &Artifact, table: &Table, windows: &RangeSet, row: Row, kept: &mut Output) -> Result<()> {
    let row = StoredRow::of(table, row);
    let cells = OutputCell::pack(&row.shown);
    let is_covered = match (&artifact.strategy, &artifact.window) {
        (Strategy::Scd2(spec), _) => value_in(table, spec.valid_to(), &row.key, &cells)?.is_none(),
        (_, None) => true,
        (Strategy::Merge(_), Some(_)) => false,
        (_, Some(window)) => contains_time(windows, row.time(table, window)?),
    };
    if is_covered {
        kept.push(OutputRow { key: &row.key, cells: &cells, time: Micros::default() });
    }
    Ok(())
}

/// Adds a stored row to `rows`, as readers see it.
pub fn push_shown(table: &Table, row: Row, rows: &mut Output) {
    let row = StoredRow::of(table, row);
    rows.push(OutputRow { key: &row.key, cells: &OutputCell::pack(&row.shown), time: Micros::default() });
}

impl<'a> WrittenRowTests<'a> {
    /// `None` if no test is left. With `has_kept_rows`, some of the rows are not from the query, so that every test is left.
    #[must_use]
    pub fn of(artifact: &'a Artifact, table: &'a Table, has_kept_rows: bool) -> Option<Self> {
        let is_left = |test: &&RowTest| has_kept_rows || !row_checks::is_of_given(artifact, test);
        let tests = artifact.tests.iter().filter(|test| artifact.publishes(test) && !matches!(test, RowTest::Unique { .. }));
        let tests: Vec<_> = tests.filter(is_left).collect();
        if tests.is_empty() {
            return None;
        }
        let mut read: HashSet<&str> = tests.iter().flat_map(|test| test.columns()).map(String::as_str).collect();
        read.extend(table.key.iter().filter(|part| !part.hidden).map(|part| part.name.as_str()).chain(table.time_column.as_deref()));
        read.extend(tests.iter().filter(|test| artifact.is_self_reference(test)).filter_map(|test| test.target()).map(|(_, to)| to));
        read.extend(valid_to(artifact));
        let whole = table.arrow_schema();
        let fields = whole.fields().iter().filter(|field| read.contains(field.name().as_str()));
        let schema = Arc::new(Schema::new(fields.cloned().collect::<Vec<_>>()));
        Some(Self { artifact, table, tests, schema })
    }

    /// The tests that need no other row of the table. `None` if none is left.
    #[must_use]
    pub fn without_self_references(mut self) -> Option<Self> {
        let artifact = self.artifact;
        self.tests.retain(|test| !artifact.is_self_reference(test));
        Some(self).filter(|left| !left.tests.is_empty())
    }

    /// Reads what the tests of `written` need of the table at `base`. `touched` has the keys that the run writes or deletes.
    ///
    /// # Errors
    /// The errors of cluster reads.
    pub async fn own_rows(&self, base: &TargetSnapshot<'_>, written: &[OutputRow<'_>], touched: &HashSet<&[u8]>) -> Result<OwnRows> {
        if touched.is_empty() || !self.tests.iter().any(|test| self.artifact.is_self_reference(test)) {
            return Ok(OwnRows::default());
        }
        let keys: BTreeSet<Bytes> = touched.iter().take(MAX_KEYS + 1).map(|key| Bytes::copy_from_slice(key)).collect();
        let (mut batches, mut replaced) = (if keys.len() <= MAX_KEYS { base.rows_of(&keys) } else { base.rows(None) }, Output::default());
        while let Some(rows) = batches.try_next().await? {
            for row in rows.into_iter().filter(|row| touched.contains(&row.key[..])) {
                push_shown(self.table, row, &mut replaced);
            }
        }
        let (replaced, references): (Vec<_>, _) = (replaced.rows().collect(), SelfReferences::of(self.artifact, self.table));
        let relevance = references.as_ref().map(|tests| Relevance::new(tests, written, &replaced)).transpose()?;
        Ok(OwnRows { kept: self.kept_rows(base, touched, relevance).await?, replaced: self.batches(&replaced)? })
    }

    /// The unchanged rows that are relevant, or else all of them.
    async fn kept_rows(
        &self,
        base: &TargetSnapshot<'_>,
        touched: &HashSet<&[u8]>,
        mut relevance: Option<Relevance<'_>>,
    ) -> Result<Vec<RecordBatch>> {
        let (mut batches, mut kept) = (base.rows(None), Vec::new());
        while !relevance.as_ref().is_some_and(Relevance::is_settled)
            && let Some(rows) = batches.try_next().await?
        {
            let (mut unchanged, mut taken) = (Output::default(), Vec::new());
            for row in rows.into_iter().filter(|row| !touched.contains(&row.key[..])) {
                push_shown(self.table, row, &mut unchanged);
            }
            for row in unchanged.rows() {
                if relevance.as_mut().map_or(Ok(true), |relevance| relevance.takes(&row))? {
                    taken.push(row);
                }
            }
            kept.extend(self.batches(&taken)?);
        }
        Ok(kept)
    }

    /// Evaluates the tests on `rows`. Referenced tables are read through `session`.
    ///
    /// # Errors
    /// `InvalidArgument` with the first test that fails and the keys of some of its rows, and the errors of cluster reads.
    pub async fn check(&self, session: &SessionState, targets: Targets<'_>, rows: &[OutputRow<'_>], own: OwnRows) -> Result<()> {
        if rows.is_empty() && own.replaced.is_empty() {
            return Ok(());
        }
        let (written, mut queries, mut relations) = (self.batches(rows)?, Vec::new(), Vec::new());
        for (at, test) in self.tests.iter().copied().enumerate() {
            // Past versions cannot be corrected, so they stop a run only by the time at which it closes them.
            let is_of_current = valid_to(self.artifact).is_some_and(|end| test.columns().iter().all(|column| column != end));
            let mut query = TestQuery { test, rows: format!("{DATASET}.written"), is_of_current, referenced: format!("{DATASET}.r{at}") };
            match (test.target(), test.columns()) {
                (Some((_, to)), [column]) if self.artifact.is_self_reference(test) => (query.rows, query.referenced) = within(column, to),
                (Some((name, to)), [column]) => {
                    let Some(name) = self.target(targets, name)? else { continue };
                    relations.push((format!("r{at}"), looked_up(session, (&name, to), column, &written).await?));
                }
                _ => {}
            }
            queries.push(query);
        }
        for (name, batches) in [("written", written), ("kept", own.kept), ("replaced", own.replaced)] {
            let rows = MemTable::try_new(self.schema.clone(), vec![batches]).map_err(|e| from_datafusion(&e))?;
            relations.push((name.to_owned(), Arc::new(rows)));
        }
        let session = with_only(session, relations).map_err(|e| from_datafusion(&e))?;
        let found = Evaluation { session: &session, artifact: self.artifact, table: self.table }.failures(&queries).await?;
        match queries.iter().zip(found).find(|(_, failing)| failing.rows > 0) {
            Some((query, failing)) => Err(query.test.violation(&self.artifact.name, &format!(" for {failing}"))),
            None => Ok(()),
        }
    }

    fn target(&self, targets: Targets<'_>, name: &str) -> Result<Option<String>> {
        match targets {
            Targets::Deployed(catalog) => referenced_table(catalog, self.artifact, name),
            Targets::Fixtures(names) => Ok(names.iter().find(|given| *given == name).cloned()),
        }
    }

    fn batches(&self, rows: &[OutputRow<'_>]) -> Result<Vec<RecordBatch>> {
        let batch = |rows: &[OutputRow<'_>]| {
            let column = |name: &str| {
                let values = rows.iter().map(|row| value_in(self.table, name, row.key, row.cells)).collect::<Result<Vec<_>>>()?;
                to_array(type_of(self.table, name)?, &values)
            };
            let columns = self.schema.fields().iter().map(|field| column(field.name())).collect::<Result<Vec<_>>>()?;
            RecordBatch::try_new(self.schema.clone(), columns).map_err(|e| Error::internal(format!("cannot decode the rows to test: {e}")))
        };
        rows.chunks(BATCH_ROWS).map(batch).collect()
    }
}

fn valid_to(artifact: &Artifact) -> Option<&str> {
    if let Strategy::Scd2(spec) = &artifact.strategy { Some(spec.valid_to()) } else { None }
}

/// The tested and the referenced rows of a reference within the table. A kept row is tested if the run replaces the row that it references.
fn within(column: &str, to: &str) -> (String, String) {
    let (column, to) = (quoted_name(column), quoted_name(to));
    let affected = format!("select * from {DATASET}.kept where {column} in (select {to} from {DATASET}.replaced)");
    (
        format!("(select * from {DATASET}.written union all {affected})"),
        format!("(select {to} from {DATASET}.written union all select {to} from {DATASET}.kept)"),
    )
}

/// The column `to` of a referenced table, with at least the values that `column` has in `written`.
async fn looked_up(
    session: &SessionState,
    (table, to): (&str, &str),
    column: &str,
    written: &[RecordBatch],
) -> Result<Arc<dyn TableProvider>> {
    let mut plan = window_plan::plan(session, &format!("select {} from {table}", quoted_name(to))).await?;
    let (ty, mut values) = (plan.schema().field(0).data_type().clone(), HashSet::new());
    let arrays: Vec<_> = written.iter().filter_map(|batch| batch.column_by_name(column)).collect();
    if !ty.is_floating() && !ty.is_nested() && arrays.iter().all(|array| *array.data_type() == ty) {
        for (array, row) in arrays.iter().flat_map(|array| (0..array.len()).map(move |row| (*array, row))) {
            values.insert(ScalarValue::try_from_array(array, row).map_err(|e| from_datafusion(&e))?);
            if values.len() > MAX_LOOKUPS {
                break;
            }
        }
        if values.len() <= MAX_LOOKUPS {
            let wanted = is_one_of(Expr::Column(plan.schema().columns().swap_remove(0)), values.into_iter().collect(), false);
            plan = LogicalPlanBuilder::from(plan).filter(wanted).and_then(LogicalPlanBuilder::build).map_err(|e| from_datafusion(&e))?;
        }
    }
    Ok(Arc::new(ViewTable::new(plan, None)))
}

/// A copy of `session` whose only tables are these, in [`DATASET`].
fn with_only(session: &SessionState, relations: Vec<(String, Arc<dyn TableProvider>)>) -> datafusion::error::Result<SessionState> {
    let (dataset, catalog, catalogs) = (MemorySchemaProvider::new(), MemoryCatalogProvider::new(), MemoryCatalogProviderList::new());
    for (name, relation) in relations {
        dataset.register_table(name, relation)?;
    }
    catalog.register_schema(DATASET, Arc::new(dataset))?;
    catalogs.register_catalog(session.config_options().catalog.default_catalog.clone(), Arc::new(catalog));
    let mut session = session.clone();
    session.register_catalog_list(Arc::new(catalogs));
    Ok(session)
}
