//! A parsed query with its parameters, and the constant expressions that depend only on those.

use crate::error::{Error, Result};
use crate::operators::pointwise;
use crate::syntax::{At, Expr, Operator, Shift};
use crate::time::{MAX_DURATION, MILLISECOND, Window, from_seconds, seconds};

#[derive(Debug)]
pub(crate) struct Query {
    pub(super) expr: Expr,
    /// How far an instant selector looks back for a sample. It must be positive.
    pub(super) lookback: i64,
    pub(super) start: i64,
    pub(super) end: i64,
    /// 0 in an instant query.
    pub(super) step: i64,
}

impl Query {
    /// The value of a function without arguments that is the same at all steps.
    pub(super) fn constant(&self, name: &str) -> Option<f64> {
        Some(match name {
            "pi" => std::f64::consts::PI,
            "start" => seconds(self.start),
            "end" => seconds(self.end),
            "step" => seconds(self.step),
            "range" => seconds(self.end - self.start),
            _ => return None,
        })
    }

    /// Without a range, the window is the lookback.
    pub(super) fn window(&self, range: Option<&Expr>, shift: &Shift) -> Result<Window> {
        let range = range.map_or(Ok(self.lookback), |range| self.positive_duration(range))?;
        let offset = shift.offset.as_ref().map_or(Ok(0), |offset| self.duration(offset))?;
        let at = shift.at.map(|at| match at {
            At::Start => self.start,
            At::End => self.end,
            At::Time(time) => time,
        });
        Ok(Window { range, offset, at })
    }

    pub(super) fn positive_duration(&self, expr: &Expr) -> Result<i64> {
        let duration = self.duration(expr)?;
        if duration > 0 { Ok(duration) } else { Err(Error::Invalid("a range or subquery step must be at least 1ms".into())) }
    }

    fn duration(&self, expr: &Expr) -> Result<i64> {
        let value = self.seconds(expr)?;
        if value.is_nan() || value.abs() > seconds(MAX_DURATION) {
            return Err(Error::Invalid(format!("the duration of {value} seconds is out of range: use at most 292 years")));
        }
        // Prometheus truncates the result of arithmetic.
        Ok(if matches!(expr.unwrapped(), Expr::Number { .. }) { from_seconds(value) } else { (value * 1e3) as i64 * MILLISECOND })
    }

    fn seconds(&self, expr: &Expr) -> Result<f64> {
        let value = match expr.unwrapped() {
            Expr::Number { value, .. } => Some(*value),
            Expr::Negation(inner) => Some(-self.seconds(inner)?),
            Expr::Binary(binary) if !binary.operator.is_comparison() => {
                let (left, right) = (self.seconds(&binary.left)?, self.seconds(&binary.right)?);
                if right == 0.0 && matches!(binary.operator, Operator::Divide | Operator::Modulo) {
                    return Err(Error::Invalid("a duration has a division by zero".into()));
                }
                binary.operator.on_floats(left, right)
            }
            Expr::Call(call) => match (&call.arguments[..], pointwise::named(call.name)) {
                ([a, b], Some(pick)) => Some(pick(self.seconds(a)?, [self.seconds(b)?; 2])),
                _ => self.constant(call.name),
            },
            _ => None,
        };
        value.ok_or_else(|| Error::Invalid("a duration may contain only numbers, arithmetic, step(), range(), min_of and max_of".into()))
    }
}
