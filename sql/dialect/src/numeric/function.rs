//! A scalar function that is built from a typing rule and a kernel over arrays, and helpers for such kernels.

use super::types::sql_name;
use crate::error::sql_error;
use crate::scalar::{Definition, Properties, Scalar, definition_of, joined_names};
use datafusion::arrow::array::{Array, ArrayRef, ArrowPrimitiveType, PrimitiveArray};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use std::fmt::Display;
use std::sync::Arc;

/// Maps argument types to the types that they are coerced to, and the result type. `None` rejects the arguments.
/// The second parameter is the value of the second argument, if that is an integer literal.
pub(super) type Resolver = fn(&[DataType], Option<i64>) -> Option<(Vec<DataType>, DataType)>;
/// Computes an array of the given type from argument arrays of equal length.
type Kernel = Arc<dyn Fn(&[ArrayRef], &DataType) -> Result<ArrayRef> + Send + Sync>;

/// Decides the result type of a function.
pub(super) enum Typing {
    /// The function replaces an expression of this type, whose operands are already coerced.
    Fixed(DataType),
    Resolved(Resolver),
}

/// The syntax that a function stands for. The function gives its output column the same name as that syntax.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Notation {
    Call,
    Infix(Operator),
    Negation,
    Cast,
    TryCast,
}

/// An immutable function that returns null for a null argument. Its name and its arguments identify it.
///
/// DataFusion's common subexpression elimination compares functions only by name. So the name of a cast includes its target type.
pub(super) struct Function {
    name: String,
    notation: Notation,
    typing: Typing,
    kernel: Kernel,
}

