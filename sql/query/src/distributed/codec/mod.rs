//! The plan codec: a stage's physical plan goes in, and protobuf comes out. Only processes of one build exchange it.
//!
//! DataFusion encodes its own operators. This module adds tablet scans, network boundaries and the nodes of another crate.
//! `functions` names functions, and `converter` keeps the field metadata of expressions. `subquery_value` carries the results of
//! scalar subqueries.

mod converter;
mod functions;
mod subquery_value;

use super::Plan;
use crate::error::into_datafusion;
use crate::exec::TabletScanExec;
use cluster_client::Cluster;
use converter::Converter;
use datafusion::common::{Result, internal_err, not_impl_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use datafusion_distributed::{DistributedCodec, NetworkBoundaryExt};
use datafusion_proto::bytes::{physical_plan_from_bytes_with_proto_converter, physical_plan_to_bytes_with_proto_converter};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use sql_dialect::HidePropertiesExec;
use std::sync::Arc;

/// Makes the codec for the plan nodes of another crate. It is called on the coordinator and on each worker, with that process's cluster.
///
/// Its `try_encode` must reject all other nodes, and its `try_decode` must have no side effects. A leaf of it runs in every task.
/// Any other node runs where its inputs are, so each of its partitions may read only the same partition of its inputs.
pub type CodecFactory = fn(Arc<Cluster>) -> Arc<dyn PhysicalExtensionCodec>;

// The first byte of a node that is not DataFusion's.
const SCAN: u8 = 0;
const BOUNDARY: u8 = 1;
const EXTENSION: u8 = 2;
const HIDE_PROPERTIES: u8 = 3;

#[derive(Clone, Debug)]
pub(super) struct Codec {
    cluster: Arc<Cluster>,
    extension: Option<Arc<dyn PhysicalExtensionCodec>>,
}

impl Codec {
    pub fn new(cluster: &Arc<Cluster>, extension: Option<CodecFactory>) -> Self {
        Self { cluster: cluster.clone(), extension: extension.map(|make| make(cluster.clone())) }
    }

    pub fn encode(&self, plan: Plan) -> Result<Vec<u8>> {
        physical_plan_to_bytes_with_proto_converter(plan, self, &Converter).map(Vec::from)
    }

    pub fn decode(&self, bytes: &[u8], context: &TaskContext) -> Result<Plan> {
        physical_plan_from_bytes_with_proto_converter(bytes, context, self, &Converter)
    }

    /// Whether a node belongs to the other crate.
    pub fn is_extension(&self, node: &Plan) -> bool {
        self.extension.as_ref().is_some_and(|extension| extension.try_encode(node.clone(), &mut Vec::new(), &Converter).is_ok())
    }
}

impl PhysicalExtensionCodec for Codec {
    fn try_encode(&self, node: Plan, buf: &mut Vec<u8>, converter: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        let mut body = Vec::new();
        let tag = if let Some(scan) = node.downcast_ref::<TabletScanExec>() {
            body = scan.encode().map_err(into_datafusion)?;
            SCAN
        } else if node.is::<HidePropertiesExec>() {
            HIDE_PROPERTIES
        } else if node.is_network_boundary() {
            DistributedCodec.try_encode(node.clone(), &mut body, converter)?;
            BOUNDARY
        } else if let Some(extension) = &self.extension {
            extension.try_encode(node.clone(), &mut body, converter)?;
            EXTENSION
        } else {
            return not_impl_err!("{} cannot run on a stage worker", node.name());
        };
        buf.push(tag);
        buf.extend(body);
        Ok(())
    }

    fn try_decode(
        &self,
        buf: &[u8],
        inputs: &[Plan],
        context: &TaskContext,
        converter: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        match (buf, &self.extension) {
            ([SCAN, body @ ..], _) => Ok(Arc::new(TabletScanExec::decode(self.cluster.clone(), body).map_err(into_datafusion)?)),
            ([HIDE_PROPERTIES], _) if inputs.len() == 1 => Ok(Arc::new(HidePropertiesExec::new(inputs[0].clone()))),
            ([BOUNDARY, body @ ..], _) => DistributedCodec.try_decode(body, inputs, context, converter),
            ([EXTENSION, body @ ..], Some(extension)) => extension.try_decode(body, inputs, context, converter),
            _ => internal_err!("a stage has a node of the unknown kind {:?}", buf.first()),
        }
    }

    fn try_encode_udf(&self, function: &ScalarUDF, buf: &mut Vec<u8>) -> Result<()> {
        functions::encode_scalar(function).map(|bytes| buf.extend(bytes))
    }

    fn try_decode_udf(&self, name: &str, buf: &[u8]) -> Result<Arc<ScalarUDF>> {
        functions::decode_scalar(name, buf)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, buf: &mut Vec<u8>) -> Result<()> {
        functions::encode_aggregate(function).map(|bytes| buf.extend(bytes))
    }

    fn try_decode_udaf(&self, name: &str, buf: &[u8]) -> Result<Arc<AggregateUDF>> {
        functions::decode_aggregate(name, buf)
    }

    fn try_encode_udwf(&self, function: &WindowUDF, buf: &mut Vec<u8>) -> Result<()> {
        functions::encode_window(function).map(|bytes| buf.extend(bytes))
    }

    fn try_decode_udwf(&self, name: &str, buf: &[u8]) -> Result<Arc<WindowUDF>> {
        functions::decode_window(name, buf)
    }
}
