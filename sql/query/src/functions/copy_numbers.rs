//! Numbers the equal rows of a wide `EXCEPT ALL` or `INTERSECT ALL` by one binary key.
//!
//! With a partition key for each column, DataFusion's planning time grows with the cube of their number. It also slices all columns for
//! each partition, which is mostly one row.
//!
//! ```sql
//! row_number() over (partition by a, b, c, d)
//! -- becomes
//! row_number() over w - rank() over w + 1 … window w as (partition by image_bucket(image) order by image)
//! ```

use datafusion::arrow::array::{AsArray, UInt32Array};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::normalize_float_zero;
use datafusion::functions_window::expr_fn::{rank, row_number};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprFunctionExt, ExprSchemable, LogicalPlan, Projection, ScalarUDF, Signature, SimpleScalarUDF, Volatility,
    Window, WindowFrame, col, create_udf, lit,
};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, LazyLock};

/// Narrower rows keep their keys, by which their table may be sorted already.
const MIN_COLUMNS: usize = 4;
/// The partitions among which threads and stage workers share the rows.
const BUCKETS: u32 = 256;
const IMAGE: &str = "__copy_image";
const BUCKET: &str = "__copy_bucket";
const POSITION: &str = "__copy_position";
const FIRST_POSITION: &str = "__copy_first";

/// `row_image` and `image_bucket`. Only plans have them.
pub(crate) static FUNCTIONS: LazyLock<[ScalarUDF; 2]> = LazyLock::new(|| {
    let any = Signature::variadic_any(Volatility::Immutable);
    [
        ScalarUDF::from(SimpleScalarUDF::new_with_signature("row_image", any, DataType::Binary, Arc::new(row_image))),
        create_udf("image_bucket", vec![DataType::Binary], DataType::UInt32, Volatility::Immutable, Arc::new(image_bucket)),
    ]
});

fn row_image(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let columns: Vec<_> = ColumnarValue::values_to_arrays(args)?.iter().map(normalize_float_zero).collect();
    let converter = RowConverter::new(columns.iter().map(|column| SortField::new(column.data_type().clone())).collect())?;
    Ok(ColumnarValue::Array(Arc::new(converter.convert_columns(&columns)?.try_into_binary()?)))
}

fn image_bucket(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let (images, hasher) = (args[0].to_array(1)?, BuildHasherDefault::<DefaultHasher>::new());
    let buckets = images.as_binary::<i32>().iter().map(|image| hasher.hash_one(image) as u32 % BUCKETS);
    Ok(ColumnarValue::Array(Arc::new(UInt32Array::from_iter_values(buckets))))
}

/// Rewrites one node of an optimized plan.
pub(crate) fn number_by_image(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if let LogicalPlan::Window(Window { input, window_expr, .. }) = &plan
        && let [Expr::Alias(alias)] = window_expr.as_slice()
        && let Expr::WindowFunction(call) = alias.expr.as_ref()
        && sql_dialect::is_copy_number(&alias.name)
        && call.fun.name() == "row_number"
        && call.params.order_by.is_empty()
        && call.params.partition_by.len() >= MIN_COLUMNS
    {
        let keys = &call.params.partition_by;
        let fields = keys.iter().map(|key| key.get_type(input.schema()).map(SortField::new)).collect::<Result<Vec<_>>>()?;
        if RowConverter::supports_fields(&fields) {
            return numbered(input, keys, &alias.name).map(Transformed::yes);
        }
    }
    Ok(Transformed::no(plan))
}

fn numbered(input: &LogicalPlan, keys: &[Expr], name: &str) -> Result<LogicalPlan> {
    let project = |rows: LogicalPlan, added: Vec<Expr>| {
        let columns = input.schema().columns().into_iter().map(Expr::Column).chain(added);
        Projection::try_new(columns.collect(), Arc::new(rows)).map(LogicalPlan::Projection)
    };
    let [image, bucket] = &*FUNCTIONS;
    let rows = project(input.clone(), vec![image.call(keys.to_vec()).alias(IMAGE)])?;
    let rows = project(rows, vec![col(IMAGE), bucket.call(vec![col(IMAGE)]).alias(BUCKET)])?;
    let over = |call: Expr| {
        call.partition_by(vec![col(BUCKET)]).order_by(vec![col(IMAGE).sort(true, false)]).window_frame(WindowFrame::new(Some(true))).build()
    };
    let window = Window::try_new(vec![over(row_number())?.alias(POSITION), over(rank())?.alias(FIRST_POSITION)], Arc::new(rows))?;
    project(LogicalPlan::Window(window), vec![(col(POSITION) - col(FIRST_POSITION) + lit(1_u64)).alias(name)])
}
