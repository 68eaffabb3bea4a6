//! The walk over the syntax tree, which gives each node its evaluation times.

use super::operation::{Instruction, Operation, Plan, Selection, Shape, Transform};
use super::query::Query;
use crate::context::{Note, Notes};
use crate::error::{Error, Result};
use crate::range::{RangeCall, RangeFunction};
use crate::syntax::{Expr, Selector, Subquery, parse};
use crate::time::{Grid, MINUTE, Window};
use crate::vector::ABSENT;
use series_model::InclusiveTimeRange;

/// As in Prometheus.
const MAX_STEPS: i64 = 11_000;
const MAX_SUBQUERY_STEPS: i64 = 1_000_000;
/// Prometheus's default `evaluation_interval`.
const DEFAULT_SUBQUERY_STEP: i64 = MINUTE;
/// Chains of operators nest without parentheses.
const MAX_DEPTH: usize = 256;

impl Plan {
    /// Plans an instant query. The arguments are results of [`parse_time`](crate::parse_time) and
    /// [`parse_duration`](crate::parse_duration).
    pub fn instant(text: &str, time: i64, lookback: i64) -> Result<Self> {
        let query = Query { expr: parse(text)?, lookback, start: time, end: time, step: 0 };
        let (mut planner, mut grid) = (Planner::new(&query), Grid { start: time, step: 1, len: 1 });
        let shape = match query.expr.unwrapped() {
            Expr::Text(text) => Shape::Text(text.clone()),
            Expr::Selector(selector) if selector.range.is_some() => {
                let (selection, _) = planner.selection(selector, grid)?;
                planner.emit(Operation::Samples(selection), 0, grid);
                Shape::Samples
            }
            Expr::Subquery(subquery) => {
                (_, grid) = planner.subquery(subquery, grid)?;
                Shape::Subquery
            }
            expr => {
                planner.expression(expr, grid)?;
                if expr.is_scalar() { Shape::Scalar } else { Shape::Vector }
            }
        };
        let Planner { instructions, notes, .. } = planner;
        Ok(Self { query, instructions, notes, shape, grid })
    }

    /// Plans a range query.
    pub fn range(text: &str, start: i64, end: i64, step: i64, lookback: i64) -> Result<Self> {
        if end < start {
            return Err(Error::Invalid("the end of the query is before its start: swap them".into()));
        }
        if step <= 0 {
            return Err(Error::Invalid("the step must be at least 1ms".into()));
        }
        let steps = (end - start) / step;
        if steps > MAX_STEPS {
            return Err(Error::Invalid(format!("the query has {steps} steps, and the limit is 11,000 points per series: raise the step")));
        }
        let (query, grid) = (Query { expr: parse(text)?, lookback, start, end, step }, Grid { start, step, len: steps as usize + 1 });
        let (instructions, notes) = query.compile(grid)?;
        Ok(Self { query, instructions, notes, shape: Shape::Matrix, grid })
    }
}

impl Query {
    /// Plans some steps of a range query.
    pub fn compile(&self, grid: Grid) -> Result<(Vec<Instruction>, Notes)> {
        let mut planner = Planner::new(self);
        planner.expression(&self.expr, grid)?;
        Ok((planner.instructions, planner.notes))
    }
}

pub(super) struct Planner<'a> {
    pub query: &'a Query,
    pub instructions: Vec<Instruction>,
    pub notes: Notes,
    depth: usize,
}

impl<'a> Planner<'a> {
    fn new(query: &'a Query) -> Self {
        Self { query, instructions: Vec::new(), notes: Notes::new(), depth: 0 }
    }

    pub fn emit(&mut self, operation: Operation, scalars: usize, grid: Grid) {
        self.instructions.push(Instruction { operation, scalars, grid });
    }

