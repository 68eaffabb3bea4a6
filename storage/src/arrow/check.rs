//! A predicate's test in the form in which it is run: against one value, or a whole page of them.

use arrow_buffer::BooleanBuffer;
use common::key::PartRef;
use common::predicate::{Comparison, Test, TextTest, test_each};
use common::value::{Value, ValueType};
use common::{Error, Result};
use std::cmp::Ordering;

/// A test on values of one type.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Check {
    /// Whether null is what is wanted.
    Null(bool),
    /// Integers, instants and days.
    Int(Condition<i64>),
    /// Floats by their [`total_order`].
    Float(Condition<i64>),
    Bool(Condition<bool>),
    /// Text, JSON and bytes.
    Bytes(Condition<Vec<u8>>),
    /// Decimals and UUIDs, by their cells as [`wide`] numbers.
    Wide(Condition<u128>),
    /// A pattern on text, or a test of a JSON member.
    Text(TextTest),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Condition<T> {
    Compare(Comparison, T),
    /// Sorted.
    In(Vec<T>),
    /// Two comparisons, such as the ends of a range.
    Both([(Comparison, T); 2]),
}

/// Integers that sort as floats do in IEEE 754's total order, except that -0 equals 0, as in SQL.
pub(super) fn total_order(f: f64) -> i64 {
    let bits = if f == 0.0 { 0 } else { f.to_bits() as i64 };
    bits ^ (((bits >> 63) as u64) >> 1) as i64
}

/// A cell of 16 bytes as a big-endian number.
pub(super) fn wide(cell: &[u8]) -> Option<u128> {
    cell.try_into().ok().map(u128::from_be_bytes)
}

impl<T: Ord> Condition<T> {
    fn of(test: &Test, value: impl Fn(&Value) -> Option<T>) -> Option<Self> {
        Some(match test {
            Test::Compare(comparison, v) => Self::Compare(*comparison, value(v)?),
            Test::In(list) => {
                let mut list = list.iter().map(value).collect::<Option<Vec<_>>>()?;
                list.sort();
                Self::In(list)
            }
            Test::IsNull | Test::IsNotNull | Test::Text(_) => return None,
        })
    }

    /// Whether a value with this order against a given one passes.
    pub(super) fn accepts_by(&self, order: impl Fn(&T) -> Ordering) -> bool {
        match self {
            Self::Both(both) => both.iter().all(|(comparison, v)| comparison.accepts(order(v))),
            Self::Compare(comparison, v) => comparison.accepts(order(v)),
            // The list is sorted; the order of the value against its items is the reverse of theirs against it.
            Self::In(list) => list.binary_search_by(|v| order(v).reverse()).is_ok(),
        }
    }

    /// Whether some value of `[lowest, highest]`, given by their orders, may pass.
    pub(super) fn may_pass(&self, lowest: impl Fn(&T) -> Ordering, highest: impl Fn(&T) -> Ordering) -> bool {
        let inside = |v: &T| lowest(v) != Ordering::Greater && highest(v) != Ordering::Less;
        let may_hold = |comparison: Comparison, v: &T| match comparison {
            Comparison::Eq => inside(v),
            Comparison::NotEq => lowest(v) != Ordering::Equal || highest(v) != Ordering::Equal,
            Comparison::Lt | Comparison::LtEq => comparison.accepts(lowest(v)),
            Comparison::Gt | Comparison::GtEq => comparison.accepts(highest(v)),
        };
        match self {
            Self::In(list) => list.iter().any(inside),
            Self::Compare(comparison, v) => may_hold(*comparison, v),
            Self::Both(both) => both.iter().all(|(comparison, v)| may_hold(*comparison, v)),
        }
    }
}

impl<T: Ord + Copy> Condition<T> {
    /// Whether every value of `[lowest, highest]` passes.
    pub(super) fn all_pass(&self, lowest: &T, highest: &T) -> bool {
        let passes = |value: &T| self.accepts_by(|v| value.cmp(v));
        match self {
            Self::In(_) => lowest == highest && passes(lowest),
            Self::Compare(Comparison::NotEq, v) => v < lowest || highest < v,
            Self::Both(both) => both.iter().all(|(comparison, v)| Self::Compare(*comparison, *v).all_pass(lowest, highest)),
            Self::Compare(..) => passes(lowest) && passes(highest),
        }
    }

    fn and(&self, other: &Self) -> Option<Self> {
        let (&Self::Compare(first, a), &Self::Compare(second, b)) = (self, other) else { return None };
        Some(Self::Both([(first, a), (second, b)]))
    }