impl Function {
    pub(super) fn new(
        name: &'static str,
        notation: Notation,
        typing: Typing,
        kernel: impl Fn(&[ArrayRef], &DataType) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Self {
        let name = match (&typing, notation) {
            (Typing::Fixed(ty), Notation::Cast | Notation::TryCast) => format!("{name}<{ty}>"),
            _ => name.to_owned(),
        };
        Self { name, notation, typing, kernel: Arc::new(kernel) }
    }

    /// A function that SQL calls by name.
    pub(super) fn named(
        name: &'static str,
        resolver: Resolver,
        kernel: impl Fn(&[ArrayRef], &DataType) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> ScalarUDF {
        ScalarUDF::from(Self::new(name, Notation::Call, Typing::Resolved(resolver), kernel))
    }

    pub(super) fn call(self, args: Vec<Expr>) -> Expr {
        ScalarUDF::from(self).call(args)
    }

    /// As [`Self::call`], but evaluates a call on literals. A call that fails is kept, since `CASE` may never reach it.
    pub(super) fn fold(self, args: Vec<Expr>) -> Expr {
        match self.constant(&args) {
            Some(value) => Expr::Literal(value, None),
            None => self.call(args),
        }
    }

    fn constant(&self, args: &[Expr]) -> Option<ScalarValue> {
        let array = |arg: &Expr| if let Expr::Literal(value, None) = arg { value.to_array().ok() } else { None };
        let arrays = args.iter().map(array).collect::<Option<Vec<_>>>()?;
        let result = (self.kernel)(&arrays, self.fixed_type()?).ok()?;
        ScalarValue::try_from_array(result.as_ref(), 0).ok()
    }

    pub(super) fn fixed_type(&self) -> Option<&DataType> {
        match &self.typing {
            Typing::Fixed(ty) => Some(ty),
            Typing::Resolved(_) => None,
        }
    }

    fn resolve(&self, types: &[DataType], literal: Option<i64>) -> Result<(Vec<DataType>, DataType)> {
        match &self.typing {
            Typing::Fixed(ty) => Ok((types.to_vec(), ty.clone())),
            Typing::Resolved(resolver) => resolver(types, literal).ok_or_else(|| no_such_function(&self.name, types)),
        }
    }
}

impl From<Function> for ScalarUDF {
    fn from(function: Function) -> Self {
        let notation = function.notation;
        let properties = Properties { strict: true, fixed_type: function.fixed_type().cloned(), ..Properties::default() };
        let scalar = Scalar::defined(function.name.clone(), function, properties);
        Self::new_from_impl(match notation {
            Notation::Call => scalar,
            Notation::Infix(op) => scalar.label(move |args| Ok(joined_names(args, &format!(" {op} ")))),
            Notation::Negation => scalar.label(|args| Ok(format!("(- {})", joined_names(args, "")))),
            Notation::Cast | Notation::TryCast => scalar.label(|args| Ok(joined_names(args, ""))),
        })
    }
}

impl Definition for Function {
    fn coerce(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(self.resolve(types, None)?.0)
    }

    fn field(&self, args: ReturnFieldArgs<'_>) -> Result<Field> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let literal = match args.scalar_arguments.get(1) {
            Some(Some(ScalarValue::Int64(value))) => *value,
            _ => None,
        };
        let nullable = self.notation == Notation::TryCast || args.arg_fields.iter().any(|field| field.is_nullable());
        let field = Field::new(&self.name, self.resolve(&types, literal)?.1, nullable);
        // DataFusion passes metadata through this syntax, and the schemas of the plan already say so.
        Ok(match (self.notation, args.arg_fields) {
            (Notation::Negation | Notation::Cast | Notation::TryCast, [operand]) => field.with_metadata(operand.metadata().clone()),
            _ => field,
        })
    }

    fn invoke(&self, args: &ScalarFunctionArgs) -> Result<ArrayRef> {
        (self.kernel)(&ColumnarValue::values_to_arrays(&args.args)?, args.return_type())
    }
}

/// The type of an expression. `None` leaves the error to DataFusion, which resolves the same expression later.
pub(super) fn type_of(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    // DataFusion takes quadratic time for the type of nested calls.
    if let Expr::ScalarFunction(call) = expr
        && let Some(ty) = definition_of::<Function>(&call.func).and_then(Function::fixed_type)
    {
        return Some(ty.clone());
    }
    expr.get_type(schema).ok()
}

/// Arrow's cast, which fails for a value that does not fit.
pub(super) fn strict_cast(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    if array.data_type() == to {
        return Ok(Arc::clone(array));
    }
    Ok(cast_with_options(array.as_ref(), to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// Applies `op` to each row. The first row that is not null and gives `None` fails with the error from `fail`.
///
/// `op` also sees the arbitrary values under nulls, which saves a branch per row. It must not panic.
pub(super) fn try_zip<L: ArrowPrimitiveType, R: ArrowPrimitiveType>(
    left: &PrimitiveArray<L>,
    right: &PrimitiveArray<R>,
    op: impl Fn(L::Native, R::Native) -> Option<L::Native>,
    fail: impl Fn(L::Native, R::Native) -> DataFusionError,
) -> Result<PrimitiveArray<L>> {
    let nulls = NullBuffer::union(left.nulls(), right.nulls());
    let (pairs, mut has_failed) = (|| left.values().iter().copied().zip(right.values().iter().copied()), false);
    let result = |(a, b)| {
        op(a, b).unwrap_or_else(|| {
            has_failed = true;
            a
        })
    };
    let values: Vec<L::Native> = pairs().map(result).collect();
    let is_valid = |row: usize| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
    if has_failed && let Some((_, (a, b))) = pairs().enumerate().find(|(row, (a, b))| is_valid(*row) && op(*a, *b).is_none()) {
        return Err(fail(a, b));
    }
    Ok(PrimitiveArray::<L>::new(values.into(), nulls))
}

pub(super) fn no_such_function(name: &str, types: &[DataType]) -> DataFusionError {
    let types: Vec<String> = types.iter().map(sql_name).collect();
    sql_error!(UndefinedFunction, "function {name}({}) does not exist: check the arguments, or cast them to numbers", types.join(", "))
}

/// The error for a computation or a value that its type cannot hold.
pub(super) fn out_of_range(ty: &DataType, what: impl Display) -> DataFusionError {
    let advice = match ty {
        DataType::Float64 => "",
        DataType::Decimal128(38, _) => "; use fewer fractional digits, or double precision",
        DataType::Int64 => "; use numeric or double precision",
        _ => "; use a wider type",
    };
    sql_error!(NumericValueOutOfRange, "{} out of range: {what}{advice}", sql_name(ty))
}
