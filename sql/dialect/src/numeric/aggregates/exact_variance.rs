//! Exact variances and standard deviations, which depend on no row order and can take a row back.
//!
//! The count, the sum and the sum of squares are unbounded integers, so nothing cancels before the result is rounded.

use crate::error::sql_error;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue, internal_datafusion_err, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use num_bigint::{BigInt, Sign};
use std::sync::Arc;

/// The function that gives [`ExactMoments::to_bytes`].
const STATE: &str = "moments_state";
const STATISTICS: [&str; 4] = ["var", "var_pop", "stddev", "stddev_pop"];

/// The exact form of the variance or standard deviation with this name.
#[must_use]
pub fn exact_variance(name: &str) -> Option<Arc<AggregateUDF>> {
    STATISTICS.into_iter().find(|known| *known == name).map(function)
}

/// The aggregate function that gives the moments of its values, as [`ExactMoments::to_bytes`].
#[must_use]
pub fn exact_moments_state() -> Arc<AggregateUDF> {
    function(STATE)
}

/// Whether it is a function of [`exact_variance`].
#[must_use]
pub fn is_exact_variance(function: &AggregateUDF) -> bool {
    function.inner().is::<ExactVariance>()
}

pub(super) fn functions() -> Vec<Arc<AggregateUDF>> {
    STATISTICS.into_iter().chain([STATE]).map(function).collect()
}

fn function(name: &'static str) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ExactVariance { name, signature: Signature::any(1, Volatility::Immutable) }))
}

/// The moments of some integers, floats, or units of decimals.
#[derive(Clone, Debug, Default)]
pub struct ExactMoments {
    count: i64,
    non_finite: i64,
    /// The values are multiplied by two to this power.
    shift: u64,
    sum: BigInt,
    squares: BigInt,
}

impl ExactMoments {
    /// Adds a value that is not null `weight` times.
    ///
    /// # Errors
    /// The values are not `int64`, `float64` or decimals.
    pub fn add(&mut self, values: &ArrayRef, row: usize, weight: i64) -> Result<()> {
        let (value, shift) = match values.data_type() {
            DataType::Int64 => (Some(values.as_primitive::<Int64Type>().value(row).into()), 0),
            DataType::Decimal128(..) => (Some(values.as_primitive::<Decimal128Type>().value(row).into()), 0),
            DataType::Float64 => as_fraction(values.as_primitive::<Float64Type>().value(row)),
            other => return internal_err!("values of type {other} have no exact variance"),
        };
        let (non_finite, value) = (if value.is_none() { weight } else { 0 }, value.unwrap_or_default());
        self.merge(Self { count: weight, non_finite, shift, squares: &value * &value * weight, sum: value * weight });
        Ok(())
    }

    fn merge(&mut self, mut other: Self) {
        if other.shift > self.shift {
            std::mem::swap(self, &mut other);
        }
        self.count += other.count;
        self.non_finite += other.non_finite;
        self.sum += other.sum << (self.shift - other.shift);
        self.squares += other.squares << (2 * (self.shift - other.shift));
    }

    /// Whether some values can have these moments.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        (0..=self.count).contains(&self.non_finite) && self.spread().sign() != Sign::Minus
    }

    fn spread(&self) -> BigInt {
        &self.squares * self.count - &self.sum * &self.sum
    }

    /// The stored form, which is the same for the same values: four numbers of 8 bytes, the sum, and the sum of squares.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let zeros = |number: &BigInt| number.trailing_zeros().unwrap_or(u64::MAX);
        let spare = self.shift.min(zeros(&self.sum)).min(zeros(&self.squares) / 2);
        let (sum, squares) = ((&self.sum >> spare).to_signed_bytes_le(), (&self.squares >> (2 * spare)).to_signed_bytes_le());
        let head = [self.count.cast_unsigned(), self.non_finite.cast_unsigned(), self.shift - spare, sum.len() as u64];
        head.into_iter().flat_map(u64::to_le_bytes).chain(sum).chain(squares).collect()
    }

    /// The inverse of [`Self::to_bytes`].
    ///
    /// # Errors
    /// The bytes are cut short.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self> {
        let cut = || internal_datafusion_err!("stored moments are cut short");
        let mut number = || bytes.split_off(..8).and_then(|word| word.try_into().ok()).map(u64::from_le_bytes).ok_or_else(cut);
        let (count, non_finite, shift, length) = (number()?.cast_signed(), number()?.cast_signed(), number()?, number()?);
        let (sum, squares) = bytes.split_at_checked(length as usize).ok_or_else(cut)?;
        Ok(Self { count, non_finite, shift, sum: BigInt::from_signed_bytes_le(sum), squares: BigInt::from_signed_bytes_le(squares) })
    }

    /// The result of the function `name` for values of type `input`.
    ///
    /// # Errors
    /// The variance exceeds the range of floats.
    pub fn finish(&self, name: &str, input: &DataType) -> Result<Option<f64>> {
        let freedom = self.count - i64::from(matches!(name, "var" | "stddev"));
        if freedom <= 0 || self.non_finite > 0 {
            return Ok((freedom > 0).then_some(f64::NAN));
        }
        let scale = if let DataType::Decimal128(_, scale) = input { u32::from(scale.unsigned_abs()) } else { 0 };
        let variance = quotient(self.spread(), (BigInt::from(10).pow(2 * scale) * self.count * freedom) << (2 * self.shift));
        if variance.is_infinite() {
            return Err(sql_error!(NumericValueOutOfRange, "value out of range: {name} overflows double precision"));
        }
        Ok(Some(if matches!(name, "stddev" | "stddev_pop") { variance.sqrt() } else { variance }))
    }
}

