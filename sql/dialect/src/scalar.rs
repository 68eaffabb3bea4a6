//! A scalar function from closures, for those that need neither overloads nor simplifications.

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

type Kernel = dyn Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync;
type Returns = dyn Fn(ReturnFieldArgs<'_>) -> Result<Field> + Send + Sync;
type Coerce = dyn Fn(&[DataType]) -> Result<Vec<DataType>> + Send + Sync;
type Label = dyn Fn(&[Expr]) -> Result<String> + Send + Sync;

/// An immutable function, which its name identifies.
#[must_use]
pub struct Scalar {
    name: &'static str,
    signature: Signature,
    kernel: Box<Kernel>,
    returns: Box<Returns>,
    coerce: Box<Coerce>,
    label: Option<Box<Label>>,
}

impl Scalar {
    /// It takes any arguments, and has the field of the first.
    pub fn new(name: &'static str, kernel: impl Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync + 'static) -> Self {
        Self {
            name,
            signature: Signature::variadic_any(Volatility::Immutable),
            kernel: Box::new(kernel),
            returns: Box::new(|args| Ok(Field::clone(&args.arg_fields[0]))),
            coerce: Box::new(|types| Ok(types.to_vec())),
            label: None,
        }
    }

    /// It returns its first argument.
    pub fn identity(name: &'static str) -> Self {
        Self::new(name, |mut args| Ok(args.args.swap_remove(0)))
    }

    /// Sets the number of arguments.
    pub fn arity(self, count: usize) -> Self {
        Self { signature: Signature::any(count, Volatility::Immutable), ..self }
    }

    /// Checks the types of the arguments, and gives those that they are cast to.
    pub fn coerces(self, coerce: impl Fn(&[DataType]) -> Result<Vec<DataType>> + Send + Sync + 'static) -> Self {
        Self { signature: Signature::user_defined(Volatility::Immutable), coerce: Box::new(coerce), ..self }
    }

    /// Sets a fixed, nullable result.
    pub fn returns(self, ty: DataType) -> Self {
        self.returns_field(move |_| Ok(Field::new("", ty.clone(), true)))
    }

    /// Computes the field of the result, which then gets the name of the function.
    pub fn returns_field(self, returns: impl Fn(ReturnFieldArgs<'_>) -> Result<Field> + Send + Sync + 'static) -> Self {
        Self { returns: Box::new(returns), ..self }
    }

    /// Names the column of a call.
    pub fn label(self, label: impl Fn(&[Expr]) -> Result<String> + Send + Sync + 'static) -> Self {
        Self { label: Some(Box::new(label)), ..self }
    }
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        match &self.label {
            Some(label) => label(args),
            None => Ok(format!("{}({})", self.name, Vec::from_iter(args.iter().map(|arg| arg.schema_name().to_string())).join(","))),
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        (self.coerce)(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let fields = Vec::from_iter(types.iter().map(|ty| Arc::new(Field::new("", ty.clone(), true))));
        Ok((self.returns)(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &[] })?.data_type().clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new((self.returns)(args)?.with_name(self.name)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        (self.kernel)(args)
    }
}

impl fmt::Debug for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Scalar {}

impl Hash for Scalar {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
