//! Row-wise scalar functions: a definition that checks argument types, evaluates a Rust function per row and builds the result.

use crate::error::sql_err;
use crate::scalar::{Definition, Properties, Scalar};
use common::value::{ValueType, arrow_field};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, BooleanBuilder, Int64Builder, ListBuilder, StringArray, StringBuilder,
};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use std::borrow::Cow;
use std::sync::Arc;

/// The most text that one call can return for a batch of rows. Arrow's offsets are 32 bits wide.
pub(super) const MAX_RESULT_BYTES: usize = 1 << 30;

/// The values that a parameter accepts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Param {
    Text,
    Int,
    Bool,
    /// JSON text, or a map of undeclared attributes.
    Document,
    /// Text or an integer.
    Key,
    /// A list of text, or an array literal such as `'{a,b}'`.
    Texts,
    /// Any value, cast to text.
    AsText,
    Any,
}

impl Param {
    fn coerce(self, ty: &DataType) -> Option<DataType> {
        if let DataType::Dictionary(_, values) = ty {
            return self.coerce(values);
        }
        match self {
            Self::Int => (ty.is_integer() || ty.is_null()).then_some(DataType::Int64),
            Self::Bool => (*ty == DataType::Boolean || ty.is_null()).then_some(DataType::Boolean),
            Self::AsText => Some(DataType::Utf8),
            _ if is_text(ty) || ty.is_null() => Some(DataType::Utf8),
            Self::Document if matches!(ty, DataType::Map(..)) => Some(ty.clone()),
            Self::Key if ty.is_integer() => Some(DataType::Int64),
            Self::Texts if is_list(ty) => Some(DataType::new_list(DataType::Utf8, true)),
            Self::Any => Some(ty.clone()),
            _ => None,
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Text | Self::AsText | Self::Any => "text",
            Self::Int => "an integer",
            Self::Bool => "a boolean",
            Self::Document => "JSON text or a map of undeclared attributes",
            Self::Key => "a name or an index",
            Self::Texts => "a list of text",
        }
    }
}

pub(super) fn is_text(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

pub(super) fn is_list(ty: &DataType) -> bool {
    matches!(ty, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..))
}

pub(super) fn is_binary(ty: &DataType) -> bool {
    matches!(ty, DataType::Binary | DataType::LargeBinary | DataType::BinaryView)
}

/// The result type of a function.
#[derive(Clone, Copy, Debug)]
pub(super) enum Returns {
    Bool,
    Int,
    Text,
    Json,
    Uuid,
    Bytes,
    Texts,
    TextLists,
}

/// The result for one row. A value of another kind than the function [`Returns`] counts as null.
#[derive(Clone)]
pub(super) enum Out<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Text(Cow<'a, str>),
    Bytes(Vec<u8>),
    Texts(Vec<Option<String>>),
    TextLists(Vec<Vec<Option<String>>>),
}

impl<'a> Out<'a> {
    pub(super) fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self::Text(text.into())
    }

    pub(super) fn count(count: usize) -> Self {
        Self::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    fn bytes(&self) -> usize {
        let of_list = |list: &[Option<String>]| list.iter().map(|text| 4 + text.as_ref().map_or(0, String::len)).sum::<usize>();
        match self {
            Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Texts(list) => of_list(list),
            Self::TextLists(lists) => lists.iter().map(|list| of_list(list)).sum(),
            _ => 0,
        }
    }
}

/// The arguments of one row, with the types that their [`Param`]s give them.
pub(super) struct Row<'a> {
    /// A constant is an array of one element.
    columns: &'a [ArrayRef],
    fields: &'a [FieldRef],
    index: usize,
}

impl<'a> Row<'a> {
    pub(super) fn count(&self) -> usize {
        self.columns.len()
    }

    /// The array of an argument, and the position of this row in it.
    pub(super) fn cell(&self, arg: usize) -> (&'a dyn Array, usize) {
        let column: &'a dyn Array = self.columns[arg].as_ref();
        (column, if column.len() == 1 { 0 } else { self.index })
    }

