//! `to_char` of numbers, and `to_number`.

use super::decimal::{self, Digits};
use super::float;
use super::function::{no_such_function, strict_cast};
use super::template::Template;
use super::types::{Kind, MAX_DIGITS, as_decimal, decimal_type, is_text, kind, scale};
use crate::error::into_datafusion;
use crate::scalar::{Scalar, result_of};
use common::Reason;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, StringArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, Float64Type};
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};
use std::sync::Arc;

/// The most characters of a value that an error message repeats.
const SHOWN_CHARS: usize = 100;

/// Adds `to_number`, and extends the `to_char` among `functions` to numbers.
pub(super) fn install(functions: &mut Vec<ScalarUDF>) {
    for function in functions.iter_mut().filter(|function| function.name() == "to_char") {
        *function = ScalarUDF::from(ToChar(function.clone()));
    }
    functions.push(Scalar::new("to_number", to_number).coerces(text_arguments).returns_field(number_field).into());
}

fn is_number(ty: &DataType) -> bool {
    kind(ty) > Some(Kind::Null)
}

/// A string type stays as it is, because a cast would hide a literal.
fn text_type(ty: &DataType) -> Option<DataType> {
    if ty.is_null() { Some(DataType::Utf8) } else { is_text(ty).then(|| ty.clone()) }
}

/// Applies `op` to each row in which neither argument is null. Consecutive rows with the same template share its parsed form.
fn map_rows<T>(values: &dyn Array, templates: &ArrayRef, op: impl Fn(usize, &Template) -> Result<T>) -> Result<Vec<Option<T>>> {
    let templates = strict_cast(templates, &DataType::Utf8)?;
    let (mut source, mut template, mut results) = ("", Template::default(), Vec::with_capacity(values.len()));
    for (row, text) in templates.as_string::<i32>().iter().enumerate() {
        let Some(text) = text.filter(|_| values.is_valid(row)) else {
            results.push(None);
            continue;
        };
        if text != source {
            (source, template) = (text, Template::parse(text)?);
        }
        results.push(Some(op(row, &template)?));
    }
    Ok(results)
}

/// A decimal with exactly `digits` fractional digits.
fn decimal_text(units: i128, scale: i32, digits: usize) -> String {
    let kept = scale.min(i32::try_from(digits).unwrap_or(scale));
    // Fewer digits cannot overflow.
    let text = decimal::to_text(decimal::rescale(units, scale, kept).unwrap_or_default(), kept);
    format!("{text}{}{}", if kept == 0 && digits > 0 { "." } else { "" }, "0".repeat(digits - kept as usize))
}

/// A float with at most `digits` fractional digits. Those beyond the significant digits of its type are left out.
fn float_text(value: f64, significant: usize, digits: usize) -> String {
    if !value.is_finite() {
        return float::to_text(value, false);
    }
    let digits = digits.min(significant.saturating_sub(format!("{:.0}", value.abs()).len()));
    format!("{value:.digits$}")
}

fn format_numbers(values: &ArrayRef, templates: &ArrayRef) -> Result<ArrayRef> {
    let ty = values.data_type();
    let texts = if ty.is_floating() {
        let significant = if *ty == DataType::Float32 { 6 } else { 15 };
        let floats = strict_cast(values, &DataType::Float64)?;
        let floats = floats.as_primitive::<Float64Type>();
        map_rows(floats, templates, |row, template| template.format(&float_text(floats.value(row), significant, template.fraction)))?
    } else {
        let decimals = strict_cast(values, &as_decimal(ty))?;
        let decimals = decimals.as_primitive::<Decimal128Type>();
        map_rows(decimals, templates, |row, template| template.format(&decimal_text(decimals.value(row), scale(ty), template.fraction)))?
    };
    Ok(Arc::new(texts.into_iter().collect::<StringArray>()))
}

/// `to_char(number, template)`. The inner function handles the other types.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ToChar(ScalarUDF);

