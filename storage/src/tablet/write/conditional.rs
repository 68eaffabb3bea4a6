//! Conditional writes and read-modify-writes. Each is evaluated and assigned a seq atomically.
//!
//! The evaluation sees every mutation that has a seq, including those in flight. The row's SSTable data is read first, without a lock.
//! Memtables and in-flight mutations are then overlaid under the `numbering` lock.
//!
//! The operation still holds a memtable that was frozen or flushed in between. After a second freeze, or after an ingest, it reads the
//! SSTable data again. Operations on one row are thus pipelined: the WAL's capacity limits their number, and its latency does not.

mod supersede;

use super::commit_apply::{Acknowledge, Numbered, Step};
use crate::event_time::EventTimes;
use crate::format::{DedupEntry, LogBody, Outcome, StoredCell, StoredRow};
use crate::memtable::Batch;
use crate::raw::{RawRow, Scan};
use crate::read::{Rules, View, stored, with_memory};
use crate::tablet::RequestId;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::hot_rows::may_show_older;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use crate::tablet::state::read_view::State;
use crate::tablet::state::request_dedup::{answered, conditional, mistaken};
use crate::tablet::state::validate::check_row;
use crate::wal::EncodedRecords;
use bytes::Bytes;
use common::conditional::{CellTest, CheckAndMutate, Checked, Modified, Modify, ModifyRule, ReadModifyWrite};
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Cell, Columns, Committed, Mutation, ReadSpec, Row, RowMutation};
use common::schema::{Table, WriteRules};
use common::time::{Micros, TimeRange};
use common::{Error, Result, limits};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One of both.
#[derive(Debug)]
enum Request {
    Check(CheckAndMutate),
    Modify(ReadModifyWrite),
}

/// What a request came to.
enum Decision {
    Number(Step),
    /// Nothing is written and nobody asks for it to be remembered: true once everything up to the seq is durable.
    Seen(Seq, Result<DedupEntry>),
}

/// The reason why a row must be read again.
pub(crate) enum RetryReason {
    /// What was read lacks a memtable in between, or was cut, and may lack something.
    Stale,
    /// SSTables are being ingested, which can be read from this seq on.
    After(Seq),
}

impl Inner {
    pub(crate) async fn check_and_mutate(self: &Arc<Self>, request: CheckAndMutate, id: Option<RequestId>) -> Result<Checked> {
        let r = self.conditional(&Request::Check(request), id).await?;
        let Outcome::Checked(matched) = r.outcome else { return Err(mistaken()) };
        let committed = (r.rows > 0).then_some(Committed { seq: r.first, timestamp: r.timestamp });
        Ok(Checked { matched, committed })
    }

    pub(crate) async fn read_modify_write(self: &Arc<Self>, request: ReadModifyWrite, id: Option<RequestId>) -> Result<Modified> {
        let key = request.key.clone();
        let r = self.conditional(&Request::Modify(request), id).await?;
        let Outcome::Modified(cells) = &r.outcome else { return Err(mistaken()) };
        if cells.is_empty() && r.rows > 0 {
            return Err(Error::unavailable("an earlier attempt of this write was applied, but its result has expired: read the row"));
        }
        let cell = |c: &StoredCell| {
            let (family, qualifier, timestamp, value) = (c.family, c.qualifier.clone(), c.timestamp, c.value.clone());
            Cell { family, qualifier, timestamp, value }
        };
        let row = Row { key, cells: cells.iter().map(cell).collect() };
        Ok(Modified { row, committed: Committed { seq: r.first, timestamp: r.timestamp } })
    }

    async fn conditional(self: &Arc<Self>, request: &Request, id: Option<RequestId>) -> Result<Arc<DedupEntry>> {
        self.check_open()?;
        self.check_kind(false)?;
        self.check_not_metrics("conditional writes or increments")?;
        if let Some(answer) = self.repeated(id) {
            return answered(answer).await;
        }
        request.check(&self.range, &self.table())?;
        let weight = request.weight();
        self.admit(weight).await?;
        let reserved = MemoryReservation::new(&self.shared.memory, weight);
        let decision = loop {
            // The guard is not kept, because the row may have to come from the store.
            drop(self.pass_locks(&|locks| locks.covers(request.key())).await?);
            if let Some(decision) = self.decide(request, id, weight).await? {
                break decision;
            }
        };
        match decision {
            Decision::Number(Step::New(numbered)) => {
                reserved.keep();
                Acknowledge::new(self, numbered).done().await
            }
            Decision::Number(Step::Repeated(answer)) => {
                drop(reserved);
                answered(answer).await
            }
            Decision::Seen(upto, outcome) => {
                drop(reserved);
                self.wait_visible(upto).await?;
                outcome.map(Arc::new)
            }
        }
    }

