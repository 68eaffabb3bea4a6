//! Scalar subqueries in stages. The coordinator computes their values first, and sends them inside the expressions that use them.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::{Result, ScalarValue, internal_datafusion_err, not_impl_datafusion_err};
use datafusion::logical_expr::ColumnarValue;
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion_proto::protobuf;
use prost::Message;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(message, optional, tag = "1")]
    data_type: Option<protobuf::ArrowType>,
    #[prost(bool, tag = "2")]
    nullable: bool,
    /// It is missing while a stage is verified, before any subquery has run.
    #[prost(message, optional, tag = "3")]
    value: Option<protobuf::ScalarValue>,
}

pub(super) fn encode(subquery: &ScalarSubqueryExpr) -> Result<Vec<u8>> {
    let unsupported = |e: protobuf::ToProtoError| not_impl_datafusion_err!("the value of a subquery cannot be encoded: {e}");
    let field = subquery.return_field(&Schema::empty())?;
    let value = match subquery.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty()))) {
        Ok(ColumnarValue::Scalar(value)) => Some(protobuf::ScalarValue::try_from(&value).map_err(unsupported)?),
        _ => None,
    };
    let data_type = Some(protobuf::ArrowType::try_from(field.data_type()).map_err(unsupported)?);
    Ok(Wire { data_type, nullable: field.is_nullable(), value }.encode_to_vec())
}

pub(super) fn decode(bytes: &[u8]) -> Result<Arc<dyn PhysicalExpr>> {
    let invalid = |cause: &dyn fmt::Display| internal_datafusion_err!("invalid value of a subquery: {cause}");
    let wire = Wire::decode(bytes).map_err(|e| invalid(&e))?;
    let data_type = DataType::try_from(&wire.data_type.unwrap_or_default()).map_err(|e| invalid(&e))?;
    let value = wire.value.as_ref().map(ScalarValue::try_from).transpose().map_err(|e| invalid(&e))?;
    Ok(Arc::new(SubqueryValue { field: Arc::new(Field::new("scalar_subquery", data_type, wire.nullable)), value }))
}

/// Unlike a literal, it has the nullability and the properties that the plan was optimized for.
#[derive(Debug, PartialEq, Eq, Hash)]
struct SubqueryValue {
    field: FieldRef,
    value: Option<ScalarValue>,
}

impl fmt::Display for SubqueryValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_sql(f)
    }
}

impl PhysicalExpr for SubqueryValue {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(self.field.clone())
    }

    fn evaluate(&self, _: &RecordBatch) -> Result<ColumnarValue> {
        self.value
            .clone()
            .map(ColumnarValue::Scalar)
            .ok_or_else(|| internal_datafusion_err!("a stage was sent before its subquery had run"))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn get_properties(&self, _: &[ExprProperties]) -> Result<ExprProperties> {
        Ok(ExprProperties::new_unknown().with_order(SortProperties::Singleton))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(scalar subquery)")
    }
}