    pub(super) fn field(&self, arg: usize) -> &'a Field {
        self.fields[arg].as_ref()
    }

    pub(super) fn is_null(&self, arg: usize) -> bool {
        let (array, at) = self.cell(arg);
        array.is_null(at)
    }

    /// `None` if the argument is absent, null or not text.
    pub(super) fn optional_text(&self, arg: usize) -> Option<&'a str> {
        let (array, at) = (arg < self.count()).then(|| self.cell(arg))?;
        array.as_string_opt::<i32>().filter(|texts| texts.is_valid(at)).map(|texts| texts.value(at))
    }

    pub(super) fn text(&self, arg: usize) -> &'a str {
        self.optional_text(arg).unwrap_or_default()
    }

    /// `None` if the argument is absent, null or not an integer.
    pub(super) fn int(&self, arg: usize) -> Option<i64> {
        let (array, at) = (arg < self.count()).then(|| self.cell(arg))?;
        array.as_primitive_opt::<Int64Type>().filter(|numbers| numbers.is_valid(at)).map(|numbers| numbers.value(at))
    }

    /// `None` if the argument is absent, null or not a boolean.
    pub(super) fn bool(&self, arg: usize) -> Option<bool> {
        let (array, at) = (arg < self.count()).then(|| self.cell(arg))?;
        array.as_boolean_opt().filter(|flags| flags.is_valid(at)).map(|flags| flags.value(at))
    }
}

type Eval = for<'a> fn(&Row<'a>) -> Result<Out<'a>>;

/// A function that is identified by its name. It is strict by default: a null argument gives null.
#[derive(Debug)]
pub(super) struct RowFunction {
    name: &'static str,
    params: &'static [Param],
    required: usize,
    variadic: bool,
    strict: bool,
    operator: Option<&'static str>,
    returns: Returns,
    eval: Eval,
}

pub(super) fn function(name: &'static str, params: &'static [Param], returns: Returns, eval: Eval) -> RowFunction {
    RowFunction { name, params, required: params.len(), variadic: false, strict: true, operator: None, returns, eval }
}

impl RowFunction {
    /// Makes the parameters after the first `required` optional.
    pub(super) fn requiring(self, required: usize) -> Self {
        Self { required, ..self }
    }

    /// Lets the last parameter occur any number of times.
    pub(super) fn variadic(self) -> Self {
        Self { variadic: true, required: self.params.len() - 1, ..self }
    }

    /// Evaluates rows with null arguments too.
    pub(super) fn called_on_null(self) -> Self {
        Self { strict: false, ..self }
    }

    /// Names result columns as an infix operator.
    pub(super) fn operator(self, operator: &'static str) -> Self {
        Self { operator: Some(operator), ..self }
    }

    pub(super) fn udf(self) -> ScalarUDF {
        let operator = self.operator;
        let scalar = Scalar::defined(self.name, self, Properties::default());
        match operator {
            Some(operator) => scalar.label(move |args| Ok(Vec::from_iter(args.iter().map(operand_name)).join(operator))).into(),
            None => scalar.into(),
        }
    }

    /// The left operand of a JSON operator whose right operand is constant.
    fn only_varying_documents<'a>(&self, columns: &'a [ArrayRef]) -> Option<&'a StringArray> {
        let [documents, key] = columns else { return None };
        documents.as_string_opt().filter(|_| self.strict && self.operator.is_some() && documents.len() > 1 && key.len() == 1)
    }

    /// Parses a run of equal documents once. All samples of a series have the same labels.
    fn eval_unless_repeated<'a>(&self, row: &Row<'a>, document: &'a str, previous: &mut Option<(&'a str, Out<'a>)>) -> Result<Out<'a>> {
        match previous {
            Some((same, out)) if *same == document => Ok(out.clone()),
            _ => Ok(previous.insert((document, (self.eval)(row)?)).1.clone()),
        }
    }
}

fn operand_name(operand: &Expr) -> String {
    match operand {
        Expr::Literal(value, _) => value.try_as_str().flatten().map_or_else(|| value.to_string(), |text| format!("'{text}'")),
        other => other.schema_name().to_string(),
    }
}

impl Definition for RowFunction {
    fn field(&self, _: ReturnFieldArgs<'_>) -> Result<Field> {
        let texts = || DataType::new_list(DataType::Utf8, true);
        let ty = match self.returns {
            Returns::Bool => ValueType::Bool,
            Returns::Int => ValueType::Int64,
            Returns::Text => ValueType::String,
            Returns::Json => ValueType::Json,
            Returns::Uuid => ValueType::Uuid,
            Returns::Bytes => ValueType::Bytes,
            Returns::Texts => return Ok(Field::new(self.name, texts(), true)),
            Returns::TextLists => return Ok(Field::new(self.name, DataType::new_list(texts(), true), true)),
        };
        Ok(arrow_field(self.name, ty, true))
    }