    /// The last seq given.
    #[cfg(test)]
    pub(crate) fn numbered_for_tests(&self) -> Seq {
        Seq(self.numbering.lock().next.0 - 1)
    }

    fn is_locked(&self, key: &[u8]) -> bool {
        self.locks.lock().holder(None, &|locks| locks.covers(key)).is_some()
    }

    /// `None` if a transaction has locked the row meanwhile.
    async fn decide(&self, request: &Request, id: Option<RequestId>, weight: usize) -> Result<Option<Decision>> {
        let times = EventTimes::of(&self.table(), &[], None);
        let time = times.as_ref().and_then(|times| times.time(request.key()));
        // Constraints need to know whether the row has any cell.
        let is_plain = !self.table().spec.checks_writes();
        let scan = Scan { columns: if is_plain { request.columns() } else { Columns::All }, ..Scan::all(Vec::new(), Seq::MAX) };
        let newest_alone = is_plain && request.newest() == Some((1, TimeRange::ALL));
        let mut keep = newest_alone;
        loop {
            let held = self.state();
            let kept = if keep { self.hot.get(request.key(), &scan.columns, &held) } else { None };
            let cut = kept.is_some();
            let stored = match kept {
                Some(row) => row,
                None => stored(&held.sstables_at(time), request.key(), &scan).await?,
            };
            if newest_alone && !cut {
                self.hot.keep(request.key(), &scan.columns, &held, &stored);
            }
            let existence = self.share_existence().await;
            let decided = self.decide_on(request, &held, (stored, cut), &scan, (id, weight))?;
            drop(existence);
            match decided {
                Ok(decision) => return Ok(Some(decision)),
                Err(_) if self.is_locked(request.key()) => return Ok(None),
                Err(RetryReason::Stale) => {}
                Err(RetryReason::After(seq)) => self.wait_visible(seq).await?,
            }
            keep &= !cut;
        }
    }

    fn decide_on(
        &self,
        request: &Request,
        held: &State,
        stored: (RawRow, bool),
        scan: &Scan,
        (id, weight): (Option<RequestId>, usize),
    ) -> Result<std::result::Result<Decision, RetryReason>> {
        let clock = &self.shared.config.clock;
        let (rules, now) = (self.rules(), clock.now());
        let mut numbering = self.begin_numbering()?;
        if let Some(answer) = id.and_then(|id| numbering.requests.find(&id)) {
            return Ok(Ok(Decision::Number(Step::Repeated(answer))));
        }
        // A transaction that locks the row later takes `numbering` before it reads the row.
        if self.is_locked(request.key()) {
            return Ok(Err(RetryReason::Stale));
        }
        let table = &held.known.table;
        let is_constrained = table.spec.checks_writes() && matches!(scan.columns, Columns::All);
        let row = match self.row_so_far(held, stored, (request.key(), request.newest().filter(|_| !is_constrained)), scan) {
            Ok(row) => row,
            Err(again) => return Ok(Err(again)),
        };
        let last = Seq(numbering.next.0 - 1);
        let timestamp = numbering.timestamp(now);
        let exists = is_constrained.then(|| View::new(rules.clone(), &ReadSpec::default(), now).peek(&row, Seq::MAX).is_some());
        let (matched, row) = match request.evaluate((row, exists), table, &rules, now, timestamp) {
            Ok(decided) => decided,
            Err(e) => return Ok(Ok(Decision::Seen(last, Err(e)))),
        };
        let seq = if row.is_some() { numbering.next } else { Seq::ZERO };
        let remembered = conditional(id.unwrap_or_default(), seq, timestamp, matched, row.as_ref());
        if row.is_none() && id.is_none() {
            return Ok(Ok(Decision::Seen(last, Ok(remembered))));
        }
        let record = self.record(seq, seq, LogBody::Conditional { request: id, timestamp, matched, row });
        let encoded = EncodedRecords::one(&record)?;
        let LogBody::Conditional { row, .. } = record.body else {
            return Err(Error::internal("the WAL record of a conditional write has another kind"));
        };
        let effect = match row {
            Some(row) => {
                numbering.next = seq.next();
                Effect::Write(Batch::at(seq, &[row]))
            }
            None => Effect::Note,
        };
        let (ticket, durable) = self.submit(&mut numbering, encoded, effect, weight);
        let answer = id.map(|id| numbering.requests.begin(id, clock.monotonic()));
        Ok(Ok(Decision::Number(Step::New(Numbered { ticket, durable, answer, remembered, bytes: weight }))))
    }

