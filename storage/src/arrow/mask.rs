//! Which rows of a block pass a test: on whole arrays.

use super::check::{Check, Condition, total_order};
use super::page::{Column, Form, Rows};
use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow_buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow_schema::DataType;
use common::predicate::{Comparison, test_each};
use common::value::Value;
use common::{Error, Result};

/// If fewer than 1/n of the rows are left, even a cheap test is applied only to those.
const SPARSE_ROWS_DIVISOR: usize = 16;

/// As [`mask_column`], but the results for rows outside `among` are arbitrary.
pub(super) fn mask_among(check: &Check, column: &Column, rows: usize, among: Option<&BooleanBuffer>) -> Result<BooleanBuffer> {
    let is_costly = check.is_costly() && !matches!(column.form, Form::Dict { .. });
    let divisor = if is_costly { 2 } else { SPARSE_ROWS_DIVISOR };
    let Some(few) = among.filter(|among| among.count_set_bits() * divisor < rows).and_then(Rows::marked) else {
        return mask_column(check, column, rows);
    };
    Ok(few.spread(&mask_column(check, &Column::sound(column.form.pick(&few)?), few.len())?, rows))
}

/// Which of a column's `rows` rows pass.
pub(super) fn mask_column(check: &Check, column: &Column, rows: usize) -> Result<BooleanBuffer> {
    match &column.form {
        Form::Eights { values, nulls } => eights(check, values, nulls.as_ref()),
        Form::Text(array) => mask(check, array),
        Form::Plain(array) => mask(check, array),
        Form::Absent => Ok(all(check.passes(None), rows)),
        Form::Dict { entries, codes } => {
            if let Check::Null(wanted) = check {
                return Ok(nulls(*wanted, codes.nulls(), rows));
            }
            // Each entry once, then the rows by their codes.
            let passing = present(by_code(&mask(check, entries)?, codes.values()), codes.nulls());
            Ok(if check.passes(None) { &passing | &nulls(true, codes.nulls(), rows) } else { passing })
        }
    }
}

/// Which codes are those of passing entries.
fn by_code(passing: &BooleanBuffer, codes: &[u32]) -> BooleanBuffer {
    let mut first = passing.set_indices_u32();
    match (first.next(), first.next()) {
        (None, _) => all(false, codes.len()),
        (Some(one), None) => test_each(codes, |code| code == one),
        _ => {
            let passing: Vec<bool> = passing.iter().collect();
            test_each(codes, |code| passing[code as usize])
        }
    }
}

/// Which values of an array pass.
fn mask(check: &Check, array: &dyn Array) -> Result<BooleanBuffer> {
    let len = array.len();
    let passing = match (check, array.data_type()) {
        (Check::Null(wanted), _) => return Ok(nulls(*wanted, array.nulls(), len)),
        (Check::Text(test), DataType::Utf8) => return Ok(test.mask(array.as_string::<i32>())),
        (Check::Int(c), DataType::Int64) => numbers(c, array.as_primitive::<Int64Type>().values()),
        (Check::Int(c), DataType::Timestamp(..)) => numbers(c, array.as_primitive::<TimestampMicrosecondType>().values()),
        (Check::Int(c), DataType::Date32) => c.mask(array.as_primitive::<Date32Type>().values(), i64::from),
        (Check::Float(c), DataType::Float64) => c.mask(array.as_primitive::<Float64Type>().values(), total_order),
        (Check::Bool(c), DataType::Boolean) => {
            let values = array.as_boolean().values();
            match [false, true].map(|value| c.accepts_by(|v| value.cmp(v))) {
                [false, true] => values.clone(),
                [true, false] => !values,
                [both, _] => all(both, len),
            }
        }
        (Check::Bytes(c), DataType::Utf8) => {
            let texts = array.as_string::<i32>();
            byte_strings(c, len, |i| texts.value(i).as_bytes())
        }
        (Check::Bytes(c), DataType::Binary) => {
            let values = array.as_binary::<i32>();
            byte_strings(c, len, |i| values.value(i))
        }
        (Check::Wide(c), DataType::Decimal128(..)) => c.mask(array.as_primitive::<Decimal128Type>().values(), decimal_number),
        (Check::Wide(c), DataType::Utf8) => {
            let texts = array.as_string::<i32>();
            BooleanBuffer::collect_bool(len, |i| {
                let number = uuid_number(texts.value(i));
                c.accepts_by(|v| number.cmp(v))
            })
        }
        (check, ty) => return Err(Error::internal(format!("a test {check:?} on an array of {ty}"))),
    };
    Ok(present(passing, array.nulls()))
}

