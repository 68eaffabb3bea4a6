//! Output typing: the Arrow field of a result column goes in, and the type under which a derived table stores it comes out.

use common::value::{MAX_DECIMAL_PRECISION, ValueType, is_json, is_uuid};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};

/// The type that stores the values of a result column. Only its SQL type tells a time of day from text.
///
/// # Errors
/// A hint that says how to get a type that can be stored.
pub fn stored_type(field: &Field, has_sql_types: bool) -> Result<ValueType, String> {
    match field.data_type() {
        DataType::Time32(_) | DataType::Time64(_) if has_sql_types => Ok(ValueType::String),
        ty => of_values(field, ty),
    }
}

/// The name of a column's Arrow type without its parameters, such as `map`.
pub(super) fn type_family(field: &Field) -> String {
    field.data_type().to_string().chars().take_while(char::is_ascii_alphanumeric).collect::<String>().to_lowercase()
}

fn of_values(field: &Field, ty: &DataType) -> Result<ValueType, String> {
    Ok(match ty {
        ty if ty.is_integer() => ValueType::Int64,
        ty if ty.is_floating() => ValueType::Float64,
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale)
        | DataType::Decimal256(precision, scale) => decimal(*precision, *scale)?,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View if is_json(field) => ValueType::Json,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View if is_uuid(field) => ValueType::Uuid,
        // PostgreSQL also resolves an untyped null to text.
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null => ValueType::String,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => ValueType::Bytes,
        DataType::Boolean => ValueType::Bool,
        DataType::Date32 | DataType::Date64 => ValueType::Date,
        DataType::Timestamp(..) => ValueType::Timestamp,
        DataType::Interval(_) | DataType::Duration(_) => ValueType::Interval,
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::ListView(item)
        | DataType::LargeListView(item) => ValueType::list(stored_type(item, false)?).map_err(|e| e.message)?,
        DataType::Struct(fields) => {
            let member = |field: &FieldRef| stored_type(field, false).map(|ty| (field.name().clone(), ty));
            ValueType::structure(fields.iter().map(member).collect::<Result<_, _>>()?).map_err(|e| e.message)?
        }
        DataType::Dictionary(_, values) => of_values(field, values)?,
        DataType::Time32(_) | DataType::Time64(_) => return Err("a table cannot store a time of day: cast it to text".into()),
        DataType::Map(..) => {
            let name = field.name();
            return Err(format!("leave it out with select * exclude ({name}), and select single attributes, as in {name}->>'price'"));
        }
        DataType::Union(..) => return Err("read it as text with ->> or cast it".into()),
        _ => return Err("cast it to text".into()),
    })
}

/// Keeps every fractional digit. A value with more than 38 digits in all fails its run.
fn decimal(precision: u8, scale: i8) -> Result<ValueType, String> {
    let Ok(scale) = u8::try_from(scale) else {
        return decimal(precision.saturating_add(scale.unsigned_abs()), 0);
    };
    if scale > MAX_DECIMAL_PRECISION {
        return Err("a table stores at most 38 digits: cast it to a smaller scale, as in decimal(38, 10)".into());
    }
    ValueType::decimal(precision.max(scale).min(MAX_DECIMAL_PRECISION), scale).map_err(|e| e.message)
}

/// Whether a column that is declared as `declared` takes SQL values of type `given`. A value that does not fit fails its run.
pub(super) fn accepts(declared: ValueType, given: ValueType) -> bool {
    match (declared, given) {
        (ValueType::Json | ValueType::Uuid, ValueType::String) | (ValueType::String, ValueType::Uuid) => true,
        (ValueType::Decimal { scale: kept, .. }, ValueType::Decimal { scale, .. }) => kept >= scale,
        (ValueType::Int64, ValueType::Decimal { scale: 0, .. }) | (ValueType::Float64, ValueType::Decimal { .. }) => true,
        (ValueType::List(declared), ValueType::List(given)) => accepts(*declared, *given),
        (ValueType::Struct(declared), ValueType::Struct(given)) => {
            declared.len() == given.len() && declared.iter().zip(given).all(|(a, b)| a.0 == b.0 && accepts(a.1, b.1))
        }
        _ => declared == given,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::datatypes::TimeUnit;
    use std::sync::Arc;

    fn stored(ty: DataType) -> Result<String, String> {
        stored_type(&Field::new("v", ty, true), false).map(|ty| ty.to_string())
    }

    #[test]
    fn arrow_types_get_the_type_that_keeps_their_values() {
        let item = |ty| Arc::new(Field::new("item", ty, false));
        for (ty, expected) in [
            (DataType::Decimal32(5, 2), "decimal(5,2)"),
            (DataType::Decimal128(5, -3), "decimal(8,0)"),
            (DataType::Decimal256(60, 4), "decimal(38,4)"),
            (DataType::UInt64, "int64"),
            (DataType::Null, "string"),
            (DataType::Duration(TimeUnit::Second), "interval"),
            (DataType::FixedSizeList(item(DataType::Int8), 2), "list<int64>"),
            (DataType::LargeListView(item(DataType::Utf8View)), "list<string>"),
            (DataType::Struct(vec![Field::new("a", DataType::Float32, false)].into()), "struct<a: float64>"),
        ] {
            assert_eq!(stored(ty).unwrap(), expected);
        }
        assert!(stored(DataType::Decimal256(76, 40)).unwrap_err().contains("smaller scale"));
        assert!(stored(DataType::List(item(DataType::Time64(TimeUnit::Microsecond)))).unwrap_err().contains("time of day"));
    }

    #[test]
    fn a_declared_type_never_drops_fractional_digits_of_a_decimal_unless_it_is_a_float() {
        let takes = |declared: &str, given: &str| accepts(ValueType::parse(declared).unwrap(), ValueType::parse(given).unwrap());
        assert!(takes("decimal(12,2)", "decimal(38,2)") && takes("float64", "decimal(38,6)") && takes("list<uuid>", "list<string>"));
        assert!(!takes("decimal(12,2)", "decimal(12,3)") && !takes("int64", "decimal(12,1)") && !takes("decimal(12,2)", "float64"));
    }
}
