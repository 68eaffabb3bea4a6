//! `INSERT` with its `ON CONFLICT` clause, and the rows of `COPY FROM`.

use super::arbiters::{Arbiters, repeated_key};
use super::branch::{Branch, chunks};
use super::deviations::{REPEATED_KEY, UNCHECKED_KEYS};
use super::operands::Evaluated;
use super::relation::Relation;
use super::returning::Returning;
use super::state::Executor;
use crate::host::Batches;
use crate::limits::{CHUNK_ROWS, READ_AHEAD_BYTES};
use crate::rows::{Target, Values, applied, is_relational, keys_of};
use crate::syntax::{ConflictTarget, Cursor, Insert, Modify, Operand, Scope, Source, TableName};
use crate::transaction::{Base, Change, RowState, duplicate_key};
use crate::values::{Datum, array_bytes, keep_real_digits, rows_of};
use bytes::Bytes;
use common::row::{Row, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::{Reason, Result};
use datafusion::arrow::datatypes::{DataType, Fields};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use std::collections::{BTreeSet, HashMap};

/// Rows before their casts. `None` stands for a default.
type InputRows = Vec<Vec<Option<Datum>>>;
type Input = BoxStream<'static, Result<InputRows>>;

/// Set if one of the new rows has already expired.
fn expiry_warning(table: &Table, rows: &[RowMutation], now: Micros) -> Option<String> {
    let (keys, oldest) = (table.key_schema(), now.before(table.max_age()?));
    let has_expired = rows.iter().any(|row| keys.event_time(&row.key).is_some_and(|time| time < oldest));
    has_expired.then(|| format!("the retention of {} hides the values of a new row: check its time, or extend the retention", table.name))
}

/// The treatment of a key that has a row.
enum Existing<'a> {
    /// Keys are generated, so there is none.
    Impossible,
    /// A blind write replaces the listed columns.
    Overwrite,
    Fail,
    Skip,
    Update(Branch<'a>),
}

impl<'a> Existing<'a> {
    fn by_default(table: &Table) -> Self {
        match table {
            _ if table.spec.has_row_id() => Self::Impossible,
            _ if is_relational(table) && !table.spec.append_only => Self::Fail,
            _ => Self::Overwrite,
        }
    }

    fn of(relation: Relation<'a>, insert: &'a Insert, target: &Target, arbiters: Option<&Arbiters<'_>>) -> Result<Self> {
        let Some(clause) = &insert.on_conflict else { return Ok(Self::by_default(relation.table)) };
        match arbiters {
            Some(Arbiters { updates: false, .. }) => return Ok(Self::by_default(relation.table)),
            Some(_) => {}
            None => check_conflict_target(relation, &clause.target)?,
        }
        let needs_rows = relation.dml.returns_rows() || !relation.table.spec.table_constraints.is_empty();
        Ok(match &clause.update {
            _ if relation.table.spec.has_row_id() && arbiters.is_none() => Self::Impossible,
            None => Self::Skip,
            Some(update) if is_overwrite(update, target) && !needs_rows => Self::Overwrite,
            Some(update) => Self::Update(Branch::new(relation, update, Scope::Matched)?),
        })
    }
}

fn check_conflict_target(relation: Relation<'_>, target: &ConflictTarget) -> Result<()> {
    let (table, key) = (relation.table, Target::key_of(relation.table));
    match target {
        ConflictTarget::Columns(names) if BTreeSet::from_iter(names) != BTreeSet::from_iter(&key) => {
            Target::new(table.clone(), Some(names))?;
            let has = if key.is_empty() { "no primary key".to_owned() } else { format!("the key ({})", key.join(", ")) };
            let message = format!("there is no unique constraint matching the ON CONFLICT specification: '{}' has {has}", table.name);
            Err(Reason::InvalidColumnReference.error(message))
        }
        ConflictTarget::Constraint(name) if key.is_empty() || *name != format!("{}_pkey", relation.names().1) => {
            Err(Reason::UndefinedObject.error(format!("constraint \"{name}\" of '{}' does not exist: list the key columns", table.name)))
        }
        _ => Ok(()),
    }
}

/// Whether `DO UPDATE` sets exactly the inserted columns to their `excluded` values.
fn is_overwrite(update: &Modify, target: &Target) -> bool {
    let (names, key) = (update.clauses[0].columns.as_deref().unwrap_or_default(), Target::key_of(target.table()));
    let is_excluded = |(name, value): (&String, &Operand)| {
        let cursor = &mut Cursor::new(value.expression().unwrap_or_default());
        cursor.path().is_ok_and(|path| path == ["excluded", name.as_str()]) && cursor.is_at_end()
    };
    let has_all = target.width() == target.names().len() && BTreeSet::from_iter(target.names()) == key.iter().chain(names).collect();
    update.condition.is_none() && has_all && names.iter().zip(&update.clauses[0].values).all(is_excluded)
}

/// Reads the start of a result. A small one thus frees its query worker and its quota for the statement's other calls.
async fn read_ahead(mut batches: Batches) -> Result<Batches> {
    let (mut first, mut bytes) = (Vec::new(), 0);
    while bytes < READ_AHEAD_BYTES {
        let Some(batch) = batches.try_next().await? else { return Ok(stream::iter(first).boxed()) };
        bytes += batch.num_rows() + batch.columns().iter().map(array_bytes).sum::<usize>();
        first.push(Ok(batch));
    }
    Ok(stream::iter(first).chain(batches).boxed())
}

fn in_chunks(rows: InputRows) -> Input {
    stream::iter(rows).chunks(CHUNK_ROWS).map(Ok).boxed()
}

fn without_defaults(rows: Vec<Vec<Datum>>) -> InputRows {
    rows.into_iter().map(|row| row.into_iter().map(Some).collect()).collect()
}

fn with_real_digits(input: Input, fields: &Fields, target: &Target) -> Input {
    let reals = fields.iter().enumerate().filter(|(_, field)| *field.data_type() == DataType::Float32);
    let reals: Vec<_> = reals.map(|(at, field)| (at, field.clone(), target.wire_type(at))).collect();
    let convert = move |mut rows: InputRows| {
        for (at, field, ty) in &reals {
            rows.iter_mut().filter_map(|row| row[*at].as_mut()).for_each(|datum| keep_real_digits(datum, field, *ty));
        }
        rows
    };
    input.map_ok(convert).boxed()
}

impl Executor<'_> {
    /// The target of `COPY FROM`.
    pub async fn copy_target(&mut self, table: &TableName, columns: Option<&[String]>) -> Result<Target> {
        let table = self.host.writable(table).await?;
        let target = Target::of_insert(table.clone(), columns, None)?;
        self.authorize_insert(&target, &Existing::by_default(&table), None).await?;
        if let Some(listed) = columns {
            self.record_copy_from(&table, listed).await?;
        }
        Ok(target)
    }

    /// Inserts rows of `COPY FROM`, of which the first is in line `line`.
    pub async fn copy_rows(&mut self, target: &Target, rows: Vec<Vec<Datum>>, line: u64) -> Result<()> {
        let existing = Existing::by_default(target.table());
        self.note_upsert(target.table());
        let rows = self.encode(target, &existing, without_defaults(rows), Some(line)).await?;
        self.insert_rows(target, &existing, rows, &mut None).await?;
        self.note_event_times(target.table());
        self.check_constraints(false).await?;
        self.make_room().await
    }

    /// `given` replaces the result of the statement's query by a width and rows.
    pub(super) async fn insert<'a>(
        &mut self,
        relation: Relation<'a>,
        insert: &'a Insert,
        given: Option<(usize, Vec<Vec<Datum>>)>,
        returning: &mut Option<Returning<'a>>,
    ) -> Result<()> {
        let (width, fields, evaluated, input) = match given {
            Some((width, rows)) => (width, Fields::empty(), Vec::new(), in_chunks(without_defaults(rows))),
            None => self.source(&relation.dml.with, &insert.source).await?,
        };
        let target = Target::of_insert(relation.table.clone(), insert.columns.as_deref(), Some(width))?;
        let mut input = with_real_digits(input, &fields, &target);
        target.check_identities(|at| {
            !insert.overrides && !matches!(&insert.source, Source::Values(rows) if rows.iter().all(|row| row[at].is_default()))
        })?;
        let arbiters = Arbiters::of(relation.table, insert)?;
        let mut existing = Existing::of(relation, insert, &target, arbiters.as_ref())?;
        self.prepare_insert(&target, &mut existing, returning.as_ref()).await?;
        self.note_source(relation, insert, &target, &fields, &evaluated);
        if insert.on_conflict.is_some()
            && self.context.block.is_none()
            && relation.table.spec.sql_constraints().any(|rule| rule.is_unique())
        {
            self.transaction.lock_unique(self.host, relation.table).await?;
        }
        // A retry would not search for the conflicting row again.
        self.locked_table.take_if(|_| arbiters.is_some());
        // The rows that may have to be evaluated again.
        let mut proposed = Vec::new();
        while let Some(rows) = input.try_next().await? {
            let mut rows = self.encode(&target, &existing, rows, None).await?;
            if let Some(arbiters) = &arbiters {
                rows = Box::pin(self.arbitrate(relation.table, arbiters, rows)).await?;
            }
            let kept = if self.locked_table.is_some() { rows.clone() } else { Vec::new() };
            let is_new: Vec<_> = kept.iter().map(|row| !self.has_written(relation.table, &row.key)).collect();
            let (position, distinct) = (self.transaction.pending.position(), self.transaction.pending.rows());
            self.insert_rows(&target, &existing, rows, returning).await?;
            if insert.on_conflict.as_ref().is_some_and(|clause| clause.update.is_some()) {
                self.note_repeated_keys(position, distinct);
            }
            proposed.extend(
                kept.into_iter()
                    .zip(is_new)
                    .filter(|(row, is_new)| *is_new && self.has_written(relation.table, &row.key))
                    .map(|(row, _)| row),
            );
            self.make_room().await?;
            if self.transaction.pending.position() == 0 {
                proposed.retain(|row| self.conflicts.contains(&row.key));
            }
        }
        drop(input);
        self.evaluate_returning(returning).await?;
        while let Some(keys) = self.next_attempt(relation.table).await? {
            proposed.retain(|row| keys.contains(&row.key));
            returning.iter_mut().for_each(|returning| returning.forget(&keys));
            self.insert_rows(&target, &existing, proposed.clone(), returning).await?;
            self.evaluate_returning(returning).await?;
        }
        Ok(())
    }

    /// Adds the notices that depend on no row.
    fn note_source(&mut self, relation: Relation<'_>, insert: &Insert, target: &Target, fields: &Fields, evaluated: &Evaluated) {
        if insert.on_conflict.is_none() {
            self.note_upsert(relation.table);
        }
        match &insert.source {
            Source::Query(sql) => self.note_selected(target, sql.strip_prefix(relation.dml.with.as_str()).unwrap_or(sql), fields),
            Source::Values(rows) => {
                for (column, operand) in rows.iter().flat_map(|row| row.iter().enumerate()) {
                    self.note_text(target, column, operand);
                }
                for (at, field) in evaluated {
                    let (row, column) = (at / rows[0].len(), at % rows[0].len());
                    self.note_assignment(target, column, &rows[row][column], field);
                }
            }
        }
    }

    /// Adds the notices for a chunk of `DO UPDATE`. Before it, the buffer had `position` writes of `distinct` rows.
    fn note_repeated_keys(&mut self, position: usize, distinct: usize) {
        let pending = &self.transaction.pending;
        let (writes, new_rows) = (pending.position().saturating_sub(position), pending.rows().saturating_sub(distinct));
        if new_rows < writes && self.has_repeats(position) {
            self.transaction.warnings.insert(REPEATED_KEY.to_owned());
        } else if writes > 0 && self.has_sent() {
            self.transaction.warnings.insert(UNCHECKED_KEYS.to_owned());
        }
    }

    /// The width of a source, its fields if it is a query, those of its expressions if it is `VALUES`, and its rows.
    async fn source(&mut self, with: &str, source: &Source) -> Result<(usize, Fields, Evaluated, Input)> {
        match source {
            Source::Values(rows) => {
                let operands = rows.iter().flatten().collect();
                let (values, evaluated) = self.evaluate_with_fields(with, operands).await?;
                let mut values = values.into_iter();
                let row = |row: &Vec<Operand>| row.iter().map(|operand| values.next().filter(|_| !operand.is_default())).collect();
                Ok((rows[0].len(), Fields::empty(), evaluated, in_chunks(rows.iter().map(row).collect())))
            }
            Source::Query(sql) => {
                let (schema, batches) = self.query(sql.clone(), Vec::new()).await?;
                let batches = read_ahead(batches).await?;
                let rows = |batch| stream::iter(chunks(&batch, CHUNK_ROWS)).map(|chunk| rows_of(&chunk).map(without_defaults));
                Ok((schema.fields().len(), schema.fields().clone(), Vec::new(), batches.map_ok(rows).try_flatten().boxed()))
            }
        }
    }

    async fn prepare_insert(&mut self, target: &Target, existing: &mut Existing<'_>, returning: Option<&Returning<'_>>) -> Result<()> {
        self.authorize_insert(target, existing, returning).await?;
        if matches!(existing, Existing::Skip | Existing::Update(_)) {
            self.lock_writes(target.table());
        }
        if let Existing::Update(branch) = existing {
            self.bind(branch).await?;
        }
        Ok(())
    }

    async fn authorize_insert(&self, target: &Target, existing: &Existing<'_>, returning: Option<&Returning<'_>>) -> Result<()> {
        let table = target.table();
        if table.spec.sql_constraints().any(|constraint| constraint.is_unique()) {
            self.check_conditional(table, None).await.map_err(|e| e.context("cannot check a unique constraint"))?;
        }
        let is_mutable = !table.is_metrics() && !table.spec.append_only;
        match existing {
            Existing::Impossible | Existing::Overwrite => {}
            Existing::Fail | Existing::Skip if is_mutable && self.host.may_check_hidden_keys(table, &Target::key_of(table)) => {}
            Existing::Fail | Existing::Skip => {
                let checked = self.check_conditional(table, Some(&Target::key_of(table))).await;
                checked.map_err(|e| e.context("cannot check for duplicate keys"))?;
            }
            Existing::Update(_) => self.check_conditional(table, None).await?,
        }
        match returning {
            Some(_) if table.is_metrics() => self.check_conditional(table, None).await,
            Some(returning) => self.host.authorize_read(table, returning.plain_columns().as_deref()).await,
            None => Ok(()),
        }
    }

    async fn encode(
        &mut self,
        target: &Target,
        existing: &Existing<'_>,
        mut rows: InputRows,
        line: Option<u64>,
    ) -> Result<Vec<RowMutation>> {
        self.complete(target, &mut rows).await?;
        let width = if matches!(existing, Existing::Overwrite) { target.upsert_width() } else { target.width() };
        let encode = |(row, at): (Vec<Option<Datum>>, u64)| {
            let row = target.values(row, self.context.zone, self.context.now).and_then(|values| target.row(&values[..width]));
            row.map_err(|e| if line.is_some() { e.context(format_args!("COPY {}, line {at}", target.table().name)) } else { e })
        };
        let rows = rows.into_iter().zip(line.unwrap_or_default()..).map(encode).collect::<Result<Vec<_>>>()?;
        self.transaction.warnings.extend(target.warning.get().cloned());
        self.transaction.warnings.extend(expiry_warning(target.table(), &rows, self.context.now));
        if rows.len() == CHUNK_ROWS {
            // Encoding is CPU work on a thread that other connections share.
            tokio::task::yield_now().await;
        }
        Ok(rows)
    }

    async fn insert_rows(
        &mut self,
        target: &Target,
        existing: &Existing<'_>,
        rows: Vec<RowMutation>,
        returning: &mut Option<Returning<'_>>,
    ) -> Result<()> {
        let table = target.table();
        let is_blind = matches!(existing, Existing::Impossible) || (matches!(existing, Existing::Overwrite) && returning.is_none());
        let keys: Vec<_> = rows.iter().filter(|_| !is_blind).map(|row| row.key.clone()).collect();
        let stored = self.transaction.read(self.host, table, &keys, None).await?;
        let updates = if let Existing::Update(branch) = existing { self.updates(branch, &rows, &stored).await? } else { HashMap::new() };
        for row in rows {
            let state =
                if is_blind { RowState { base: Base::Unread, row: None } } else { self.transaction.state(table, &row.key, &stored) };
            let change = match (existing, &state.row) {
                (Existing::Impossible, _) => Change { row, base: Base::Generated },
                // A tablet gets one write for each row, and cannot see that it replaces another.
                (Existing::Overwrite, _) if table.spec.append_only && self.transaction.pending.has_other_values(table.id, &row) => {
                    return Err(duplicate_key(table, &row.key));
                }
                (Existing::Overwrite, _) if table.spec.append_only => Change { row, base: Base::Unread },
                (Existing::Overwrite, _) if is_relational(table) && self.has_written(table, &row.key) => return Err(repeated_key()),
                (Existing::Overwrite, _) => Change { row, base: Base::Unread },
                (Existing::Fail, None) if state.base.row().is_none() => Change { row, base: Base::Vacant },
                (_, None) => Change { row, base: state.base },
                (Existing::Fail, Some(_)) => return Err(duplicate_key(table, &row.key)),
                (Existing::Skip, Some(_)) => continue,
                (Existing::Update(_), Some(_)) if self.has_written(table, &row.key) => return Err(repeated_key()),
                (Existing::Update(branch), Some(old)) => match updates.get(&row.key) {
                    Some(values) => Change { row: branch.arms[0].target.update(old, values)?, base: state.base },
                    None => continue,
                },
            };
            if state.row.as_ref().is_some_and(|old| old.key != change.row.key) {
                return Err(Reason::FeatureNotSupported.error("the key cannot change in ON CONFLICT DO UPDATE: use UPDATE or MERGE"));
            }
            if let Some(returning) = returning {
                returning.push(applied(state.row, &change.row), None)?;
            }
            self.push(table, change)?;
        }
        Ok(())
    }

    /// The values of `DO UPDATE` for the existing rows that meet its condition. Without such rows, this still checks its expressions.
    async fn updates(&mut self, branch: &Branch<'_>, rows: &[RowMutation], stored: &HashMap<Bytes, Row>) -> Result<HashMap<Bytes, Values>> {
        let (table, mut updates) = (branch.relation.table, HashMap::new());
        let pair = |row: &RowMutation| self.transaction.state(table, &row.key, stored).row.zip(applied(None, row));
        let (existing, excluded): (Vec<_>, Vec<_>) = rows.iter().filter_map(pair).unzip();
        if existing.iter().map(|row| &row.key).collect::<BTreeSet<_>>().len() < existing.len() {
            return Err(repeated_key());
        }
        if existing.is_empty() && self.count > 0 {
            return Ok(updates);
        }
        let (_, mut batches) = self.open(branch, &branch.relation.conflicting(&existing, &excluded)?, &[]).await?;
        while let Some(batch) = batches.try_next().await? {
            let values = self.assigned(&branch.arms[0], &batch, &Vec::from_iter(0..batch.num_rows())).await?;
            updates.extend(keys_of(table, &batch)?.into_iter().zip(values));
        }
        Ok(updates)
    }
}
