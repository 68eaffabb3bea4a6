//! The input of a full sort: small batches go in, and batches of about half a MiB come out.
//!
//! DataFusion sorts each batch by itself, and visits all of them for each batch of their merge. That cost is quadratic in their
//! number, and the merge does not yield. With the small batches of a stage, a worker would miss its pings.

use crate::bounded_memory::batch_bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream::Fuse;
use futures::{StreamExt, TryStreamExt, stream};

const TARGET_BYTES: usize = 512 << 10;
/// Bounds the overhead of the collected batches, which their bytes do not include.
const MAX_PARTS: usize = 256;

type Input = Fuse<SendableRecordBatchStream>;

/// Concatenates consecutive batches, if all columns are flat.
pub(super) fn coalesced(batches: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = batches.schema();
    if !schema.fields().iter().all(|field| is_flat(field.data_type())) {
        return batches;
    }
    Box::pin(RecordBatchStreamAdapter::new(schema, stream::try_unfold(batches.fuse(), next_batch)))
}

/// Other arrays can share buffers. The sort cuts a large batch into pieces, and would count those buffers once for each piece.
fn is_flat(data_type: &DataType) -> bool {
    data_type.is_primitive() || matches!(data_type, DataType::Boolean | DataType::Utf8 | DataType::Binary | DataType::FixedSizeBinary(_))
}

async fn next_batch(mut input: Input) -> Result<Option<(RecordBatch, Input)>> {
    let (mut parts, mut bytes) = (Vec::new(), 0);
    while bytes < TARGET_BYTES && parts.len() < MAX_PARTS {
        let Some(part) = input.try_next().await? else { break };
        bytes += batch_bytes(&part);
        parts.push(part);
    }
    if parts.is_empty() {
        return Ok(None);
    }
    Ok(Some((concat_batches(&input.get_ref().schema(), &parts)?, input)))
}