    /// Plans a scalar or an instant vector.
    pub fn expression(&mut self, expr: &Expr, grid: Grid) -> Result<()> {
        if self.depth == MAX_DEPTH {
            return Err(Error::Invalid(format!("the query chains more than {MAX_DEPTH} operations: split it into smaller queries")));
        }
        self.depth += 1;
        match expr.unwrapped() {
            Expr::Number { value, .. } => self.emit(Operation::Constant(*value), 0, grid),
            Expr::Selector(selector) if selector.range.is_none() => {
                self.range_call("a selector", RangeFunction::Latest, expr, &[], grid)?
            }
            Expr::Negation(inner) => self.negation(inner, grid)?,
            Expr::Binary(binary) => self.binary(binary, grid)?,
            Expr::Call(call) => match &call.grouping {
                Some(by) => self.aggregate(call, by, grid)?,
                None => self.call(call, grid)?,
            },
            other => return Err(wrong_type(other, "a scalar or an instant vector")),
        }
        self.depth -= 1;
        Ok(())
    }

    pub fn emit_with(&mut self, operation: Operation, scalars: &[&Expr], grid: Grid) -> Result<()> {
        scalars.iter().try_for_each(|scalar| self.expression(scalar, grid))?;
        self.emit(operation, scalars.len(), grid);
        Ok(())
    }

    /// Plans a range function on a selector or a subquery.
    pub fn range_call(&mut self, name: &'static str, function: RangeFunction, input: &Expr, scalars: &[&Expr], grid: Grid) -> Result<()> {
        // `absent_over_time` discards its input, so equal labels under different names are no error.
        let call = |window| RangeCall { name, function, window, keeps_name: function.keeps_name() || name == "absent_over_time" };
        let (selection, window) = match input.unwrapped() {
            Expr::Selector(selector) => self.selection(selector, grid)?,
            Expr::Subquery(subquery) => {
                let (window, inner) = self.subquery(subquery, grid)?;
                return self.emit_with(Operation::Transform(Transform::Subquery(call(window), inner)), scalars, grid);
            }
            other => return Err(wrong_type(other, "a range vector")),
        };
        self.emit_with(Operation::Scan(selection, call(window), None), scalars, grid)
    }

    fn selection(&self, selector: &Selector, grid: Grid) -> Result<(Selection, Window)> {
        let window = self.query.window(selector.range.as_ref(), &selector.shift)?;
        let (min, max) = window.span(grid);
        Ok((Selection { matchers: selector.matchers.clone(), times: InclusiveTimeRange { min, max } }, window))
    }

    /// Plans the inner expression at the multiples of its step that any window contains.
    fn subquery(&mut self, subquery: &Subquery, grid: Grid) -> Result<(Window, Grid)> {
        let window = self.query.window(Some(&subquery.range), &subquery.shift)?;
        let step = subquery.step.as_ref().map_or(Ok(DEFAULT_SUBQUERY_STEP), |step| self.query.positive_duration(step))?;
        let (from, to) = window.span(grid);
        let start = from + (-from).rem_euclid(step);
        let steps = (to - start).div_euclid(step) + 1;
        if steps > MAX_SUBQUERY_STEPS {
            return Err(Error::Execution(format!("a subquery has {steps} steps, and the limit is {MAX_SUBQUERY_STEPS}: raise its step")));
        }
        let (inner, planned) = (Grid { start, step, len: steps.max(1) as usize }, self.instructions.len());
        self.expression(&subquery.inner, inner)?;
        if steps == 0 {
            self.instructions.truncate(planned);
            self.emit(Operation::Constant(ABSENT), 0, inner);
        }
        Ok((window, inner))
    }

    /// Annotates a use of the metric name, if an instruction from `first` on drops it and no later one sets it.
    pub fn expect_names(&mut self, first: usize) {
        if self.instructions[first..].iter().rev().find_map(|instruction| instruction.operation.drops_names()) == Some(true) {
            self.notes.insert(Note::DroppedName);
        }
    }

    /// The name of a label that a function creates.
    pub fn label_name(&self, expr: &Expr) -> Result<String> {
        let name = string(expr)?;
        if name.is_empty() { Err(Error::Execution("invalid label name \"\": it must not be empty".into())) } else { Ok(name) }
    }
}

fn wrong_type(expr: &Expr, expected: &str) -> Error {
    Error::Invalid(format!("invalid expression type \"{}\": expected {expected}", expr.value_type()))
}

pub(super) fn string(expr: &Expr) -> Result<String> {
    match expr.unwrapped() {
        Expr::Text(text) => Ok(text.clone()),
        other => Err(wrong_type(other, "a string")),
    }
}
