//! A running query. A range query whose intermediate results do not fit in memory is evaluated in consecutive pieces of time.
//!
//! The number of series is unknown before they are read. So the first piece is the whole range, and a piece that runs out of memory
//! starts again with a fraction of its steps. Steps are independent, so the result does not depend on the pieces.

use crate::budget::Budget;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::json::Document;
use crate::labels::Labels;
use crate::machine::Machine;
use crate::plan::{Plan, Query, Selection, Shape};
use crate::scan::StoredSeries;
use crate::time::Grid;
use crate::vector::{Points, Row};
use foldhash::HashMap;
use std::collections::BTreeSet;
use std::ops::Range;

/// The most samples and roll-ups that the selectors of one query may read.
const MAX_SAMPLES: usize = 1_000_000_000;
/// Formatting a number takes about as long as visiting this many values.
const FORMAT_COST: usize = 8;
/// A piece that runs out of memory is divided by this.
const SPLIT_FACTOR: usize = 4;
/// Until a query has split this often, a piece leaves half of the pool to other queries.
const EARLY_SPLITS: usize = 2;

/// A running query. Call [`advance`](Self::advance) until it returns `None`, [`push`](Self::push) the series of each selection that it
/// returns, and then call [`finish`](Self::finish).
#[derive(Debug)]
pub struct Evaluation {
    query: Query,
    shape: Shape,
    grid: Grid,
    context: Context,
    /// The steps that `machine` evaluates.
    piece: Range<usize>,
    machine: Machine,
    splits: usize,
    /// The results of the earlier pieces, and the samples that they read.
    earlier: HashMap<Labels, Points>,
    earlier_samples: usize,
    has_histograms: bool,
}

impl Evaluation {
    /// Starts a query.
    pub fn new(Plan { query, instructions, notes, shape, grid }: Plan, budget: Budget) -> Self {
        let mut evaluation = Self {
            context: Context { budget, notes },
            query,
            shape,
            grid,
            piece: 0..grid.len,
            machine: Machine::new(instructions, 0),
            splits: 0,
            earlier: HashMap::default(),
            earlier_samples: 0,
            has_histograms: false,
        };
        evaluation.set_ceiling();
        evaluation
    }

    /// How often a piece ran out of memory, and started again with fewer steps.
    pub fn splits(&self) -> usize {
        self.splits
    }

    /// An estimate of the values that the next `advance` or `finish` visits, from which the caller can choose a thread.
    pub fn cost(&self) -> usize {
        if self.splits > 0 || self.has_histograms {
            return usize::MAX;
        }
        let samples = if self.machine.samples.is_empty() { 0 } else { self.machine.samples_read * FORMAT_COST };
        self.machine.cost((self.grid.len + 4) * FORMAT_COST).saturating_add(samples)
    }

    /// The same estimate for `push`.
    pub fn push_cost(&self, page: &[StoredSeries]) -> usize {
        if page.iter().any(StoredSeries::has_histograms) { usize::MAX } else { self.machine.push_cost(page) }
    }

    /// Ends the current selection, and runs until the next one or the end of the query.
    pub fn advance(&mut self) -> Result<Option<Selection>> {
        loop {
            match self.machine.run(&mut self.context) {
                Err(error) => self.split(error)?,
                Ok(None) if self.piece.end < self.grid.len => {
                    let bytes = self.keep_piece();
                    self.start_piece(self.piece.end, self.piece.len(), bytes)?;
                }
                selection => return selection,
            }
        }
    }

    /// Supplies series of the current selection. Each series must come once, with all its data. Returns whether the rest of the
    /// selection is still needed.
    pub fn push(&mut self, page: Vec<StoredSeries>) -> Result<bool> {
        self.has_histograms |= page.iter().any(StoredSeries::has_histograms);
        if let Err(error) = page.into_iter().try_for_each(|series| self.machine.push(series, &mut self.context)) {
            return self.split(error).map(|()| false);
        }
        if self.earlier_samples + self.machine.samples_read > MAX_SAMPLES {
            return Err(Error::Execution(format!("the query reads more than {MAX_SAMPLES} samples: select fewer series or less time")));
        }
        Ok(true)
    }

    /// Writes the response, with at most `limit` series and with the caller's `warnings`.
    pub fn finish(mut self, limit: usize, warnings: BTreeSet<String>) -> Result<Document> {
        let mut rows = if self.splits == 0 {
            self.machine.pop()
        } else {
            self.keep_piece();
            self.earlier.drain().map(|(labels, points)| Row { labels, points }).collect()
        };
        if matches!(self.shape, Shape::Matrix | Shape::Subquery) {
            rows.sort_by(|a, b| a.labels.cmp(&b.labels));
        }
        self.machine.samples.sort_by(|a, b| a.0.labels.cmp(&b.0.labels));
        self.context.budget.ceiling = usize::MAX;
        let mut document = Document::of_query(self.context, limit, warnings);
        match self.shape {
            Shape::Text(text) => document.write_text(self.grid.start, &text),
            Shape::Scalar => document.write_scalar(self.grid.start, rows[0].points.first_float()),
            Shape::Vector => document.write_vector(self.grid.start, rows)?,
            Shape::Matrix | Shape::Subquery => document.write_matrix(self.grid, rows)?,
            Shape::Samples => document.write_samples(self.machine.samples)?,
        }
        document.close()
    }

    fn can_split(&self) -> bool {
        matches!(self.shape, Shape::Matrix) && self.piece.len() > 1
    }

    fn set_ceiling(&mut self) {
        let half_pool = self.machine.base_bytes + self.context.budget.pool_bytes() / 2;
        self.context.budget.ceiling = if self.can_split() && self.splits < EARLY_SPLITS { half_pool } else { usize::MAX };
    }

    /// Starts the piece again with fewer steps, or returns `error` if that would not help.
    fn split(&mut self, error: Error) -> Result<()> {
        let (budget, kept) = (&self.context.budget, self.machine.base_bytes);
        let helps = match error {
            // The text of a result is larger than its points, and both must fit.
            Error::OutOfMemory(limit) => kept < limit / 2,
            Error::Busy => budget.reserved().saturating_sub(kept) > budget.pool_bytes() / SPLIT_FACTOR.pow(2),
            _ => false,
        };
        if !helps || !self.can_split() {
            return Err(error);
        }
        self.splits += 1;
        self.start_piece(self.piece.start, self.piece.len().div_ceil(SPLIT_FACTOR), kept)
    }

    fn start_piece(&mut self, first: usize, steps: usize, kept_bytes: usize) -> Result<()> {
        self.piece = first..self.grid.len.min(first + steps);
        let grid = Grid { start: self.grid.time(first), len: self.piece.len(), ..self.grid };
        self.machine = Machine::new(self.query.compile(grid)?.0, kept_bytes);
        self.set_ceiling();
        self.context.budget.resize(kept_bytes)
    }

    /// Appends the result of the piece to the earlier ones. Returns the bytes of all.
    fn keep_piece(&mut self) -> usize {
        self.earlier_samples += self.machine.samples_read;
        for Row { labels, points } in self.machine.pop() {
            let all = self.earlier.entry(labels).or_default();
            points.iter().for_each(|(step, value)| all.append(self.piece.start + step, value));
            all.shrink();
        }
        self.earlier.iter().map(|(labels, points)| labels.bytes() + size_of::<Points>() + points.bytes()).sum()
    }
}
