//! Expression conversion that keeps field metadata, which marks text as JSON or as a UUID.
//!
//! DataFusion's protobuf drops the metadata of literals, casts and function results. Such an expression is wrapped in an extension
//! node that holds the metadata as JSON. An extension node without an input is the value of a subquery.

use super::subquery_value;
use crate::distributed::Plan;
use datafusion::arrow::datatypes::{Field, FieldRef, Schema};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Result, internal_datafusion_err, internal_err, not_impl_err};
use datafusion::physical_expr::expressions::{CastExpr, Literal, TryCastExpr};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion_proto::physical_plan::from_proto::parse_physical_expr_with_converter;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr_with_converter;
use datafusion_proto::physical_plan::{
    PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt, PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::physical_expr_node::ExprType;
use datafusion_proto::protobuf::{PhysicalExprNode, PhysicalExtensionExprNode, PhysicalPlanNode};
use std::collections::HashMap;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;
/// The name of a field, whether it is nullable, and its metadata.
type Annotation = (String, bool, HashMap<String, String>);

pub(super) struct Converter;

impl PhysicalProtoConverterExtension for Converter {
    fn execution_plan_to_proto(&self, plan: &Plan, codec: &dyn PhysicalExtensionCodec) -> Result<PhysicalPlanNode> {
        PhysicalPlanNode::try_from_physical_plan_with_converter(plan.clone(), codec, self)
    }

    fn proto_to_execution_plan(&self, proto: &PhysicalPlanNode, context: &PhysicalPlanDecodeContext<'_>) -> Result<Plan> {
        proto.try_into_physical_plan_with_context(context, self)
    }

    fn physical_expr_to_proto(&self, expr: &Expr, codec: &dyn PhysicalExtensionCodec) -> Result<PhysicalExprNode> {
        if let Some(subquery) = expr.downcast_ref::<ScalarSubqueryExpr>() {
            return Ok(extension(subquery_value::encode(subquery)?, Vec::new()));
        }
        let node = serialize_physical_expr_with_converter(expr, codec, self)?;
        let Some(field) = own_field(expr)?.filter(|field| !field.metadata().is_empty()) else { return Ok(node) };
        let annotation: Annotation = (field.name().clone(), field.is_nullable(), field.metadata().clone());
        let json = serde_json::to_vec(&annotation).map_err(|e| internal_datafusion_err!("cannot encode field metadata: {e}"))?;
        Ok(extension(json, vec![node]))
    }

    fn proto_to_physical_expr(&self, proto: &PhysicalExprNode, input: &Schema, context: &PhysicalPlanDecodeContext<'_>) -> Result<Expr> {
        let Some(ExprType::Extension(wrapper)) = &proto.expr_type else {
            return parse_physical_expr_with_converter(proto, input, context, self);
        };
        let [inner] = wrapper.inputs.as_slice() else { return subquery_value::decode(&wrapper.expr) };
        let (name, nullable, metadata): Annotation =
            serde_json::from_slice(&wrapper.expr).map_err(|e| internal_datafusion_err!("invalid field metadata: {e}"))?;
        let expr = parse_physical_expr_with_converter(inner, input, context, self)?;
        let field = Field::new(name, expr.data_type(input)?, nullable).with_metadata(metadata);
        with_field(&expr, Arc::new(field), context)
    }
}

fn extension(expr: Vec<u8>, inputs: Vec<PhysicalExprNode>) -> PhysicalExprNode {
    PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(PhysicalExtensionExprNode { expr, inputs })) }
}

/// The field that an expression holds itself, and does not derive from its input.
fn own_field(expr: &Expr) -> Result<Option<FieldRef>> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        if cast.cast_options().safe {
            return not_impl_err!("the lenient cast {expr} cannot run on a stage worker");
        }
        return Ok(cast.target_metadata().map(|_| cast.target_field().clone()));
    }
    if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
        return Ok(cast.target_metadata().map(|_| cast.target_field().clone()));
    }
    let holds_field = expr.downcast_ref::<Literal>().is_some() || expr.downcast_ref::<ScalarFunctionExpr>().is_some();
    holds_field.then(|| expr.return_field(&Schema::empty())).transpose()
}

fn with_field(expr: &Expr, field: FieldRef, context: &PhysicalPlanDecodeContext<'_>) -> Result<Expr> {
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return Ok(Arc::new(CastExpr::new_with_target_field(cast.expr().clone(), field, Some(cast.cast_options().clone()))));
    }
    if let Some(cast) = expr.downcast_ref::<TryCastExpr>() {
        return Ok(Arc::new(TryCastExpr::new_with_target_field(cast.expr().clone(), field)));
    }
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        return Ok(Arc::new(Literal::new_with_metadata(literal.value().clone(), Some(FieldMetadata::new_from_field(&field)))));
    }
    let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else { return internal_err!("{expr} cannot have field metadata") };
    let options = Arc::clone(context.task_ctx().session_config().options());
    Ok(Arc::new(ScalarFunctionExpr::new(call.name(), Arc::new(call.fun().clone()), call.args().to_vec(), field, options)))
}
