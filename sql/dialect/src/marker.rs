//! Markers: calls that carry syntax through DataFusion's planner. One that no rule removes fails the query.

use crate::scalar::Scalar;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::plan_err;
use datafusion::logical_expr::ScalarUDF;

pub(crate) fn function(name: &'static str) -> ScalarUDF {
    let refusal = move |_| plan_err!("the function {name} is internal: write a window frame, FETCH … WITH TIES or ASOF JOIN");
    Scalar::new(name, refusal).returns(DataType::Int64).into()
}
