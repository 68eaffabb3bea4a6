//! The stack machine that runs the instructions of a plan, and pauses at each selector until its series have arrived.

use crate::context::{Context, Note};
use crate::error::Result;
use crate::labels::Grouping;
use crate::plan::{Instruction, Operation, Selection};
use crate::range::SlidingWindow;
use crate::scan::{Scan, StoredSeries};
use crate::time::seconds;
use crate::vector::{Arguments, Row, Vector, scalar};
use series_model::InclusiveTimeRange;

/// The receiver of the current selection.
#[derive(Debug)]
enum Input {
    Scan(Box<Scan>),
    Samples(InclusiveTimeRange),
}

#[derive(Debug, Default)]
pub(crate) struct Machine {
    instructions: std::vec::IntoIter<Instruction>,
    /// Each vector with its bytes.
    stack: Vec<(Vector, usize)>,
    input: Option<Input>,
    /// The memory that the query holds outside the machine.
    pub base_bytes: usize,
    /// The result of a range selector that is the whole query.
    pub samples: Vec<(Row, Vec<i64>)>,
    series_read: usize,
    pub samples_read: usize,
}

impl Machine {
    pub fn new(instructions: Vec<Instruction>, base_bytes: usize) -> Self {
        Self { instructions: instructions.into_iter(), base_bytes, ..Self::default() }
    }

    /// An estimate of the values that the remaining work visits, if the output takes `output_cost` for each row.
    pub fn cost(&self, output_cost: usize) -> usize {
        let rows = if self.input.is_some() { self.series_read } else { 0 } + self.stack.iter().map(|(rows, _)| rows.len()).sum::<usize>();
        let per_row = self.instructions.as_slice().iter().map(Instruction::cost).sum::<usize>() + output_cost;
        per_row.saturating_mul(rows + 1)
    }

    /// The same estimate for `push`.
    pub fn push_cost(&self, page: &[StoredSeries]) -> usize {
        let samples: usize = page.iter().map(StoredSeries::len).sum();
        let Some(Input::Scan(scan)) = &self.input else { return samples };
        let SlidingWindow { call, grid, .. } = &scan.window;
        let visits = if call.function.deciding_samples().is_some() { 1 } else { call.window.overlap(*grid) };
        samples * visits + page.len() * grid.len
    }

    /// Ends the current selection, and runs until the next one or the last instruction.
    pub fn run(&mut self, context: &mut Context) -> Result<Option<Selection>> {
        if let Some(Input::Scan(scan)) = self.input.take() {
            self.store(scan.finish(context)?, context)?;
        }
        while let Some(Instruction { operation, scalars, grid }) = self.instructions.next() {
            let arguments = self.stack.drain(self.stack.len() - scalars..).flat_map(|(rows, _)| rows);
            let arguments = Arguments(arguments.map(|row| row.points.into_scalar()).collect());
            let result = match operation {
                Operation::Scan(selection, call, aggregator) => {
                    let window = SlidingWindow::new(call, grid, arguments, &mut context.notes)?;
                    self.input = Some(Input::Scan(Box::new(Scan::new(window, aggregator))));
                    return Ok(Some(selection));
                }
                Operation::Samples(selection) => {
                    self.input = Some(Input::Samples(selection.times));
                    return Ok(Some(selection));
                }
                Operation::Constant(value) => scalar(std::iter::repeat_n(value, grid.len)),
                Operation::Time => scalar(grid.times().map(seconds)),
                Operation::Transform(transform) => transform.apply(self.pop(), arguments, grid, context)?,
                Operation::Join(join) => {
                    let (many, one) = self.pop_operands(&join.on, context);
                    join.apply(many, one, grid.len, context)?
                }
                Operation::Set(operator, on) => {
                    let (left, right) = self.pop_operands(&on, context);
                    operator.apply(left, right, &on, grid.len, &mut context.budget)?
                }
            };
            self.store(result, context)?;
        }
        Ok(None)
    }

    pub fn push(&mut self, series: StoredSeries, context: &mut Context) -> Result<()> {
        self.series_read += 1;
        self.samples_read += series.len();
        match &mut self.input {
            Some(Input::Scan(scan)) => scan.add(series, context)?,
            Some(Input::Samples(range)) => {
                let (row, times) = series.into_samples(*range, context)?;
                if !times.is_empty() {
                    context.budget.charge(row.bytes() + times.capacity() * size_of::<i64>())?;
                    self.samples.push((row, times));
                }
            }
            None => {}
        }
        Ok(())
    }

    pub fn pop(&mut self) -> Vector {
        self.stack.pop().unwrap_or_default().0
    }

    /// Pops both sides of a vector match, and annotates a match on labels that one side may have lost with its name.
    fn pop_operands(&mut self, on: &Grouping, context: &mut Context) -> (Vector, Vector) {
        let (second, first) = (self.pop(), self.pop());
        let is_typed = |rows: &[Row]| rows.iter().any(|row| row.labels.has_type_label(|name| on.selects(name)));
        if !first.is_empty() && !second.is_empty() && is_typed(&first) != is_typed(&second) {
            context.notes.insert(Note::DroppedType);
        }
        (first, second)
    }

    /// Pushes the result of an operation, and releases the memory of its inputs.
    fn store(&mut self, mut vector: Vector, context: &mut Context) -> Result<()> {
        vector.retain(|row| !row.points.is_empty());
        vector.iter_mut().for_each(|row| row.points.shrink());
        let bytes = vector.iter().map(Row::bytes).sum();
        self.stack.push((vector, bytes));
        context.budget.resize(self.base_bytes + self.stack.iter().map(|(_, bytes)| bytes).sum::<usize>())
    }
}
