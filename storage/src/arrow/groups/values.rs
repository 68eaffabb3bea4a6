//! Columns as grouping sees them: numbers of 64 bits, or byte strings. A decimal of up to 18 digits is such a number.

use crate::arrow::block::Summary;
use crate::arrow::page::Form;
use arrow_array::cast::AsArray;
use arrow_array::types::{Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, BinaryArray, BooleanArray, Int64Array, UInt32Array};
use arrow_buffer::NullBuffer;
use arrow_schema::DataType;
use common::{Error, Result};
use std::sync::Arc;

/// Some rows of one column.
#[derive(Debug)]
pub(super) enum Values {
    /// Floats as their bits.
    Numbers(Int64Array),
    /// Row *i* has the entry `codes[i]`; without codes, entry *i*.
    Texts { entries: BinaryArray, codes: Option<UInt32Array> },
    /// The same number in all rows, or null in all.
    Same(Option<i64>),
    /// The statistics of all rows of a block, for a grouping without keys that does not sum this column.
    Summary(Summary),
}

impl Values {
    pub(super) fn of(form: Form) -> Result<Self> {
        Ok(match form {
            Form::Eights { values, nulls } => Self::Numbers(Int64Array::new(values.into(), nulls)),
            Form::Text(texts) => Self::Texts { entries: texts.into(), codes: None },
            Form::Dict { entries, codes } => match numbers(&entries) {
                Some(numbers) => Self::Numbers(codes.unary(|code| numbers.value(code as usize))),
                None => Self::Texts { entries: texts(&entries)?, codes: Some(codes) },
            },
            Form::Plain(array) => match numbers(&array) {
                Some(numbers) => Self::Numbers(numbers),
                None => Self::Texts { entries: texts(&array)?, codes: None },
            },
            Form::Absent => Self::Same(None),
        })
    }

    /// Which of so many rows have a value; `None`: all, or it is a summary.
    pub(super) fn nulls(&self, rows: usize) -> Option<NullBuffer> {
        match self {
            Self::Numbers(numbers) => numbers.nulls().cloned(),
            Self::Texts { entries, codes } => codes.as_ref().map_or(entries.nulls(), Array::nulls).cloned(),
            Self::Same(value) => value.is_none().then(|| NullBuffer::new_null(rows)),
            Self::Summary(_) => None,
        }
    }
}

fn texts(array: &ArrayRef) -> Result<BinaryArray> {
    let found = array.as_string_opt::<i32>().map(|texts| texts.clone().into()).or_else(|| array.as_binary_opt().cloned());
    found.ok_or_else(|| Error::internal(format!("a column of {} is grouped", array.data_type())))
}

fn numbers(array: &ArrayRef) -> Option<Int64Array> {
    Some(match array.data_type() {
        DataType::Int64 => array.as_primitive::<Int64Type>().clone(),
        DataType::Timestamp(..) => array.as_primitive::<TimestampMicrosecondType>().reinterpret_cast(),
        DataType::Date32 => array.as_primitive::<Date32Type>().unary(i64::from),
        DataType::Decimal128(..) => array.as_primitive::<Decimal128Type>().unary(|units| units as i64),
        DataType::Float64 => array.as_primitive::<Float64Type>().unary(|f| f.to_bits().cast_signed()),
        DataType::Boolean => Int64Array::from_unary(array.as_boolean(), i64::from),
        _ => return None,
    })
}

/// Numbers as the type that they came from.
pub(super) fn typed(numbers: Int64Array, ty: &DataType) -> ArrayRef {
    match ty {
        DataType::Timestamp(..) => Arc::new(numbers.reinterpret_cast::<TimestampMicrosecondType>()),
        DataType::Date32 => Arc::new(numbers.unary::<_, Date32Type>(|days| days as i32)),
        DataType::Decimal128(..) => Arc::new(numbers.unary::<_, Decimal128Type>(i128::from).with_data_type(ty.clone())),
        DataType::Float64 => Arc::new(numbers.unary::<_, Float64Type>(|bits| f64::from_bits(bits.cast_unsigned()))),
        DataType::Boolean => Arc::new(BooleanArray::from_unary(&numbers, |n| n != 0)),
        _ => Arc::new(numbers),
    }
}