    /// A row as everything numbered leaves it, at least the `newest` cells of each column; under the numbering lock it stays so.
    pub(crate) fn row_so_far(
        &self,
        held: &State,
        (mut stored, cut): (RawRow, bool),
        (key, newest): (&Bytes, Option<(u32, TimeRange)>),
        scan: &Scan,
    ) -> std::result::Result<RawRow, RetryReason> {
        // Under the queue's lock nothing moves from it to the memtable.
        let mut queue = self.queue.lock();
        if let Some(seq) = queue.ingesting() {
            return Err(RetryReason::After(seq));
        }
        let state = self.state();
        let newer = match state.generation - held.generation {
            0 => None,
            1 => Some(&state.active),
            _ => return Err(RetryReason::Stale),
        };
        let tables = held.memtables().chain(newer);
        queue.covers(key, &mut stored.covers);
        let in_flight = queue.in_flight(key);
        let known = stored.deletes.len();
        let row = with_memory(stored, key, tables, in_flight, scan, newest);
        if cut && may_show_older(&row.deletes[known..]) { Err(RetryReason::Stale) } else { Ok(row) }
    }
}

impl Request {
    fn key(&self) -> &Bytes {
        match self {
            Self::Check(r) => &r.key,
            Self::Modify(r) => &r.key,
        }
    }

    /// A superset of the columns that it looks at.
    fn columns(&self) -> Columns {
        let columns = match self {
            Self::Check(r) => r.predicate.columns(),
            Self::Modify(r) => Columns::Some(r.rules.iter().map(|rule| (rule.family, Some(rule.qualifier.clone()))).collect()),
        };
        columns.coarsened().unwrap_or(columns)
    }

    /// How many of each column's newest cells it looks at; `None`: all.
    fn newest(&self) -> Option<(u32, TimeRange)> {
        match self {
            Self::Check(r) => {
                let tests = r.predicate.tests();
                let times = tests.first().map(|t| t.timestamps)?;
                let same = tests.iter().all(|t| t.timestamps == times && t.cells_per_column > 0);
                let most = tests.iter().map(|t| t.cells_per_column).max()?;
                same.then_some((most, times))
            }
            Self::Modify(_) => Some((1, TimeRange::ALL)),
        }
    }

    /// What it may write at most, for the budget.
    fn weight(&self) -> usize {
        match self {
            Self::Check(r) => {
                let weigh = |mutations: &Vec<Mutation>| StoredRow::weight_before(&r.key, mutations);
                weigh(&r.then).max(weigh(&r.otherwise))
            }
            // An append writes the old value too: what it weighs is known only later.
            Self::Modify(r) => r.rules.iter().map(|rule| 128 + r.key.len() + rule.qualifier.len() + appended_bytes(rule)).sum(),
        }
    }

    /// Checks it against limits, range and schema.
    fn check(&self, range: &KeyRange, table: &Table) -> Result<()> {
        if table.spec.append_only {
            let name = &table.name;
            return Err(Error::refused(format!(
                "table '{name}' is append-only: use a plain write, which is rejected if the row exists with different values"
            )));
        }
        let of_row =
            |mutations: &[Mutation]| check_row(&RowMutation { key: self.key().clone(), mutations: mutations.to_vec() }, range, table);
        match self {
            Self::Check(r) => {
                r.predicate.check()?;
                if r.then.is_empty() && r.otherwise.is_empty() {
                    return Err(Error::invalid("a conditional write with no mutations provided for either case"));
                }
                [&r.then, &r.otherwise].into_iter().filter(|list| !list.is_empty()).try_for_each(|list| of_row(list))
            }
            Self::Modify(r) => {
                if r.rules.is_empty() {
                    return Err(Error::invalid("a read-modify-write without rules"));
                }
                let set = |rule: &ModifyRule| {
                    let (family, qualifier) = (rule.family, rule.qualifier.clone());
                    Mutation::Set { family, qualifier, timestamp: None, value: Bytes::new() }
                };
                of_row(&r.rules.iter().map(set).collect::<Vec<_>>())
            }
        }
    }

    /// Whether the predicate holds (of a conditional write), and what is written. `exists` is known for a table with constraints.
    fn evaluate(
        &self,
        (row, exists): (RawRow, Option<bool>),
        table: &Table,
        rules: &Rules,
        now: Micros,
        timestamp: Micros,
    ) -> Result<(Option<bool>, Option<StoredRow>)> {
        match self {
            Self::Check(r) => {
                let matched = predicate_holds(r, &row, table, rules, now)?;
                let mutations = if matched { &r.then } else { &r.otherwise };
                if mutations.is_empty() {
                    return Ok((Some(matched), None));
                }
                let mut mutation = RowMutation { key: r.key.clone(), mutations: mutations.clone() };
                if let Some(exists) = exists {
                    WriteRules::of(table).complete(&mut mutation, exists, now)?;
                }
                Ok((Some(matched), Some(StoredRow::reduce(mutation, timestamp))))
            }
            Self::Modify(r) => {
                let row = modify(r, row, rules, now, timestamp)?;
                let Some(exists) = exists else { return Ok((None, Some(row))) };
                let set = |c: StoredCell| Mutation::Set {
                    family: c.family,
                    qualifier: c.qualifier,
                    timestamp: Some(c.timestamp),
                    value: c.value,
                };
                let mut mutation = RowMutation { key: row.key, mutations: row.cells.into_iter().map(set).collect() };
                WriteRules::of(table).complete(&mut mutation, exists, now)?;
                Ok((None, Some(StoredRow::reduce(mutation, timestamp))))
            }
        }
    }
}

