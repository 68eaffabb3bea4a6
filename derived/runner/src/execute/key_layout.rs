//! Inferred keys: finds the columns that identify a row of a table that declares no key, and the layout of its stored rows.
//!
//! A table gets its layout in its first run, and its window record stores it. The layout never changes afterwards, because new row keys
//! would reach change feeds and exports as changes of all rows. It only groups rows, so it stays right when its columns stop being unique.

use crate::queries::window_plan::{self, name_of};
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::encode::{TypedColumn, hash_of_row, type_of};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::Cluster;
use cluster_client::rows::key_hash;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::value::{ValueType, is_uuid};
use common::version::RangeSet;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use derived::artifact::{Artifact, Strategy};
use derived::compile::TIE_PART;
use sql_dialect::parse::at_run_time;
use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The work with its [`RunSpec::key_layout`]: that of the stored rows, or the inferred key in the table's first run.
///
/// # Errors
/// The errors of cluster reads, and `InvalidArgument` if the SQL does not resolve.
pub async fn laid_out<'a>(base: &TargetSnapshot<'_>, session: &SessionState, work: &'a RunSpec) -> Result<Cow<'a, RunSpec>> {
    let key_layout = match base.version {
        Seq::ZERO if may_infer(&work.artifact) => {
            infer(base, &window_plan::plan(session, &at_run_time(&work.artifact.sql, work.run_time.unwrap_or_default())).await?, work)
                .await?
                .unwrap_or_default()
        }
        _ if work.artifact.window.is_none() => stored_layout(base).await?,
        _ => Vec::new(),
    };
    Ok(if key_layout.is_empty() { Cow::Borrowed(work) } else { Cow::Owned(RunSpec { key_layout, ..work.clone() }) })
}

/// The columns by which the stored rows of a table are laid out; empty if there are none.
///
/// # Errors
/// The errors of cluster reads.
pub async fn stored_layout(table: &TargetSnapshot<'_>) -> Result<Vec<String>> {
    if !is_keyless(table.table) {
        return Ok(Vec::new());
    }
    if let Some(columns) = key_hash::inferred_key(&table.cluster.catalog(), table.table) {
        return Ok(columns.into_iter().map(|column| column.name.clone()).collect());
    }
    let records = table.records(&RangeSet::all()).await?;
    Ok(records.into_iter().max_by_key(|record| record.run).map(|record| record.key_layout).unwrap_or_default())
}

/// The inferred key of a table's published rows; empty if it has none.
///
/// # Errors
/// The errors of cluster reads.
pub async fn inferred_key(cluster: &Arc<Cluster>, table: &Arc<Table>) -> Result<Vec<String>> {
    let Some(version) = cluster.catalog().published(table.id).map(|state| state.version) else { return Ok(Vec::new()) };
    stored_layout(&TargetSnapshot { cluster, table, version }).await
}

/// The layout of an input at its pin, by which a reader finds its rows without an index.
pub(crate) struct InputLayout {
    table: Arc<Table>,
    columns: Vec<String>,
}

impl InputLayout {
    /// `None` if the input has none.
    pub async fn of(cluster: &Arc<Cluster>, input: &PinnedInput) -> Result<Option<Self>> {
        let columns =
            stored_layout(&TargetSnapshot { cluster, table: &input.table, version: input.version.lowest(&KeyRange::ALL) }).await?;
        Ok((!columns.is_empty()).then(|| Self { table: input.table.clone(), columns }))
    }

    /// Whether keys of these columns tell where their rows are.
    pub fn serves(&self, columns: &[String]) -> bool {
        self.columns.iter().all(|column| columns.contains(column))
    }

    /// The sorted key ranges of some keys, which have one array for each of the `columns` that it [serves](Self::serves).
    pub fn ranges(&self, columns: &[String], keys: &[ArrayRef]) -> Result<Vec<KeyRange>> {
        let own = self.columns.iter().filter_map(|name| Some((name, &keys[columns.iter().position(|column| column == name)?])));
        let typed = own.map(|(name, keys)| TypedColumn::cast(keys, type_of(&self.table, name)?, 1)).collect::<Result<Vec<_>>>()?;
        let hashes: BTreeSet<_> = (0..keys.first().map_or(0, |keys| keys.len())).map(|row| hash_of_row(&typed, row)).collect();
        hashes.into_iter().map(|hash| hash.range(&self.table)).collect()
    }
}

/// Whether a definition is plain SQL that is replaced as a whole.
pub(crate) fn may_infer(artifact: &Artifact) -> bool {
    let has_no_key = matches!(artifact.spec.key.as_slice(), [part] if part.name == TIE_PART && part.hidden);
    has_no_key && artifact.strategy == Strategy::Replace && artifact.window.is_none()
}

/// The columns that identify a row of `plan`, which is the definition's SQL. `None` if none are known, or if it has a single row.
pub(crate) async fn infer(base: &TargetSnapshot<'_>, plan: &LogicalPlan, work: &RunSpec) -> Result<Option<Vec<String>>> {
    let columns = &work.artifact.columns;
    // The order of the stored rows would reveal a column that is masked.
    let usable = |at: usize| columns.get(at).is_some_and(|column| column.tags.is_empty() && is_exact(plan.schema().field(at), column.ty));
    let find = |keys: &HashMap<&str, Vec<String>>| {
        delta::keys::unique_key(plan, &|scan: &TableScan| keys.get(name_of(&scan.table_name).as_str()).cloned(), &usable)
    };
    let mut keys: HashMap<_, _> = work.inputs.iter().filter_map(|i| Some((i.table.name.as_str(), declared_key(&i.table)?))).collect();
    let mut found = find(&keys);
    if found.is_none() {
        for input in &work.inputs {
            keys.extend(InputLayout::of(base.cluster, input).await?.map(|layout| (input.table.name.as_str(), layout.columns)));
        }
        found = find(&keys);
    }
    Ok(found.filter(|key| !key.is_empty()).map(|key| key.into_iter().map(|at| columns[at].name.clone()).collect()))
}

/// Whether different results of the SQL are different stored values, and equal results the same one.
pub(crate) fn is_lossless(from: &DataType, to: ValueType) -> bool {
    match to {
        ValueType::String => matches!(from, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View),
        ValueType::Int64 => from.is_integer(),
        ValueType::Bool => *from == DataType::Boolean,
        ValueType::Date => *from == DataType::Date32,
        ValueType::Timestamp => matches!(from, DataType::Timestamp(TimeUnit::Microsecond, _)),
        ValueType::Uuid => *from == DataType::FixedSizeBinary(16),
        ValueType::Bytes => matches!(from, DataType::Binary | DataType::LargeBinary | DataType::BinaryView),
        ValueType::Decimal { scale, .. } => matches!(from, DataType::Decimal128(_, own) if i16::from(*own) == i16::from(scale)),
        _ => false,
    }
}

/// As [`is_lossless`], for a result column. SQL holds UUIDs as text of one form.
pub(crate) fn is_exact(from: &Field, to: ValueType) -> bool {
    is_lossless(from.data_type(), to) || (to == ValueType::Uuid && is_uuid(from))
}

fn is_keyless(table: &Table) -> bool {
    table.kind == TableKind::Derived && matches!(table.key.as_slice(), [part] if part.name == TIE_PART && part.hidden)
}

/// The columns of a table's row key, unless it has a tie-break.
fn declared_key(table: &Table) -> Option<Vec<String>> {
    if table.key.is_empty() {
        return Some(vec![Table::ROW_KEY.to_owned()]);
    }
    table.key_schema().unsalted().iter().map(|part| (!part.hidden).then(|| part.name.clone())).collect()
}
