//! Column provenance: the input columns from which a projection copies a value. Lookups pass their keys down along it.

use crate::error::Result;
use crate::probe::Probe;
use crate::rows::{Encoded, take_columns};
use crate::tree::{Scalar, position_of};
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;

/// An expression's value always equals one of these, apart from a reversible cast. `coalesce(a, b, 0)` has two columns and a literal.
#[derive(Debug, Default)]
pub(crate) struct Provenance {
    pub columns: Vec<usize>,
    pub literals: Vec<ScalarValue>,
}

impl Provenance {
    /// `None` if the expression computes new values.
    pub fn of(scalar: &Scalar, input: &Schema) -> Option<Self> {
        let mut sources = Self::default();
        sources.add(&scalar.logical, input)?;
        Some(sources)
    }

    /// The one column that the expression always equals.
    pub fn only_column(&self) -> Option<usize> {
        match (self.columns.as_slice(), self.literals.as_slice()) {
            ([column], []) => Some(*column),
            _ => None,
        }
    }

    fn add(&mut self, expr: &Expr, input: &Schema) -> Option<()> {
        match expr {
            Expr::Literal(value, _) => self.literals.push(value.clone()),
            Expr::Case(case) => {
                case.when_then_expr.iter().try_for_each(|(_, value)| self.add(value, input))?;
                self.add(case.else_expr.as_deref().unwrap_or(&Expr::Literal(ScalarValue::Null, None)), input)?;
            }
            Expr::Cast(converted) => {
                let column = position_of(&converted.expr)?;
                is_reversible(input.field(column).data_type(), converted.field.data_type()).then(|| self.add_column(column))?;
            }
            // The dialect's function that turns -0 into 0, which a probe does not tell apart.
            Expr::ScalarFunction(call)
                if call.name() == "unsigned_zero" && input.field(position_of(call.args.first()?)?).data_type().is_floating() =>
            {
                self.add(&call.args[0], input)?;
            }
            other => self.add_column(position_of(other)?),
        }
        Some(())
    }

    fn add_column(&mut self, column: usize) {
        if !self.columns.contains(&column) {
            self.columns.push(column);
        }
    }

    /// For each key, whether it equals one of the literals.
    pub fn among_literals(&self, keys: &ArrayRef) -> Result<Vec<bool>> {
        let encode = |value: &ScalarValue| Encoded::keys(&[cast(&value.to_array()?, keys.data_type())?], 1);
        let literals = self.literals.iter().map(encode).collect::<Result<Vec<_>>>()?;
        let keys = Encoded::keys(std::slice::from_ref(keys), keys.len())?;
        Ok(keys.iter().map(|key| literals.iter().any(|literal| literal.get(0) == key)).collect())
    }
}

/// Whether casting to `to` and back gives every value again.
fn is_reversible(from: &DataType, to: &DataType) -> bool {
    use DataType::{Date32, Decimal128, Timestamp};
    match (from, to) {
        (Decimal128(_, from), Decimal128(_, to)) => to >= from,
        (_, Decimal128(_, scale)) => from.is_integer() && *scale >= 0,
        (Date32, Timestamp(_, None)) => true,
        _ => (from.is_integer() && (to.is_integer() || to.is_string())) || (from.is_string() && to.is_string()),
    }
}

/// A probe of these columns of `input`, from keys that were cast from them. Keys that no value is cast to may be dropped.
pub(crate) fn uncast(columns: Vec<usize>, keys: &[ArrayRef], count: usize, input: &Schema) -> Result<Probe> {
    let (mut original, mut is_lost) = (Vec::new(), vec![false; count]);
    for (&column, keys) in columns.iter().zip(keys) {
        let back = cast(keys, input.field(column).data_type())?;
        if back.null_count() != keys.null_count() {
            is_lost.iter_mut().enumerate().for_each(|(key, is_lost)| *is_lost |= back.is_null(key) && keys.is_valid(key));
        }
        original.push(back);
    }
    let kept: Vec<u32> = (0..).zip(is_lost).filter(|(_, is_lost)| !is_lost).map(|(key, _)| key).collect();
    Probe::new(columns, &take_columns(&original, &kept)?, kept.len())
}
