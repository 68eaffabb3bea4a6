//! Markers: calls that carry syntax through DataFusion's planner. One that no rule removes fails the query.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, plan_err};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker(&'static str, Signature);

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        plan_err!("the function {} is internal: write a window frame, FETCH … WITH TIES or ASOF JOIN", self.0)
    }
}

pub(crate) fn function(name: &'static str) -> ScalarUDF {
    Marker(name, Signature::variadic_any(Volatility::Immutable)).into()
}