    fn coerce(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let (name, least, most) = (self.operator.unwrap_or(self.name), self.required, self.params.len());
        if types.len() < least {
            return sql_err!(UndefinedFunction, "{name} takes at least {least} arguments, found {}", types.len());
        }
        if types.len() > most && !self.variadic {
            return sql_err!(UndefinedFunction, "{name} takes at most {most} arguments, found {}", types.len());
        }
        let mut coerced = Vec::with_capacity(types.len());
        for (at, ty) in types.iter().enumerate() {
            let param = self.params[at.min(most - 1)];
            match param.coerce(ty) {
                Some(ty) => coerced.push(ty),
                None => {
                    return sql_err!(
                        UndefinedFunction,
                        "argument {} of {name} must be {}, not {ty}: add a cast",
                        at + 1,
                        param.description()
                    );
                }
            }
        }
        Ok(coerced)
    }

    fn invoke(&self, args: &ScalarFunctionArgs) -> Result<ArrayRef> {
        let to_array = |arg: &ColumnarValue| match arg {
            ColumnarValue::Array(array) => Ok(array.clone()),
            ColumnarValue::Scalar(value) => value.to_array(),
        };
        let columns = args.args.iter().map(to_array).collect::<Result<Vec<ArrayRef>>>()?;
        let (mut builder, mut bytes) = (Builder::new(self.returns), 0);
        let (documents, mut previous) = (self.only_varying_documents(&columns), None);
        for index in 0..args.number_rows {
            let row = Row { columns: &columns, fields: &args.arg_fields, index };
            let out = match documents {
                _ if self.strict && (0..row.count()).any(|arg| row.is_null(arg)) => Out::Null,
                Some(documents) => self.eval_unless_repeated(&row, documents.value(index), &mut previous)?,
                None => (self.eval)(&row)?,
            };
            bytes += out.bytes();
            if bytes > MAX_RESULT_BYTES {
                return sql_err!(ProgramLimitExceeded, "{} returns more than 1 GiB for one batch of rows: use shorter values", self.name);
            }
            builder.append(out);
        }
        Ok(builder.finish())
    }
}

enum Builder {
    Bool(BooleanBuilder),
    Int(Int64Builder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
    Texts(Box<ListBuilder<StringBuilder>>),
    TextLists(Box<ListBuilder<ListBuilder<StringBuilder>>>),
}

impl Builder {
    fn new(returns: Returns) -> Self {
        match returns {
            Returns::Bool => Self::Bool(BooleanBuilder::new()),
            Returns::Int => Self::Int(Int64Builder::new()),
            Returns::Text | Returns::Json | Returns::Uuid => Self::Text(StringBuilder::new()),
            Returns::Bytes => Self::Bytes(BinaryBuilder::new()),
            Returns::Texts => Self::Texts(Box::new(ListBuilder::new(StringBuilder::new()))),
            Returns::TextLists => Self::TextLists(Box::new(ListBuilder::new(ListBuilder::new(StringBuilder::new())))),
        }
    }

    fn append(&mut self, out: Out<'_>) {
        match (self, out) {
            (Self::Bool(builder), Out::Bool(value)) => builder.append_value(value),
            (Self::Int(builder), Out::Int(value)) => builder.append_value(value),
            (Self::Text(builder), Out::Text(value)) => builder.append_value(value),
            (Self::Bytes(builder), Out::Bytes(value)) => builder.append_value(value),
            (Self::Texts(builder), Out::Texts(list)) => builder.append_value(list),
            (Self::TextLists(builder), Out::TextLists(lists)) => {
                for list in lists {
                    builder.values().append_value(list);
                }
                builder.append(true);
            }
            (Self::Bool(builder), _) => builder.append_null(),
            (Self::Int(builder), _) => builder.append_null(),
            (Self::Text(builder), _) => builder.append_null(),
            (Self::Bytes(builder), _) => builder.append_null(),
            (Self::Texts(builder), _) => builder.append(false),
            (Self::TextLists(builder), _) => builder.append(false),
        }
    }

    fn finish(self) -> ArrayRef {
        match self {
            Self::Bool(mut builder) => Arc::new(builder.finish()),
            Self::Int(mut builder) => Arc::new(builder.finish()),
            Self::Text(mut builder) => Arc::new(builder.finish()),
            Self::Bytes(mut builder) => Arc::new(builder.finish()),
            Self::Texts(mut builder) => Arc::new(builder.finish()),
            Self::TextLists(mut builder) => Arc::new(builder.finish()),
        }
    }
}
