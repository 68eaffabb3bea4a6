//! Measures: the partial results that a stored group keeps, and how the aggregate's calls follow from them.
//!
//! `avg(x)` needs the sum and the count of `x`, and shares both with `sum(x)`. A rebuild computes the measures with ordinary aggregate
//! functions, and a step with `group`. Both give them as columns to [`Measures::results`].

use super::format::Kind;
use super::values::{Codec, strict_cast};
use crate::error::{Abandoned, Result};
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Decimal128Array, Float64Array};
use datafusion::arrow::compute::{SortOptions, is_null, nullif};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, Int64Type};
use datafusion::common::DFSchema;
use datafusion::execution::session_state::SessionState;
use datafusion::functions::core::r#struct;
use datafusion::functions_aggregate::average::Avg;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_aggregate::min_max::{Max, Min};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{
    self as logical, AggregateUDF, ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, SortExpr, cast, lit,
};
use sql_dialect::{ExactFloatSum, ExactMoments, exact_moments_state, exact_sum_state, is_exact_sum, is_exact_variance};
use std::sync::Arc;

/// Holds every `int64`. Tablets can sum a column that is cast to it.
const WIDE_INTEGER: DataType = DataType::Decimal128(19, 0);

/// What a measure makes of the values of its argument that are not null.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Statistic {
    Count,
    /// The number of true values.
    Trues,
    /// Of integers or decimals.
    Sum,
    FloatSum,
    /// The result of `min` or `max`, which is this function.
    Extreme(Arc<AggregateUDF>),
    /// The sort keys of the first row in this order, as a struct. The argument of `first_value` or `last_value` is one of them.
    First {
        order: Vec<SortExpr>,
        skips_nulls: bool,
    },
    /// The result of this function, the sum of intervals.
    IntervalSum(Arc<AggregateUDF>),
    Moments,
}