    /// Which values pass, by their keys.
    pub(super) fn mask<V: Copy>(&self, values: &[V], key: impl Fn(V) -> T) -> BooleanBuffer {
        match *self {
            Self::Compare(Comparison::Eq, v) => test_each(values, |value| key(value) == v),
            Self::Compare(Comparison::NotEq, v) => test_each(values, |value| key(value) != v),
            Self::Compare(Comparison::Lt, v) => test_each(values, |value| key(value) < v),
            Self::Compare(Comparison::LtEq, v) => test_each(values, |value| key(value) <= v),
            Self::Compare(Comparison::Gt, v) => test_each(values, |value| key(value) > v),
            Self::Compare(Comparison::GtEq, v) => test_each(values, |value| key(value) >= v),
            Self::Both(_) => test_each(values, |value| self.accepts_by(|v| key(value).cmp(v))),
            Self::In(ref list) => test_each(values, |value| list.binary_search(&key(value)).is_ok()),
        }
    }
}

impl Condition<i64> {
    /// As [`Self::mask`]. A range takes one unsigned comparison, which is twice as fast as a single signed one on baseline x86-64.
    pub(super) fn mask_integers<V: Copy>(&self, values: &[V], key: impl Fn(V) -> i64) -> BooleanBuffer {
        let range = match *self {
            Self::Compare(comparison, v) => passing_range((comparison, v)),
            Self::Both([a, b]) => passing_range(a).zip(passing_range(b)).map(|(a, b)| (a.0.max(b.0), a.1.min(b.1))),
            Self::In(_) => None,
        };
        let Some((lowest, highest)) = range.filter(|(lowest, highest)| lowest <= highest) else { return self.mask(values, key) };
        let span = highest.abs_diff(lowest);
        test_each(values, |value| key(value).wrapping_sub(lowest).cast_unsigned() <= span)
    }
}

/// The lowest and the highest integer that pass, if all between them do.
fn passing_range((comparison, v): (Comparison, i64)) -> Option<(i64, i64)> {
    Some(match comparison {
        Comparison::Eq => (v, v),
        Comparison::NotEq => return None,
        Comparison::Lt => (i64::MIN, v.checked_sub(1)?),
        Comparison::LtEq => (i64::MIN, v),
        Comparison::Gt => (v.checked_add(1)?, i64::MAX),
        Comparison::GtEq => (v, i64::MAX),
    })
}

impl Condition<u128> {
    /// The same condition on the units of decimals, if its constants fit 64 bits.
    pub(super) fn on_units(&self) -> Option<Condition<i64>> {
        let units = |cell: &u128| i64::try_from(Value::decimal_units(cell.to_be_bytes())).ok();
        Some(match self {
            Self::Compare(comparison, cell) => Condition::Compare(*comparison, units(cell)?),
            Self::Both([(first, a), (second, b)]) => Condition::Both([(*first, units(a)?), (*second, units(b)?)]),
            Self::In(list) => Condition::In(list.iter().map(units).collect::<Option<_>>()?),
        })
    }
}

impl Check {
    /// The test on a column of this type.
    ///
    /// # Errors
    /// `InvalidArgument` if it compares with a value of another type.
    pub(super) fn new(test: &Test, ty: ValueType) -> Result<Self> {
        if let Test::IsNull | Test::IsNotNull = test {
            return Ok(Self::Null(*test == Test::IsNull));
        }
        if let (Test::Text(test), ValueType::String | ValueType::Json) = (test, ty) {
            return Ok(Self::Text(test.clone()));
        }
        let check = match ty {
            ValueType::Int64 | ValueType::Timestamp | ValueType::Date => Condition::of(test, |v| int(ty, v)).map(Self::Int),
            ValueType::Float64 => {
                Condition::of(test, |v| if let Value::Float64(f) = v { Some(total_order(*f)) } else { None }).map(Self::Float)
            }
            ValueType::Bool => Condition::of(test, |v| if let Value::Bool(b) = v { Some(*b) } else { None }).map(Self::Bool),
            ValueType::String | ValueType::Json | ValueType::Bytes => Condition::of(test, |v| bytes(ty, v)).map(Self::Bytes),
            ValueType::Decimal { .. } | ValueType::Uuid => Condition::of(test, |v| wide_value(ty, v)).map(Self::Wide),
            ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => {
                return Err(Error::invalid(format!("its type is {ty}, which a scan can only test for null")));
            }
        };
        check.ok_or_else(|| Error::invalid(format!("its type is {ty}, but {test:?} compares it with a value of another type")))
    }

    /// One check for two of the same column, if it takes only one pass over the values.
    pub(super) fn and(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => a.and(b).map(Self::Int),
            (Self::Float(a), Self::Float(b)) => a.and(b).map(Self::Float),
            (Self::Wide(a), Self::Wide(b)) => a.and(b).map(Self::Wide),
            _ => None,
        }
    }

    /// Whether testing a value costs much more than copying it.
    pub(super) fn is_costly(&self) -> bool {
        matches!(self, Self::Text(_))
    }

    /// Whether a value passes.
    pub(super) fn passes(&self, value: Option<PartRef<'_>>) -> bool {
        match (self, value) {
            (Self::Null(wanted), value) => value.is_none() == *wanted,
            (Self::Text(test), None) => test.accepts_null,
            (Self::Text(test), Some(PartRef::Text(text))) => test.passes(Some(text)),
            (_, None) => false,
            (Self::Int(c), Some(PartRef::Int(n))) => c.accepts_by(|v| n.cmp(v)),
            (Self::Float(c), Some(PartRef::Float(f))) => c.accepts_by(|v| total_order(f).cmp(v)),
            (Self::Bool(c), Some(PartRef::Bool(b))) => c.accepts_by(|v| b.cmp(v)),
            (Self::Bytes(c), Some(PartRef::Text(s))) => c.accepts_by(|v| s.as_bytes().cmp(v)),
            (Self::Bytes(c), Some(PartRef::Bytes(b))) => c.accepts_by(|v| b.cmp(v)),
            (Self::Wide(c), Some(PartRef::Bytes(cell))) => wide(cell).is_some_and(|n| c.accepts_by(|v| n.cmp(v))),
            // A check is made for its column's type.
            (_, Some(_)) => false,
        }
    }
}

