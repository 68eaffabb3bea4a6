//! Arithmetic, comparison and trim operators on two values.

use crate::context::{Context, Note, Notes};
use crate::error::Result;
use crate::histograms::{arithmetic, estimates};
use crate::syntax::Operator;
use crate::vector::{Arguments, Value, Vector, drop_names, map_values};

/// An operator whose first operand is the vector, or the "many" side of a match.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binary {
    pub operator: Operator,
    /// Whether it is a comparison without `bool`, which keeps or drops the sample.
    pub is_filter: bool,
    /// Whether the first operand is on the right in the query.
    pub is_swapped: bool,
}

impl Binary {
    pub fn keeps_name(&self) -> bool {
        self.is_filter || self.operator.is_trim()
    }

    /// A comparison gives 0 or 1. `None` if the operator is not defined for these values.
    #[inline]
    pub fn compute(&self, first: &Value, second: &Value, notes: &mut Notes) -> Option<Value> {
        let (left, right) = if self.is_swapped { (second, first) } else { (first, second) };
        match left.float().zip(right.float()).and_then(|(left, right)| self.operator.on_floats(left, right)) {
            Some(result) => Some(Value::Float(result)),
            None => on_histograms(self.operator, left, right, notes),
        }
    }

    /// The output for a result of [`Self::compute`]. A filter that passes returns `kept`.
    #[inline]
    pub fn output(&self, result: Value, kept: &Value) -> Option<Value> {
        if self.is_filter { (result.float() == Some(1.0)).then(|| kept.clone()) } else { Some(result) }
    }

    pub fn with_scalar(&self, mut vector: Vector, scalar: &Arguments, context: &mut Context) -> Result<Vector> {
        let (scalar, notes) = (&scalar.0[0], &mut context.notes);
        map_values(&mut vector, &mut context.budget, |step, value| {
            self.output(self.compute(&value, &Value::Float(scalar[step]), notes)?, &value)
        })?;
        if self.keeps_name() { Ok(vector) } else { drop_names(vector, context) }
    }
}

fn on_histograms(operator: Operator, left: &Value, right: &Value, notes: &mut Notes) -> Option<Value> {
    use Operator::*;
    use Value::{Float, Histogram};
    let result = match (left, operator, right) {
        (Histogram(a), Equal | NotEqual, Histogram(b)) => return Some(Float(f64::from(a.has_values_of(b) == (operator == Equal)))),
        (Histogram(a), Add, Histogram(b)) => arithmetic::add((**a).clone(), b, notes)?,
        (Histogram(a), Subtract, Histogram(b)) => arithmetic::subtract((**a).clone(), b, notes)?,
        (Histogram(a), Multiply, Float(b)) | (Float(b), Multiply, Histogram(a)) => arithmetic::multiply((**a).clone(), *b),
        (Histogram(a), Divide, Float(b)) => arithmetic::divide((**a).clone(), *b),
        (Histogram(a), KeepBelow | KeepAbove, Float(b)) => estimates::trim(a, *b, operator == KeepBelow),
        _ => {
            notes.insert(Note::WrongOperands);
            return None;
        }
    };
    Some(result.into())
}