impl ScalarUDFImpl for ToChar {
    fn name(&self) -> &str {
        "to_char"
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.0.inner().schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        match types {
            [value, template] if is_number(value) => {
                Ok(vec![value.clone(), text_type(template).ok_or_else(|| no_such_function("to_char", types))?])
            }
            _ => self.0.inner().coerce_types(types),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if !args.args.first().is_some_and(|value| is_number(&value.data_type())) {
            return self.0.inner().invoke_with_args(args);
        }
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        result_of(&args.args, format_numbers(&arrays[0], &arrays[1])?)
    }
}

fn text_arguments(types: &[DataType]) -> Result<Vec<DataType>> {
    match types.iter().map(text_type).collect::<Option<Vec<_>>>() {
        Some(texts) if texts.len() == 2 => Ok(texts),
        _ => plan_err!("to_number takes text and a template: write to_number(x, '9,999.99'), or cast(x as decimal(38, 2))"),
    }
}

/// The template of `to_number` is a literal, because it decides the scale of the result.
fn number_field(args: ReturnFieldArgs) -> Result<Field> {
    let literal = args.scalar_arguments.get(1).copied().flatten().and_then(|template| template.try_as_str().flatten());
    let Some(text) = literal else {
        return plan_err!("the template of to_number must be a string literal, such as '9,999.99'");
    };
    let template = Template::parse(text)?;
    if !(1..=MAX_DIGITS as usize).contains(&(template.whole + template.fraction)) {
        return plan_err!("the template '{text}' of to_number must have 1 to {MAX_DIGITS} digits");
    }
    Ok(Field::new("", decimal_type(template.whole as i32, template.fraction as i32), true))
}

fn to_number(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let (arrays, ty) = (ColumnarValue::values_to_arrays(&args.args)?, args.return_field.data_type());
    let texts = strict_cast(&arrays[0], &DataType::Utf8)?;
    let (texts, fits) = (texts.as_string::<i32>(), decimal::within(ty));
    let units = map_rows(texts, &arrays[1], |row, template| {
        let failure = |reason: Reason, cause: &str| {
            let shown: String = texts.value(row).chars().take(SHOWN_CHARS).collect();
            into_datafusion(reason.error(format!("to_number: '{shown}' {cause}")))
        };
        let number = template
            .read(texts.value(row))
            .ok_or_else(|| failure(Reason::InvalidTextRepresentation, "has no digit where the template has one: filter it out"))?;
        let units = Digits::parse(&number).and_then(|digits| digits.units(scale(ty))).filter(fits);
        units.ok_or_else(|| failure(Reason::NumericValueOutOfRange, "has more whole digits than the template: add a 9 for each"))
    })?;
    result_of(&args.args, Arc::new(Decimal128Array::from(units).with_data_type(ty.clone())))
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn numbers_are_formatted() {
        check(&[
            (
                "select to_char(x, '999') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "   0;   1;   0; -12; ###;-###",
            ),
            (
                "select to_char(x, '9,999.99') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "      .00;      .50;      .00;   -12.35; 1,234.50;-#,###.##",
            ),
            (
                "select to_char(x, 'FM9G999D99') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "0.;.5;0.;-12.35;1,234.5;-#,###.##",
            ),
            (
                "select to_char(x, 'FM$9,999.00') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "$.00;$.50;$.00;$-12.35;$1,234.50;$-#,###.##",
            ),
            (
                "select to_char(x, 'FM9099.909') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "000.00;000.50;-000.004;-012.345;1234.50;-####.###",
            ),
            (
                "select to_char(x, '0,000') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                " 0,000; 0,001; 0,000;-0,012; 1,235;-#,###",
            ),
            (
                "select to_char(x, 'S999') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "  +0;  +1;  +0; -12;+###;-###",
            ),
            (
                "select to_char(x, '99.99S') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "  .00+;  .50+;  .00+;12.35-;##.##+;##.##-",
            ),
            (
                "select to_char(x, '999MI') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "  0 ;  1 ;  0 ; 12-;### ;###-",
            ),
            (
                "select to_char(x, 'MI9,990.0') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "     0.0;     0.5;     0.0;-   12.3; 1,234.5;-#,###.#",
            ),
            (
                "select to_char(x, '9,999PR') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "     0 ;     1 ;     0 ;   <12>; 1,235 ;<#,###>",
            ),
            (
                "select to_char(x, 'FM999PR') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)",
                "0;1;0;<12>;###;<###>",
            ),
            (
                r#"select to_char(x, '99.9% "sold"') from (values (0), (0.5), (-0.004), (-12.345), (1234.5), (-123456)) t(x)"#,
                "   .0% sold;   .5% sold;   .0% sold;-12.3% sold; ##.#% sold;-##.#% sold",
            ),
            (
                "select to_char(0.125::float8, '9.99'), to_char(1234.5678::real, '9999.9999'), to_char('inf'::float8, '99.9')",
                "  .12| 1234.57| ##.#",
            ),
            ("select to_char(7, p) from (values ('00'), (null), ('FM9.0'), ('')) t(p)", " 07;NULL;7.0;"),
            (
                "select to_char(null::int, '9'), to_char(date '2024-01-02', 'YYYY'), to_char(9223372036854775807, 'FM9999999999999999999')",
                "NULL|2024|9223372036854775807",
            ),
            ("select to_char(1, 'RN')", "error: RN is not supported"),
            ("select to_char(1, 'L9')", "error: currency symbol"),
            ("select to_char(1, '9.9.9')", "error: one decimal point"),
            ("select to_char(1, 'S9MI')", "error: only one of"),
            ("select to_char(1, repeat('9', 257))", "error: more than 256"),
        ])
        .await;
    }

    #[tokio::test]
    async fn numbers_are_read() {
        check(&[
            (
                "select to_number('12,454.8-', '99G999D9S'), to_number('$1,234.56', 'L9,999.99'), to_number('1234.56', '9,999.99')",
                "-12454.8|1234.56|1234.56",
            ),
            (
                "select to_number('1.239', '9.99'), to_number('<12>', '99PR'), to_number('12-', '99MI'), to_number('12345', '999')",
                "1.23|-12|-12|123",
            ),
            ("select to_number(x, '9,999') from (values (' -12'), (null), ('1,234')) t(x)", "-12;NULL;1234"),
            ("select to_number('x', '9')", "error: has no digit"),
            ("select to_number('1234.5', '99.9')", "error: more whole digits"),
            ("select to_number('1', p) from (values ('9')) t(p)", "error: must be a string literal"),
        ])
        .await;
    }
}