impl Statistic {
    pub fn is_extreme(&self) -> bool {
        matches!(self, Self::Extreme(_) | Self::First { .. })
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Argument {
    pub value: Expr,
    pub filter: Option<Box<Expr>>,
    pub ty: DataType,
}

#[derive(Debug)]
pub(super) struct Measure {
    pub statistic: Statistic,
    pub argument: Argument,
    /// The first call with this argument. `None` for the number of rows.
    pub call: Option<usize>,
    /// With `DISTINCT`, the position of the argument in [`Measures::value_sets`].
    pub value_set: Option<u8>,
}

/// How a call follows from the measures at these positions.
#[derive(Debug)]
enum Output {
    Measure(usize),
    Sum { sum: usize, count: usize },
    Mean { sum: usize, count: usize },
    Float { sum: usize, is_mean: bool },
    Boolean { trues: usize, count: usize, is_and: bool },
    SortKey { first: usize, key: usize },
    Interval { sum: usize, count: usize },
    Variance { moments: usize, name: String, input: DataType },
}

/// The measures of one aggregate.
#[derive(Debug)]
pub(super) struct Measures {
    /// The first is the number of rows.
    pub all: Vec<Measure>,
    /// The arguments whose values are counted one by one.
    pub value_sets: Vec<Argument>,
    outputs: Vec<Output>,
}

impl Measures {
    /// `None` if a call cannot follow from stored measures.
    pub fn of(aggregate: &logical::Aggregate) -> Option<Self> {
        let argument = Argument { value: lit(1_i64), filter: None, ty: DataType::Int64 };
        let rows = Measure { statistic: Statistic::Count, argument, call: None, value_set: None };
        let mut measures = Self { all: vec![rows], value_sets: Vec::new(), outputs: Vec::new() };
        for (position, expr) in aggregate.aggr_expr.iter().enumerate() {
            let Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else { return None };
            let [value] = call.params.args.as_slice() else { return None };
            let ty = value.get_type(aggregate.input.schema()).ok()?;
            let argument = Argument { value: value.clone(), filter: call.params.filter.clone(), ty };
            let output = match call.func.name() {
                "first_value" | "last_value" => measures.first(position, &call, argument, aggregate.input.schema())?,
                _ => measures.output(position, &call, &argument)?,
            };
            measures.outputs.push(output);
        }
        Some(measures)
    }

    /// DataFusion's own `avg` of decimals and extremes of floats give other results than the dialect's.
    fn output(&mut self, position: usize, call: &AggregateFunction, argument: &Argument) -> Option<Output> {
        let (function, ty) = (&call.func, &argument.ty);
        let has_set = call.params.distinct && matches!(function.name(), "count" | "sum" | "avg");
        let value_set = if has_set { Some(self.value_set(argument)?) } else { None };
        let mut measure = |statistic| self.measure(Measure { statistic, argument: argument.clone(), call: Some(position), value_set });
        let is_exact = matches!(ty, DataType::Int64 | DataType::Decimal128(..));
        let orders_floats = !function.inner().is::<Min>() && !function.inner().is::<Max>();
        Some(match function.name() {
            "count" => Output::Measure(measure(Statistic::Count)),
            name if is_exact_sum(function) => Output::Float { sum: measure(Statistic::FloatSum), is_mean: name == "avg" },
            "sum" if is_exact => Output::Sum { sum: measure(Statistic::Sum), count: measure(Statistic::Count) },
            "avg" if is_exact && !function.inner().is::<Avg>() => {
                Output::Mean { sum: measure(Statistic::Sum), count: measure(Statistic::Count) }
            }
            "min" | "max" if sorts_as_bytes(ty) || (ty.is_floating() && orders_floats) => {
                Output::Measure(measure(Statistic::Extreme(function.clone())))
            }
            name @ ("bool_and" | "bool_or") if *ty == DataType::Boolean => {
                Output::Boolean { trues: measure(Statistic::Trues), count: measure(Statistic::Count), is_and: name == "bool_and" }
            }
            "interval_sum" if !call.params.distinct => {
                Output::Interval { sum: measure(Statistic::IntervalSum(function.clone())), count: measure(Statistic::Count) }
            }
            name if is_exact_variance(function) => {
                Output::Variance { moments: measure(Statistic::Moments), name: name.into(), input: ty.clone() }
            }
            _ => return None,
        })
    }

    fn first(&mut self, position: usize, call: &AggregateFunction, argument: Argument, input: &DFSchema) -> Option<Output> {
        let keys = &call.params.order_by;
        let key = keys.iter().position(|key| key.expr == argument.value)?;
        let field = |(at, key): (usize, &SortExpr)| {
            let ty = key.expr.get_type(input).ok().filter(|ty| sorts_as_bytes(ty) || ty.is_floating())?;
            Some(Field::new(format!("c{at}"), ty, true))
        };
        let ty = DataType::Struct(keys.iter().enumerate().map(field).collect::<Option<_>>()?);
        let order = keys.iter().map(|key| if call.func.name() == "last_value" { key.reverse() } else { key.clone() }).collect();
        let statistic = Statistic::First { order, skips_nulls: call.params.null_treatment == Some(NullTreatment::IgnoreNulls) };
        let first = self.measure(Measure { statistic, argument: Argument { ty, ..argument }, call: Some(position), value_set: None });
        Some(Output::SortKey { first, key })
    }

    fn measure(&mut self, new: Measure) -> usize {
        let is_same = |old: &Measure| old.statistic == new.statistic && old.argument == new.argument && old.value_set == new.value_set;
        self.all.iter().position(is_same).unwrap_or_else(|| {
            self.all.push(new);
            self.all.len() - 1
        })
    }

    fn value_set(&mut self, argument: &Argument) -> Option<u8> {
        if !self.value_sets.contains(argument) {
            self.value_sets.push(argument.clone());
        }
        let position = self.value_sets.iter().position(|set| set == argument)?;
        (position < Kind::MAX_VALUE_SETS && Codec::supports(&argument.ty) && !argument.ty.is_null()).then_some(position as u8)
    }

    /// The aggregate function calls that compute the measures. Their arguments need no coercion.
    pub fn calls(&self, session: &SessionState) -> Result<Vec<Expr>> {
        let sum = session.aggregate_functions().get("sum").ok_or_else(|| Abandoned::Failed("the session has no function sum".into()))?;
        let call = |(position, measure): (usize, &Measure)| {
            let Argument { mut value, mut filter, ty } = measure.argument.clone();
            let mut order_by = Vec::new();
            let function = match &measure.statistic {
                Statistic::Count => count_udaf(),
                Statistic::Trues => {
                    filter = Some(Box::new(filter.map_or_else(|| value.clone(), |filter| filter.and(value.clone()))));
                    count_udaf()
                }
                Statistic::Sum => {
                    // The sum of integers may exceed 64 bits, although their mean does not.
                    if ty == DataType::Int64
                        && self.outputs.iter().any(|output| matches!(output, Output::Mean { sum, .. } if *sum == position))
                    {
                        value = cast(value, WIDE_INTEGER);
                    }
                    sum.clone()
                }
                Statistic::FloatSum => exact_sum_state(),
                Statistic::Moments => exact_moments_state(),
                Statistic::Extreme(function) | Statistic::IntervalSum(function) => function.clone(),
                Statistic::First { order, skips_nulls } => {
                    let conditions = filter.map(|filter| *filter).into_iter().chain(skips_nulls.then(|| value.is_not_null()));
                    filter = conditions.reduce(Expr::and).map(Box::new);
                    value = r#struct().call(order.iter().map(|key| key.expr.clone()).collect());
                    order_by.clone_from(order);
                    first_value_udaf()
                }
            };
            let call = AggregateFunction::new_udf(function, vec![value], measure.value_set.is_some(), filter, order_by, None);
            Expr::AggregateFunction(call).alias(format!("__measure_{position}"))
        };
        Ok(self.all.iter().enumerate().map(call).collect())
    }

    /// The columns of the calls, which have `types`. `columns` has one array for each measure, of its [`Measure::column_type`].
    pub fn results<'t>(&self, columns: &[ArrayRef], types: impl Iterator<Item = &'t DataType>) -> Result<Vec<ArrayRef>> {
        self.outputs.iter().zip(types).map(|(output, ty)| strict_cast(&output.column(columns, ty)?, ty)).collect()
    }
}

impl Measure {
    /// The type of its values in a column.
    pub fn column_type(&self) -> DataType {
        match (&self.statistic, &self.argument.ty) {
            (Statistic::Count | Statistic::Trues, _) => DataType::Int64,
            (Statistic::Sum, DataType::Decimal128(_, scale)) => DataType::Decimal128(DECIMAL128_MAX_PRECISION, *scale),
            (Statistic::Sum, _) => DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0),
            (Statistic::FloatSum | Statistic::Moments, _) => DataType::LargeBinary,
            (Statistic::Extreme(_) | Statistic::First { .. } | Statistic::IntervalSum(_), ty) => ty.clone(),
        }
    }

