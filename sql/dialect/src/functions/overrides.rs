//! DataFusion functions with a step before their evaluation: a size limit for generated lists, and `-0 = 0` for `nullif`.
//!
//! An override also hides the simplifications of its function.

use super::row_function::MAX_RESULT_BYTES;
use super::values::list_at;
use crate::error::sql_err;
use crate::scalar::result_of;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::kernels::cmp::eq;
use datafusion::arrow::compute::nullif;
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::common::Result;
use datafusion::common::utils::normalize_float_zero;
use datafusion::functions_nested::{range, repeat, resize};
use datafusion::logical_expr::{ColumnarValue, Documentation, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};
use std::sync::Arc;

/// The least size that an element of a list counts for.
const ELEMENT_BYTES: u128 = 8;

pub(super) fn functions() -> Vec<ScalarUDF> {
    let overrides = [
        Override(datafusion::functions::core::nullif(), Kind::NullIf),
        Override(datafusion::functions::string::concat(), Kind::Concat),
        Override(datafusion::functions::string::concat_ws(), Kind::Concat),
        Override(repeat::array_repeat_udf(), Kind::Repeat),
        Override(resize::array_resize_udf(), Kind::Resize),
        Override(range::range_udf(), Kind::Series),
        Override(range::gen_series_udf(), Kind::Series),
    ];
    overrides.into_iter().map(ScalarUDF::from).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    NullIf,
    /// DataFusion removes null arguments, and then fails if none is left.
    Concat,
    Repeat,
    Resize,
    Series,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Override(Arc<ScalarUDF>, Kind);

impl ScalarUDFImpl for Override {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.inner().return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.0.inner().return_field_from_args(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match self.1 {
            Kind::NullIf if args.return_field.data_type().is_floating() => return float_nullif(&args.args),
            Kind::NullIf | Kind::Concat => {}
            Kind::Repeat | Kind::Resize | Kind::Series => self.check_size(&args)?,
        }
        self.0.inner().invoke_with_args(args)
    }
}

impl Override {
    fn check_size(&self, args: &ScalarFunctionArgs) -> Result<()> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let mut total: u128 = 0;
        for row in 0..arrays.first().map_or(0, |array| array.len()) {
            total = total.saturating_add(self.result_bytes(&arrays, row)?);
            if total > MAX_RESULT_BYTES as u128 {
                return sql_err!(
                    ProgramLimitExceeded,
                    "{} returns more than 1 GiB for one batch of rows: ask for fewer elements",
                    self.name()
                );
            }
        }
        Ok(())
    }

    fn result_bytes(&self, args: &[ArrayRef], row: usize) -> Result<u128> {
        let int = |arg: usize| {
            let numbers = args.get(arg)?.as_primitive_opt::<Int64Type>()?;
            numbers.is_valid(row).then(|| i128::from(numbers.value(row)))
        };
        let size = |arg: usize| args.get(arg).map_or(ELEMENT_BYTES, |array| value_bytes(array.as_ref(), row));
        let (count, each) = match (self.1, args.len()) {
            (Kind::Repeat, _) => (int(1), size(0)),
            (Kind::Resize, _) if int(1).is_some_and(|length| length < 0) => {
                return sql_err!(InvalidParameterValue, "the length in array_resize is negative: write greatest(length, 0)");
            }
            (Kind::Resize, _) => (int(1), size(2)),
            (_, 1) => (int(0), ELEMENT_BYTES),
            (_, count) => {
                let step = if count == 2 { Some(1) } else { int(2) };
                (int(0).zip(int(1)).zip(step).and_then(|((start, stop), step)| (stop - start).checked_div(step)), ELEMENT_BYTES)
            }
        };
        Ok(count.unwrap_or(0).max(0).unsigned_abs().saturating_mul(each))
    }
}

/// The approximate size of one value.
fn value_bytes(array: &dyn Array, at: usize) -> u128 {
    if let Some((items, _)) = list_at(array, at) {
        return ELEMENT_BYTES + (0..items.len()).map(|item| value_bytes(items.as_ref(), item)).sum::<u128>();
    }
    let content = match array.data_type() {
        DataType::Utf8 => array.as_string::<i32>().value(at).len() as u128,
        DataType::LargeUtf8 => array.as_string::<i64>().value(at).len() as u128,
        DataType::Utf8View => array.as_string_view().value(at).len() as u128,
        DataType::Binary => array.as_binary::<i32>().value(at).len() as u128,
        DataType::Struct(_) => array.as_struct().columns().iter().map(|column| value_bytes(column.as_ref(), at)).sum(),
        DataType::Map(..) => {
            let entries = array.as_map().value(at);
            (0..entries.len()).map(|entry| value_bytes(&entries, entry)).sum()
        }
        other => return ELEMENT_BYTES.max(other.primitive_width().unwrap_or(0) as u128),
    };
    ELEMENT_BYTES + content
}

fn float_nullif(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(args)?;
    let result = nullif(arrays[0].as_ref(), &eq(&normalize_float_zero(&arrays[0]), &normalize_float_zero(&arrays[1]))?)?;
    result_of(args, result)
}
