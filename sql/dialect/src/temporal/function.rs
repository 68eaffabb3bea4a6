//! A scalar function with overloads, each of which computes one row. It handles coercion, nulls and constants.

use super::unit::Outcome;
use super::value::{Column, Out, Row, Type, Value, build};
use crate::error::{into_datafusion, sql_error};
use crate::scalar::{Definition, Properties, Scalar, are_constant, joined_names};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};

/// Computes one row.
pub(super) type Kernel = fn(Row<'_>) -> Outcome<Out>;
/// Computes a whole batch, or leaves it to the [`Kernel`].
pub(super) type FastPath = fn(&[ColumnarValue]) -> Option<ArrayRef>;
/// Decides the result type from constant arguments.
pub(super) type Typing = fn(&ReturnFieldArgs<'_>) -> Result<DataType>;

/// When the result is null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nulls {
    /// Exactly if an argument is null.
    Strict,
    /// Also if the kernel returns null.
    Partial,
    /// Also if the kernel fails.
    OnError,
    /// Only if the kernel returns null. It is called with null arguments too.
    Handled,
}

/// How a call appears in default column names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Label {
    Call(&'static str),
    Infix(&'static str),
    /// As its argument, like a cast.
    Operand,
}

#[derive(Debug)]
struct Overload {
    parameters: Vec<Type>,
    result: Type,
    kernel: Kernel,
}

/// The overloads of one name.
#[derive(Debug)]
pub(super) struct Function {
    name: String,
    label: Label,
    nulls: Nulls,
    overloads: Vec<Overload>,
    fast_path: Option<FastPath>,
    typing: Option<Typing>,
    monotonic: bool,
}

impl Function {
    /// A strict function without overloads.
    pub fn new(name: &'static str) -> Self {
        Self {
            name: name.to_owned(),
            label: Label::Call(name),
            nulls: Nulls::Strict,
            overloads: Vec::new(),
            fast_path: None,
            typing: None,
            monotonic: false,
        }
    }

    /// Adds an overload. Of those with the cheapest conversions, the first is used.
    pub fn with(mut self, parameters: &[Type], result: Type, kernel: Kernel) -> Self {
        self.overloads.push(Overload { parameters: parameters.to_vec(), result, kernel });
        self
    }

    /// Sets the default column name.
    pub fn label(self, label: Label) -> Self {
        Self { label, ..self }
    }

    /// Sets the handling of nulls.
    pub fn nulls(self, nulls: Nulls) -> Self {
        Self { nulls, ..self }
    }

    /// With `is_try`, the variant of a conversion that gives null for a value that fails.
    pub fn lenient(self, is_try: bool) -> Self {
        if is_try { Self { name: format!("try_{}", self.name), nulls: Nulls::OnError, ..self } } else { self }
    }

    /// Sets a vectorized implementation.
    pub fn fast_path(self, fast_path: FastPath) -> Self {
        Self { fast_path: Some(fast_path), ..self }
    }

    /// Overrides the result type of the overloads.
    pub fn typing(self, typing: Typing) -> Self {
        Self { typing: Some(typing), ..self }
    }

    /// Declares that a call with two arguments keeps the order of the second, if the first is constant.
    pub fn monotonic(self) -> Self {
        Self { monotonic: true, ..self }
    }

    /// A call of the function.
    pub fn call(self, args: Vec<Expr>) -> Expr {
        ScalarUDF::from(self).call(args)
    }

    /// The parameter types for some argument types.
    pub fn parameters(&self, given: &[Type]) -> Option<&[Type]> {
        self.resolve(given).ok().map(|overload| overload.parameters.as_slice())
    }

    /// The value for constant arguments, if it is a timestamp or an interval and nothing fails.
    pub fn fold(&self, args: Vec<ScalarValue>) -> Option<ScalarValue> {
        let given: Vec<_> = args.iter().map(|arg| Type::of(&arg.data_type())).collect();
        let overload = self.resolve(&given).ok().filter(|overload| matches!(overload.result, Type::Timestamp | Type::Interval))?;
        // Only a cast of the plan rounds a fraction as PostgreSQL does.
        if given.iter().zip(&overload.parameters).any(|(given, parameter)| given.cost(*parameter) > Some(1)) {
            return None;
        }
        let args: Vec<_> = args.into_iter().map(ColumnarValue::Scalar).collect();
        ScalarValue::try_from_array(self.evaluate(&args, 1, &overload.result.data_type()).ok()?.as_ref(), 0).ok()
    }

    fn resolve(&self, given: &[Type]) -> Result<&Overload> {
        let costs = self.overloads.iter().filter(|overload| overload.parameters.len() == given.len()).filter_map(|overload| {
            let cost: Option<u32> = given.iter().zip(&overload.parameters).map(|(given, parameter)| given.cost(*parameter)).sum();
            Some((cost?, overload))
        });
        costs.min_by_key(|(cost, _)| *cost).map(|(_, overload)| overload).ok_or_else(|| {
            let list = |types: &[Type]| types.iter().map(|ty| format!("{ty:?}").to_lowercase()).collect::<Vec<_>>().join(", ");
            let known: Vec<_> = self.overloads.iter().map(|overload| format!("({})", list(&overload.parameters))).collect();
            sql_error!(UndefinedFunction, "{} does not take ({}): pass {}", self.name, list(given), known.join(" or "))
        })
    }

    fn evaluate(&self, args: &[ColumnarValue], rows: usize, result: &DataType) -> Result<ArrayRef> {
        let overload = self.resolve(&args.iter().map(|arg| Type::of(&arg.data_type())).collect::<Vec<_>>())?;
        // Each column has a stride, which is 0 for a constant.
        let mut columns = Vec::new();
        for (arg, parameter) in args.iter().zip(&overload.parameters) {
            columns.push(match arg {
                ColumnarValue::Array(array) => (Column::read(*parameter, array.as_ref())?, 1),
                ColumnarValue::Scalar(scalar) => (Column::read(*parameter, scalar.to_array()?.as_ref())?, 0),
            });
        }
        let columns: &[(Column, usize)] = &columns;
        let mut values = vec![Value::Null; columns.len()];
        let results = (0..rows).map(|row| {
            for (value, (column, stride)) in values.iter_mut().zip(columns) {
                *value = column.get(row * stride);
            }
            if self.nulls != Nulls::Handled && values.iter().any(|value| matches!(value, Value::Null)) {
                return Ok(Out::Null);
            }
            (overload.kernel)(Row(&values)).or_else(|error| if self.nulls == Nulls::OnError { Ok(Out::Null) } else { Err(error) })
        });
        build(result, results).map_err(into_datafusion)
    }
}

impl From<Function> for ScalarUDF {
    fn from(function: Function) -> Self {
        let (label, properties) = (function.label, Properties { monotonic: function.monotonic, ..Properties::default() });
        Self::new_from_impl(Scalar::defined(function.name.clone(), function, properties).label(move |args| {
            Ok(match label {
                Label::Call(name) => format!("{name}({})", joined_names(args, ",")),
                Label::Infix(operator) => joined_names(args, operator),
                Label::Operand => joined_names(args, ""),
            })
        }))
    }
}

impl Definition for Function {
    fn coerce(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        let overload = self.resolve(&given.iter().map(Type::of).collect::<Vec<_>>())?;
        // Any string type is accepted as it is, because a cast would hide a constant from `typing`.
        let coerce = |(given, parameter): (&DataType, &Type)| match (given, parameter.data_type()) {
            (DataType::Utf8View | DataType::LargeUtf8, DataType::Utf8) => given.clone(),
            (_, wanted) => wanted,
        };
        Ok(given.iter().zip(&overload.parameters).map(coerce).collect())
    }

    fn field(&self, args: ReturnFieldArgs<'_>) -> Result<Field> {
        let data_type = match self.typing {
            Some(typing) => typing(&args)?,
            None => self.resolve(&Vec::from_iter(args.arg_fields.iter().map(|field| Type::of(field.data_type()))))?.result.data_type(),
        };
        let nullable = self.nulls != Nulls::Strict || args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Field::new(&self.name, data_type, nullable))
    }

    fn invoke(&self, args: &ScalarFunctionArgs) -> Result<ArrayRef> {
        match self.fast_path.filter(|_| !are_constant(&args.args)).and_then(|fast_path| fast_path(&args.args)) {
            Some(array) => Ok(array),
            None => self.evaluate(&args.args, args.number_rows, args.return_type()),
        }
    }
}