/// A finite float as an integer, and the power of two that divides it.
fn as_fraction(value: f64) -> (Option<BigInt>, u64) {
    if !value.is_finite() || value == 0.0 {
        return (value.is_finite().then(BigInt::default), 0);
    }
    let bits = value.abs().to_bits().cast_signed();
    let (biased, fraction) = (bits >> 52, bits & ((1 << 52) - 1));
    let digits = if biased == 0 { fraction } else { fraction | (1 << 52) };
    let (digits, exponent) = (BigInt::from(if value < 0.0 { -digits } else { digits }), biased.max(1) - 1075);
    (Some(digits << exponent.max(0)), exponent.min(0).unsigned_abs())
}

/// The nearest float to the quotient of a number that is not negative and a positive one.
fn quotient(dividend: BigInt, divisor: BigInt) -> f64 {
    let exponent = dividend.bits() as i32 - divisor.bits() as i32 - 64;
    let (dividend, divisor) = (dividend << (-exponent).max(0), divisor << exponent.max(0));
    // The lowest bit tells a remainder from a tie.
    let digits = u128::try_from(&dividend / &divisor).unwrap_or(0) | u128::from((dividend % divisor).sign() != Sign::NoSign);
    digits as f64 * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactVariance {
    name: &'static str,
    signature: Signature,
}

impl AggregateUDFImpl for ExactVariance {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.name == STATE { DataType::LargeBinary } else { DataType::Float64 })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "moments"), DataType::LargeBinary, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(State { name: self.name, input: args.expr_fields[0].data_type().clone(), moments: ExactMoments::default() }))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

#[derive(Debug)]
struct State {
    name: &'static str,
    input: DataType,
    moments: ExactMoments,
}

impl Accumulator for State {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        (0..values[0].len()).filter(|row| values[0].is_valid(*row)).try_for_each(|row| self.moments.add(&values[0], row, 1))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0]
            .as_binary::<i64>()
            .iter()
            .flatten()
            .try_for_each(|state| ExactMoments::from_bytes(state).map(|other| self.moments.merge(other)))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(Some(self.moments.to_bytes()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if self.name == STATE { Ok(self.state()?.remove(0)) } else { self.moments.finish(self.name, &self.input).map(ScalarValue::Float64) }
    }

    fn size(&self) -> usize {
        size_of::<Self>() + (self.moments.sum.bits() + self.moments.squares.bits()) as usize / 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::Float64Array;

    #[test]
    fn nothing_cancels_and_a_value_leaves_no_trace() {
        let values: ArrayRef = Arc::new(Float64Array::from(vec![1e9 + 0.25, 1e9 + 0.5, 1e9 + 0.75, -1e300, 5e-324, f64::NAN]));
        let mut moments = ExactMoments::default();
        (0..3).for_each(|row| moments.add(&values, row, 1).unwrap());
        let before = moments.to_bytes();
        (3..5).for_each(|row| moments.add(&values, row, 2).unwrap());
        assert!(moments.finish("var", &DataType::Float64).is_err());
        moments.add(&values, 5, 2).unwrap();
        assert!(moments.finish("var", &DataType::Float64).unwrap().unwrap().is_nan());
        (3..6).for_each(|row| moments.add(&values, row, -2).unwrap());
        assert_eq!(moments.to_bytes(), before);
        let finish = |name| ExactMoments::from_bytes(&before).unwrap().finish(name, &DataType::Float64).unwrap();
        assert_eq!(["var", "stddev", "var_pop"].map(finish), [0.0625, 0.25, 0.125 / 3.0].map(Some));
    }
}
