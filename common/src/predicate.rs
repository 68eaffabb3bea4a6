//! Conditions on single columns of typed rows, as scans take them.

mod key_set;
mod text;
mod top_n;

pub use key_set::KeySet;
pub use text::{Pattern, TextRule, TextTest};
pub use top_n::TopN;

use crate::value::Value;
use arrow::buffer::{BooleanBuffer, Buffer};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// One condition on one column.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Predicate {
    /// A key part, a declared column, or `row_key` of a table without key parts.
    pub column: String,
    /// What must hold.
    pub test: Test,
}

/// What must hold of a value. Only [`Test::IsNull`] and [`Test::Text`] can pass null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Test {
    /// Compares the column with this value. Floats compare in IEEE 754's total order, except that -0 equals 0, as in SQL. Text and
    /// JSON compare by bytes. A decimal must have the scale of its column. The column's type must be
    /// [comparable](crate::value::ValueType::is_comparable).
    Compare(Comparison, Value),
    /// Equal to one of these.
    In(Vec<Value>),
    /// Null.
    IsNull,
    /// Not null.
    IsNotNull,
    /// A test of a string, or of a member of a JSON object.
    Text(TextTest),
}

/// How a value compares with another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `=`
    Eq,
    /// `<>`
    NotEq,
    /// `<`
    Lt,
    /// `<=`
    LtEq,
    /// `>`
    Gt,
    /// `>=`
    GtEq,
}

impl Comparison {
    /// Whether a value with this order against the given one passes.
    #[must_use]
    pub fn accepts(self, order: Ordering) -> bool {
        match self {
            Self::Eq => order == Ordering::Equal,
            Self::NotEq => order != Ordering::Equal,
            Self::Lt => order == Ordering::Less,
            Self::LtEq => order != Ordering::Greater,
            Self::Gt => order == Ordering::Greater,
            Self::GtEq => order != Ordering::Less,
        }
    }
}

/// One bit for each value: whether it passes `test`.
///
/// The results of 64 values are first stored as bytes, which the compiler vectorizes. A multiplication then packs eight of those.
#[must_use]
pub fn test_each<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    const PACK: u64 = 0x0102_0408_1020_4080;
    let word = |values: &[T]| {
        let mut results = [0_u8; 64];
        results.iter_mut().zip(values).for_each(|(result, value)| *result = u8::from(test(*value)));
        let byte = |eight: &[u8; 8]| u64::from_le_bytes(*eight).wrapping_mul(PACK) >> 56;
        results.as_chunks::<8>().0.iter().enumerate().fold(0_u64, |word, (at, eight)| word | (byte(eight) << (8 * at))).to_le()
    };
    let (whole, rest) = values.as_chunks::<64>();
    let mut words: Vec<u64> = Vec::with_capacity(whole.len() + 1);
    words.extend(whole.iter().map(|values| word(values.as_slice())));
    words.push(word(rest));
    BooleanBuffer::new(Buffer::from_vec(words), 0, values.len())
}

impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let column = &self.column;
        match &self.test {
            Test::Compare(comparison, value) => write!(f, "{column} {comparison} {value:?}"),
            Test::In(values) => write!(f, "{column} in {} values", values.len()),
            Test::IsNull => write!(f, "{column} is null"),
            Test::IsNotNull => write!(f, "{column} is not null"),
            Test::Text(test) => write!(f, "{column}{test}"),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Eq => "=",
            Self::NotEq => "<>",
            Self::Lt => "<",
            Self::LtEq => "<=",
            Self::Gt => ">",
            Self::GtEq => ">=",
        })
    }
}
