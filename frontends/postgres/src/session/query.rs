//! Starts queries, and sends their rows.

use super::state::Session;
use crate::error::Result;
use crate::rows::{Formats, Rows, columns_of, stored_columns};
use crate::settings::spelling;
use crate::statement::{Arguments, Engine, Lookup, Statement};
use crate::transaction::Status;
use cluster_client::{CutLevel, CutOptions, ReadLevel};
use common::Reason;
use common::ids::TableId;
use common::schema::TableKind;
use common::transaction::rolled_back;
use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use parking_lot::Mutex;
use pgwire::messages::data::MESSAGE_TYPE_BYTE_DATA_ROW;
use protocol::catalog::cuts::{OPEN, Track};
use protocol::catalog::erasure::upstream;
use query::client::{Pins, notices_of, pins_of, warnings_of};
use sql_dml::syntax::has_row_lock;
use std::collections::HashSet;
use std::sync::Arc;

impl Session<'_> {
    /// Starts the query of a statement.
    pub(super) async fn start_query(&mut self, statement: &Statement, arguments: &Arguments) -> Result<Rows> {
        self.check_open_results()?;
        if let Some(level) = &self.settings.current.read_level {
            level.token.check_history(&self.backend.frontend.cluster().catalog())?;
        }
        let sql = statement.command.query().unwrap_or_default();
        self.complete_refreshes().await?;
        if !matches!(statement.engine, Engine::Lookup(_))
            && has_row_lock(sql)
            && let Some(mut rows) = Box::pin(self.select_for_update(sql, arguments)).await?
        {
            rows.columns = statement.announced(rows.columns)?;
            return Ok(rows);
        }
        match (&statement.engine, statement.columns.get()) {
            (Engine::Lookup(slot), Some(columns)) if !self.is_repeatable() => {
                if let Some(lookup) = self.current_lookup(statement, slot)? {
                    let values = arguments.typed.iter().zip(lookup.prepared.parameter_types());
                    let keys: Vec<_> = values.map(|((_, datum), ty)| datum.key(*ty, lookup.settings.zone)).collect();
                    let table = lookup.prepared.table();
                    let warning = self.backend.await_cut(table, self.settings.current.cut).await?;
                    if let Some(batch) =
                        Box::pin(self.backend.look_up(&lookup.prepared, &keys, &self.transaction.writes, self.read_level(sql))).await?
                    {
                        warning.iter().try_for_each(|warning| self.wire.warn(Reason::Warning, warning))?;
                        self.warn_of_uncommitted_inputs([table.id])?;
                        self.read_versions
                            .extend(self.backend.frontend.cluster().catalog().published(table.id).map(|state| (table.id, state.version)));
                        return Rows::of_arrays(columns.clone(), batch.columns());
                    }
                }
            }
            (Engine::Catalog(query), Some(columns)) => {
                let now = self.transaction_start();
                let query = Box::pin(self.backend.query_catalog(query.clone(), arguments.encoded.clone(), &self.settings.current, now));
                let output = self.wire.while_connected(query).await?;
                output.warnings.iter().try_for_each(|warning| self.wire.warn(Reason::Warning, warning))?;
                for change in output.changed_settings {
                    self.settings.set(&change.name, Some(&change.value), change.is_local)?;
                }
                return Ok(Rows::of_catalog(columns.clone(), output.rows));
            }
            (Engine::Subscription(subscribe), _) => {
                // An implicit transaction would never end.
                if self.transaction.status == Status::Implicit {
                    self.commit_writes(None).await?;
                }
                let mut rows = Box::pin(self.backend.subscribe(subscribe, &self.settings.current)).await?;
                rows.columns = statement.announced(rows.columns)?;
                return Ok(rows);
            }
            _ => {}
        }
        let mut rows = Box::pin(self.run_in_worker(sql, arguments)).await?;
        rows.columns = statement.announced(rows.columns)?;
        Ok(rows)
    }

    /// A `fresh` read stands for all earlier writes, but a derived table gets those of this transaction only at its commit.
    fn warn_of_uncommitted_inputs(&mut self, read: impl IntoIterator<Item = TableId>) -> Result<()> {
        let writes = &self.transaction.writes;
        if self.settings.current.cut != CutLevel::Fresh || !writes.has_writes() {
            return Ok(());
        }
        let catalog = self.backend.frontend.cluster().catalog();
        let lacks_rows = |table: TableId| upstream(&catalog, table).iter().any(|input| input.id != table && writes.has_written(input));
        if read.into_iter().any(lacks_rows) {
            self.wire
                .warn(Reason::Warning, "a materialized view gets the rows of this transaction only at its end: COMMIT before the read")?;
        }
        Ok(())
    }

    /// The level of a query. It is strong if buffered or later writes of the transaction share its snapshot, or if it announces a write.
    fn read_level(&self, sql: &str) -> Option<ReadLevel> {
        let level = self.settings.current.read_level.as_ref().filter(|_| self.settings.current.cut == CutLevel::Recent)?;
        let is_strong = self.transaction.writes.has_writes() || (self.is_repeatable() && !self.settings.current.is_read_only);
        if is_strong || has_row_lock(sql) { None } else { self.backend.with_own_writes(level.clone()) }
    }

    fn is_repeatable(&self) -> bool {
        self.transaction.pins.is_some() || (self.transaction.status != Status::Implicit && self.settings.current.is_repeatable)
    }

    /// What the next query asks of its cut. A version is forgotten once no cut has an earlier one.
    fn cut_options(&mut self) -> CutOptions {
        let catalog = self.backend.frontend.cluster().catalog();
        self.read_versions.retain(|table, read| {
            catalog.cuts.node(*table).is_some()
                && catalog.cuts.history(Track::Rows(*table), OPEN).any(|span| span.contents.version.single() < Some(*read))
        });
        let min_versions = self.read_versions.clone().into_iter().collect();
        CutOptions { level: self.settings.current.cut, min_cut: 0, min_versions, missed: self.transaction.missed.clone() }
    }

    fn note_read(&mut self, pins: &Pins) {
        self.read_versions.extend(pins.iter().filter_map(|(table, version)| Some((*table, version.single()?))));
    }

    /// Prepares a lookup again if its table or the settings have changed. `None` if it is no key lookup any more.
    fn current_lookup(&self, statement: &Statement, slot: &Mutex<Arc<Lookup>>) -> Result<Option<Arc<Lookup>>> {
        let (mut lookup, settings) = (slot.lock(), &self.settings.current);
        let has_same_settings = lookup.settings.zone == settings.zone && lookup.settings.search_path == settings.search_path;
        if !has_same_settings || !settings.accepts_row_policies || !self.backend.is_current(lookup.prepared.table()) {
            let Some(prepared) = self.backend.prepare_lookup(statement.command.query().unwrap_or_default(), settings)? else {
                return Ok(None);
            };
            statement.announced(stored_columns(prepared.table(), prepared.schema())?)?;
            *lookup = Arc::new(Lookup { prepared, settings: settings.clone() });
        }
        Ok(Some(lookup.clone()))
    }

    /// A query sees its transaction's buffered writes. If it cannot, they are committed first, except in a block that can still roll back.
    async fn run_in_worker(&mut self, sql: &str, arguments: &Arguments) -> Result<Rows> {
        let mut is_first_snapshot = self.is_repeatable() && self.transaction.pins.is_none();
        if is_first_snapshot {
            self.take_snapshot(sql).await?;
        }
        loop {
            let (now, cut) = (self.transaction_start(), self.cut_options());
            let (writes, settings, is_block) =
                (&self.transaction.writes, &self.settings.current, self.transaction.status != Status::Implicit);
            let (mut pins, mut inputs) = (self.transaction.pins.clone().or_else(|| writes.has_writes().then(Vec::new)), Vec::new());
            if let Some(pins) = pins.as_mut().filter(|_| writes.has_writes()) {
                inputs = writes.overlays(&self.backend.host(settings, None)?, sql, pins, None).await?;
            }
            let versions = (pins.clone(), self.read_level(sql), cut);
            let stream =
                self.wire.while_connected(self.backend.run(sql, settings, arguments.for_worker(), versions, inputs.clone(), now)).await?;
            let schema = stream.0.schema();
            let read = pins_of(&schema);
            if read.iter().any(|(table, _)| self.transaction.unanswered.contains(table)) {
                if !std::mem::take(&mut is_first_snapshot) {
                    return Err(rolled_back("a table of this query did not answer when the transaction took its snapshot").into());
                }
                // The table answers now, and the client has seen nothing of the snapshot.
                drop(stream);
                self.take_snapshot(sql).await?;
                continue;
            }
            let missed = if writes.has_writes() { writes.missed_writes(&self.backend.host(settings, None)?, &read, &inputs) } else { None };
            let why = match missed {
                None => {
                    self.note_read(&read);
                    self.warn_of_uncommitted_inputs(read.iter().map(|(table, _)| *table))?;
                    warnings_of(&schema).try_for_each(|warning| self.wire.warn(Reason::Warning, warning))?;
                    if !matches!(self.settings.current.get("client_min_messages"), Ok("warning" | "error")) {
                        notices_of(&schema).try_for_each(|notice| self.wire.notify(notice))?;
                    }
                    self.pin_late(pins.into_iter().flatten().chain(read).collect())?;
                    return Ok(Rows::of_stream(columns_of(&schema)?, stream));
                }
                Some(why) if is_block && writes.progress.definitions == 0 => return Err(sql_dml::unreadable(&why).into()),
                Some(why) => why,
            };
            drop(stream);
            self.commit_writes(Some(&why)).await?;
        }
    }

    async fn take_snapshot(&mut self, sql: &str) -> Result<()> {
        let options = self.cut_options();
        let snapshot = self.backend.pin_tables(self.read_level(sql), &options).await?;
        self.note_read(&snapshot.pins);
        let transaction = &mut self.transaction;
        (transaction.pins, transaction.missed, transaction.unanswered) = (Some(snapshot.pins), snapshot.missed, snapshot.unanswered);
        Ok(())
    }

    /// Adds the tables to a transaction's snapshot that it lacks, such as newer ones.
    fn pin_late(&mut self, mut read: Pins) -> Result<()> {
        let Some(kept) = &mut self.transaction.pins else { return Ok(()) };
        let (catalog, known) = (self.backend.frontend.cluster().catalog(), HashSet::<_>::from_iter(kept.iter().map(|(table, _)| *table)));
        read.retain(|(table, _)| !known.contains(table));
        if read.iter().filter_map(|(id, _)| catalog.table_by_id(*id)).any(|table| table.kind != TableKind::System && table.is_listed()) {
            let why = "a table of this query is not in the transaction's snapshot, and has later rows";
            if self.settings.current.cut != CutLevel::Recent {
                return Err(rolled_back(why).into());
            }
            self.wire.warn(Reason::Warning, why)?;
        }
        kept.extend(read);
        Ok(())
    }

    /// The next row of a result. A full output buffer is written first, which bounds its size.
    pub(super) async fn next_row(&mut self, rows: &mut Rows) -> Result<Option<usize>> {
        if self.wire.is_full() {
            self.wire.flush().await?;
            // Encoding is CPU work on a thread that other connections share.
            tokio::task::yield_now().await;
        }
        match rows.next_in_batch() {
            None => {
                if rows.is_endless {
                    self.wire.flush().await?;
                }
                self.wire.while_connected(rows.next()).await
            }
            row => Ok(row),
        }
    }

    /// Sends up to `limit` rows, and returns their number. Without formats they are skipped.
    pub(super) async fn send_rows(&mut self, rows: &mut Rows, formats: Option<&Formats>, limit: u64) -> Result<u64> {
        let (style, mut count) = (self.settings.current.text_style(), 0);
        while count < limit
            && let Some(row) = self.next_row(rows).await?
        {
            if let Some(formats) = formats {
                self.wire.send_with(MESSAGE_TYPE_BYTE_DATA_ROW, |out| rows.write_row(row, |at| formats.is_binary(at), style, out))?;
            }
            count += 1;
        }
        Ok(count)
    }

    /// `SHOW` of one setting, or of all.
    pub(super) fn show(&self, name: Option<&str>) -> Result<Rows> {
        let array = |texts: Vec<String>| Arc::new(StringArray::from(texts)) as ArrayRef;
        let batch = match name.map(spelling).transpose()? {
            Some(name) if name == "stele.version_token" => {
                RecordBatch::try_from_iter([(&name, array(vec![self.backend.version_token(self.settings.current.get(&name)?)?]))])?
            }
            Some(name) => RecordBatch::try_from_iter([(&name, array(vec![self.settings.current.get(&name)?.to_owned()]))])?,
            None => {
                let (names, values): (Vec<_>, Vec<_>) = self.settings.current.all().into_iter().unzip();
                let descriptions = array(vec![String::new(); names.len()]);
                RecordBatch::try_from_iter([("name", array(names)), ("setting", array(values)), ("description", descriptions)])?
            }
        };
        Rows::of_arrays(columns_of(batch.schema_ref())?, batch.columns())
    }
}