fn predicate_holds(request: &CheckAndMutate, row: &RawRow, table: &Table, rules: &Rules, now: Micros) -> Result<bool> {
    let (mut visible, mut failure) = (None, None);
    let matched = request.predicate.holds(&mut |test, filter| {
        let cells = visible_cells(&mut visible, test, row, rules, now);
        let Some(filter) = filter else { return passes(test, cells) };
        filter.matches(table, Row { key: request.key.clone(), cells: cells.to_vec() }).unwrap_or_else(|e| {
            failure = Some(e);
            false
        })
    });
    failure.map_or(Ok(matched), Err)
}

fn appended_bytes(rule: &ModifyRule) -> usize {
    match &rule.modify {
        Modify::Append(tail) => tail.len(),
        Modify::Increment(_) | Modify::WrappingIncrement(_) | Modify::IncrementDecimal { .. } => 0,
    }
}

/// The cells of a row that are visible within some timestamps and versions.
type Visible = ((TimeRange, u32), Vec<Cell>);

/// The cells of all columns that `test` can see. Tests mostly ask for the same versions, so the `last` result is reused.
fn visible_cells<'v>(last: &'v mut Option<Visible>, test: &CellTest, row: &RawRow, rules: &Rules, now: Micros) -> &'v [Cell] {
    let (timestamps, cells_per_column) = (test.timestamps, test.cells_per_column);
    last.take_if(|(versions, _)| *versions != (timestamps, cells_per_column));
    let resolve = || {
        let view = View::new(rules.clone(), &ReadSpec { timestamps, cells_per_column, ..ReadSpec::default() }, now);
        ((timestamps, cells_per_column), view.peek(row, Seq::MAX).map_or_else(Vec::new, |row| row.cells))
    };
    &last.get_or_insert_with(resolve).1
}

/// Whether one of the sorted `cells` passes a test.
fn passes(test: &CellTest, mut cells: &[Cell]) -> bool {
    if let Columns::Some(list) = &test.columns
        && let [(family, Some(qualifier))] = list.as_slice()
    {
        cells = &cells[cells.partition_point(|c| (c.family, &c.qualifier) < (*family, qualifier))..];
        cells = &cells[..cells.partition_point(|c| c.family == *family && c.qualifier == *qualifier)];
    }
    cells.iter().any(|c| test.columns.wants(c.family, &c.qualifier) && test.value.holds(&c.value))
}

/// The new values of a read-modify-write go into one log record and one response.
fn check_modified_bytes(total: usize) -> Result<()> {
    let max = limits::MAX_CELL_BYTES;
    if total > max {
        return Err(Error::refused(format!("the new values have more than {max} bytes together: modify fewer columns in one request")));
    }
    Ok(())
}

fn modify(r: &ReadModifyWrite, row: RawRow, rules: &Rules, now: Micros, timestamp: Micros) -> Result<StoredRow> {
    let given = r.timestamp.unwrap_or(timestamp);
    let view = View::new(rules.clone(), &ReadSpec::default(), now);
    let cells = view.resolve(row, Seq::MAX).map_or_else(Vec::new, |row| row.cells);
    let mut new: BTreeMap<(common::ids::FamilyId, &Bytes), (Micros, Bytes)> = BTreeMap::new();
    let mut total = 0;
    for rule in &r.rules {
        let place = (rule.family, &rule.qualifier);
        let old = cells.binary_search_by(|c| (c.family, &c.qualifier).cmp(&place)).ok().map(|at| &cells[at]);
        let newest = new.get(&place).map(|(_, value)| value).or(old.map(|c| &c.value));
        let value = rule
            .modify
            .apply(newest)
            .map_err(|e| e.context(format!("row {:?}, family {}, column {:?}", r.key, rule.family, rule.qualifier)))?;
        total += value.len();
        total -= new.insert(place, (old.map_or(given, |c| c.timestamp.max(given)), value)).map_or(0, |(_, replaced)| replaced.len());
        check_modified_bytes(total)?;
    }
    let cell = |((family, qualifier), (timestamp, value)): ((_, &Bytes), _)| {
        let (qualifier, kind) = (qualifier.clone(), crate::format::CellKind::Value);
        StoredCell { family, qualifier, timestamp, kind, value }
    };
    Ok(StoredRow { key: r.key.clone(), deletes: Vec::new(), cells: new.into_iter().map(cell).collect() })
}
