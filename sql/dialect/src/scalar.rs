//! The wrapper of immutable scalar functions. It gives DataFusion their identity, signature and column names.
//!
//! A single function is built from closures. The text, numeric and temporal functions each share a `Definition`.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use std::any::{Any, TypeId};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

type Kernel = dyn Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync;
type Returns = dyn Fn(ReturnFieldArgs<'_>) -> Result<Field> + Send + Sync;
type Coerce = dyn Fn(&[DataType]) -> Result<Vec<DataType>> + Send + Sync;
type Label = dyn Fn(&[Expr]) -> Result<String> + Send + Sync;

/// The typing rules and the kernel of a function.
pub(crate) trait Definition: Any + Send + Sync {
    /// Checks the types of the arguments, and gives those that they are cast to.
    fn coerce(&self, types: &[DataType]) -> Result<Vec<DataType>>;

    /// The field of the result.
    fn field(&self, args: ReturnFieldArgs<'_>) -> Result<Field>;

    /// Computes a batch. It has one row if all arguments are constant.
    fn invoke(&self, args: &ScalarFunctionArgs) -> Result<ArrayRef>;
}

/// What planning may assume of a function.
#[derive(Default, PartialEq)]
pub(crate) struct Properties {
    /// A null argument gives null.
    pub strict: bool,
    /// A call with two arguments keeps the order of the second, if the first is constant.
    pub monotonic: bool,
    /// The result type, if it distinguishes functions of one name.
    pub fixed_type: Option<DataType>,
}

/// An immutable function. Its name must identify it within a plan, since common subexpression elimination compares nothing else.
#[must_use]
pub struct Scalar {
    name: String,
    signature: Signature,
    kernel: Box<Kernel>,
    returns: Box<Returns>,
    coerce: Box<Coerce>,
    label: Option<Box<Label>>,
    properties: Properties,
    definition: Option<Arc<dyn Any + Send + Sync>>,
}

impl Scalar {
    /// It takes any arguments, and has the field of the first.
    pub fn new(name: impl Into<String>, kernel: impl Fn(ScalarFunctionArgs) -> Result<ColumnarValue> + Send + Sync + 'static) -> Self {
        Self {
            name: name.into(),
            signature: Signature::variadic_any(Volatility::Immutable),
            kernel: Box::new(kernel),
            returns: Box::new(|args| Ok(Field::clone(&args.arg_fields[0]))),
            coerce: Box::new(|types| Ok(types.to_vec())),
            label: None,
            properties: Properties::default(),
            definition: None,
        }
    }

    /// Wraps a definition, which [`definition_of`] finds again in a plan.
    pub(crate) fn defined(name: impl Into<String>, definition: impl Definition, properties: Properties) -> Self {
        let definition = Arc::new(definition);
        let (kernel, coercion, typing) = (definition.clone(), definition.clone(), definition.clone());
        let invoke = move |mut args: ScalarFunctionArgs| {
            if are_constant(&args.args) {
                args.number_rows = 1;
            }
            result_of(&args.args, kernel.invoke(&args)?)
        };
        let scalar = Self::new(name, invoke).coerces(move |types| coercion.coerce(types)).returns_field(move |args| typing.field(args));
        Self { properties, definition: Some(definition), ..scalar }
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

    /// Several definitions can have one name.
    fn definition_type(&self) -> Option<TypeId> {
        self.definition.as_deref().map(Any::type_id)
    }
}

/// The definition of a function, if it is a `D`.
pub(crate) fn definition_of<D: Definition>(function: &ScalarUDF) -> Option<&D> {
    function.inner().downcast_ref::<Scalar>()?.definition.as_deref()?.downcast_ref::<D>()
}

/// The column names of the arguments of a call.
pub(crate) fn joined_names(args: &[Expr], separator: &str) -> String {
    Vec::from_iter(args.iter().map(|arg| arg.schema_name().to_string())).join(separator)
}

pub(crate) fn are_constant(args: &[ColumnarValue]) -> bool {
    args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)))
}

/// The result of a call, which is constant if its arguments are.
pub(crate) fn result_of(args: &[ColumnarValue], array: ArrayRef) -> Result<ColumnarValue> {
    if are_constant(args) {
        return ScalarValue::try_from_array(array.as_ref(), 0).map(ColumnarValue::Scalar);
    }
    Ok(ColumnarValue::Array(array))
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        match &self.label {
            Some(label) => label(args),
            None => Ok(format!("{}({})", self.name, joined_names(args, ","))),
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
        Ok(Arc::new((self.returns)(args)?.with_name(&self.name)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        (self.kernel)(args)
    }

    fn is_strict(&self) -> bool {
        self.properties.strict
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        Ok(match inputs {
            [first, second] if self.properties.monotonic && first.sort_properties == SortProperties::Singleton => second.sort_properties,
            _ => SortProperties::Unordered,
        })
    }
}

impl fmt::Debug for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.properties == other.properties && self.definition_type() == other.definition_type()
    }
}

impl Eq for Scalar {}

impl Hash for Scalar {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