fn int(ty: ValueType, value: &Value) -> Option<i64> {
    match (ty, value) {
        (ValueType::Int64, Value::Int64(n)) => Some(*n),
        (ValueType::Timestamp, Value::Timestamp(t)) => Some(t.0),
        (ValueType::Date, Value::Date(d)) => Some(i64::from(*d)),
        _ => None,
    }
}

fn wide_value(ty: ValueType, value: &Value) -> Option<u128> {
    match (ty, value) {
        (ValueType::Decimal { scale, .. }, Value::Decimal { units, scale: given, .. }) if scale == *given => {
            wide(&Value::decimal_cell(*units))
        }
        (ValueType::Uuid, Value::Uuid(bytes)) => wide(bytes),
        _ => None,
    }
}

fn bytes(ty: ValueType, value: &Value) -> Option<Vec<u8>> {
    match (ty, value) {
        (ValueType::String | ValueType::Json, Value::String(s) | Value::Json(s)) => Some(s.as_bytes().to_vec()),
        (ValueType::Bytes, Value::Bytes(b)) => Some(b.to_vec()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ALL: [Comparison; 6] = [Comparison::Eq, Comparison::NotEq, Comparison::Lt, Comparison::LtEq, Comparison::Gt, Comparison::GtEq];

    fn condition() -> impl Strategy<Value = Condition<i64>> {
        let compare = (prop::sample::select(ALL.to_vec()), 0i64..6).prop_map(|(c, v)| Condition::Compare(c, v));
        let list = prop::collection::vec(0i64..6, 0..4).prop_map(|mut list| {
            list.sort_unstable();
            Condition::In(list)
        });
        prop_oneof![compare, list]
    }

    /// Few values have narrow bounds, and many fill several words of a mask.
    fn values() -> impl Strategy<Value = Vec<i64>> {
        prop_oneof![prop::collection::vec(0i64..6, 1..4), prop::collection::vec(0i64..6, 1..140)]
    }

    proptest! {
        #[test]
        fn masks_statistics_and_single_values_agree(condition in condition(), values in values()) {
            let single: Vec<_> = values.iter().map(|n| condition.accepts_by(|v| n.cmp(v))).collect();
            let mask = condition.mask(&values, |value| value);
            prop_assert_eq!(mask.iter().collect::<Vec<_>>(), single.clone());
            let (lowest, highest) = (values.iter().min().unwrap(), values.iter().max().unwrap());
            prop_assert!(!condition.all_pass(lowest, highest) || !single.contains(&false));
            if single.contains(&true) {
                prop_assert!(condition.may_pass(|v| lowest.cmp(v), |v| highest.cmp(v)));
            }
        }

        #[test]
        fn floats_sort_in_total_order(a: f64, b: f64) {
            prop_assert_eq!(total_order(a).cmp(&total_order(b)), if a == b { Ordering::Equal } else { a.total_cmp(&b) });
        }
    }

    #[test]
    fn a_value_of_another_type_is_refused() {
        let e = Check::new(&Test::Compare(Comparison::Eq, Value::Int64(1)), ValueType::String).unwrap_err();
        assert!(e.message.contains("string") && e.message.contains("Int64(1)"), "{e}");
        assert!(Check::new(&Test::In(vec![Value::Bool(true), Value::Int64(1)]), ValueType::Bool).is_err());
    }

    #[test]
    fn negative_zero_equals_zero() {
        for (literal, value) in [(0.0, -0.0), (-0.0, 0.0)] {
            let passes = |comparison| {
                let check = Check::new(&Test::Compare(comparison, Value::Float64(literal)), ValueType::Float64).unwrap();
                check.passes(Some(PartRef::Float(value)))
            };
            assert_eq!(ALL.map(passes), [true, false, false, true, false, true]);
        }
    }

    #[test]
    fn null_passes_only_the_test_for_null() {
        for test in [Test::IsNotNull, Test::In(vec![]), Test::Compare(Comparison::NotEq, Value::Int64(1))] {
            assert!(!Check::new(&test, ValueType::Int64).unwrap().passes(None));
        }
        assert!(Check::new(&Test::IsNull, ValueType::Int64).unwrap().passes(None));
    }
}