fn byte_strings<'a>(condition: &Condition<Vec<u8>>, len: usize, value: impl Fn(usize) -> &'a [u8]) -> BooleanBuffer {
    match condition {
        // Equality compares the lengths first.
        Condition::Compare(Comparison::Eq, v) => BooleanBuffer::collect_bool(len, |i| value(i) == v.as_slice()),
        Condition::Compare(Comparison::NotEq, v) => BooleanBuffer::collect_bool(len, |i| value(i) != v.as_slice()),
        _ => BooleanBuffer::collect_bool(len, |i| condition.accepts_by(|v| value(i).cmp(v.as_slice()))),
    }
}

fn decimal_number(units: i128) -> u128 {
    u128::from_be_bytes(Value::decimal_cell(units))
}

/// The hexadecimal digits of a UUID as one number. In ASCII, bit 6 marks a letter, whose low bits are its value minus 9.
fn uuid_number(text: &str) -> u128 {
    text.bytes().filter(|byte| *byte != b'-').fold(0, |number, digit| (number << 4) | u128::from((digit & 0x0F) + 9 * (digit >> 6)))
}

/// Which values of 8 bytes pass: the check says what they are.
fn eights(check: &Check, values: &Buffer, nulls: Option<&NullBuffer>) -> Result<BooleanBuffer> {
    let passing = match check {
        Check::Null(wanted) => return Ok(self::nulls(*wanted, nulls, values.typed_data::<i64>().len())),
        Check::Int(c) => numbers(c, values.typed_data()),
        Check::Float(c) => c.mask_integers(values.typed_data::<f64>(), total_order),
        Check::Wide(c) => match c.on_units() {
            Some(c) => numbers(&c, values.typed_data()),
            None => c.mask(values.typed_data::<i64>(), |units| decimal_number(i128::from(units))),
        },
        check => return Err(Error::internal(format!("a test {check:?} on values of 8 bytes"))),
    };
    Ok(present(passing, nulls))
}

fn numbers(condition: &Condition<i64>, values: &[i64]) -> BooleanBuffer {
    condition.mask_integers(values, |value| value)
}

/// Null passes no test but the one for it.
fn present(passing: BooleanBuffer, nulls: Option<&NullBuffer>) -> BooleanBuffer {
    match nulls {
        Some(nulls) => &passing & nulls.inner(),
        None => passing,
    }
}

fn nulls(wanted: bool, nulls: Option<&NullBuffer>, rows: usize) -> BooleanBuffer {
    match nulls {
        Some(nulls) if wanted => !nulls.inner(),
        Some(nulls) => nulls.inner().clone(),
        None => all(!wanted, rows),
    }
}

pub(super) fn all(value: bool, rows: usize) -> BooleanBuffer {
    if value { BooleanBuffer::new_set(rows) } else { BooleanBuffer::new_unset(rows) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_code_passes_as_its_entry(passing: [bool; 4], codes in prop::collection::vec(0u32..4, 0..70)) {
            let single = codes.iter().map(|code| passing[*code as usize]);
            prop_assert!(super::by_code(&passing.as_slice().into(), &codes).iter().eq(single));
        }
    }
}