    /// The encoding of an extreme's values, in which the best one is the smallest.
    pub fn codec(&self) -> Result<Codec> {
        if let (Statistic::First { order, .. }, DataType::Struct(fields)) = (&self.statistic, &self.argument.ty) {
            let options = order.iter().map(|key| SortOptions { descending: !key.asc, nulls_first: key.nulls_first });
            return Codec::new(fields.iter().map(|field| field.data_type().clone()).zip(options));
        }
        let descending = matches!(&self.statistic, Statistic::Extreme(function) if function.name() == "max");
        Codec::new([(self.argument.ty.clone(), SortOptions { descending, nulls_first: false })])
    }
}

fn sorts_as_bytes(ty: &DataType) -> bool {
    use DataType::{Binary, BinaryView, Boolean, Date32, FixedSizeBinary, LargeBinary, LargeUtf8, Time64, Timestamp, Utf8, Utf8View};
    let is_bytes = matches!(ty, Utf8 | LargeUtf8 | Utf8View | Binary | LargeBinary | BinaryView | FixedSizeBinary(_));
    is_bytes || ty.is_integer() || ty.is_decimal() || matches!(ty, Boolean | Date32 | Time64(_) | Timestamp(..))
}

impl Output {
    fn column(&self, columns: &[ArrayRef], ty: &DataType) -> Result<ArrayRef> {
        let counts = |at: usize| columns[at].as_primitive::<Int64Type>().values().iter().copied();
        let sums = |sum: usize, count: usize| {
            let values = columns[sum].as_primitive::<Decimal128Type>().values().iter().zip(counts(count));
            let sums: Decimal128Array = values.map(|(sum, count)| (count > 0).then_some(*sum)).collect();
            sums.with_data_type(columns[sum].data_type().clone())
        };
        Ok(match *self {
            Self::Measure(at) => columns[at].clone(),
            Self::Sum { sum, count } => {
                let sums = sums(sum, count);
                sums.validate_decimal_precision(DECIMAL128_MAX_PRECISION)?;
                Arc::new(sums)
            }
            Self::SortKey { first, key } => nullif(columns[first].as_struct().column(key), &is_null(&columns[first])?)?,
            Self::Interval { sum, count } => nullif(&columns[sum], &counts(count).map(|count| Some(count == 0)).collect())?,
            Self::Variance { moments, ref name, ref input } => {
                let finish = |bytes: Option<&[u8]>| Ok(ExactMoments::from_bytes(bytes.unwrap_or_default())?.finish(name, input)?);
                Arc::new(columns[moments].as_binary::<i64>().iter().map(finish).collect::<Result<Float64Array>>()?)
            }
            Self::Mean { sum, count } => divide(Arc::new(sums(sum, count)), columns[count].clone(), ty)?,
            Self::Float { sum, is_mean } => {
                let finish = |bytes: Option<&[u8]>| Ok(float_sum(bytes)?.finish(is_mean)?);
                Arc::new(columns[sum].as_binary::<i64>().iter().map(finish).collect::<Result<Float64Array>>()?)
            }
            Self::Boolean { trues, count, is_and } => {
                let result = |(trues, count): (i64, i64)| (count > 0).then_some(if is_and { trues == count } else { trues > 0 });
                Arc::new(counts(trues).zip(counts(count)).map(result).collect::<BooleanArray>())
            }
        })
    }
}

/// A float sum from a column or a payload. Null is the empty sum.
pub(super) fn float_sum(bytes: Option<&[u8]>) -> Result<ExactFloatSum> {
    let mut sum = ExactFloatSum::default();
    bytes.map(|bytes| sum.merge(bytes)).transpose()?;
    Ok(sum)
}

/// The dialect's decimal division, which rounds as its `avg` does.
fn divide(sums: ArrayRef, counts: ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    let function = sql_dialect::functions_of_type(ty).into_iter().find(|function| function.name() == "checked_divide");
    let function = function.ok_or_else(|| Abandoned::Failed("the SQL dialect has no function checked_divide".into()))?;
    let (number_rows, field) = (sums.len(), |ty: &DataType| Arc::new(Field::new("", ty.clone(), true)));
    let quotients = function.invoke_with_args(ScalarFunctionArgs {
        arg_fields: vec![field(sums.data_type()), field(counts.data_type())],
        args: vec![ColumnarValue::Array(sums), ColumnarValue::Array(counts)],
        number_rows,
        return_field: field(ty),
        config_options: Arc::default(),
    })?;
    Ok(quotients.into_array(number_rows)?)
}
