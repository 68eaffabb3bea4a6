//! The record batches of an ingest. They become an Arrow IPC stream of small batches, which is read as fast as its rows are stored.

use super::row_ids::{RowIds, with_row_id};
use crate::call::{Messages, parse};
use crate::decode::{Decoder, IpcData, corrupt, guarded};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow::ipc::writer::StreamWriter;
use common::Result;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use gateway::frontend::offload;
use std::mem::take;

/// The limits of a slice. A data frame often arrives as one batch.
const SLICE_ROWS: usize = 1 << 16;
const SLICE_BYTES: usize = 4 << 20;

pub struct Input {
    messages: Messages,
    decoder: Decoder,
    /// The rows of the last batch that are not passed on yet, and how many of them make a slice.
    rest: Option<(RecordBatch, usize)>,
}

impl Input {
    /// Reads up to the first rows, so that no table is changed for a stream that is unreadable from its start.
    pub async fn open(first: &IpcData, messages: Messages) -> Result<Self> {
        let mut input = Self { messages, decoder: Decoder::default(), rest: None };
        input.decoder.decode(first)?;
        input.fill().await?;
        Ok(input)
    }

    pub fn schema(&self) -> Result<SchemaRef> {
        self.decoder.schema()
    }

    pub fn into_stream(self, row_ids: Option<RowIds>) -> Result<BoxStream<'static, Result<Vec<u8>>>> {
        let schema = if row_ids.is_some() { with_row_id(&*self.schema()?) } else { self.schema()? };
        let mut writer = guarded(|| StreamWriter::try_new(Vec::new(), &schema).map_err(corrupt))?;
        let (head, mut row_ids) = (take(writer.get_mut()), row_ids);
        let slices = stream::try_unfold(self, Self::next_slice).map(move |slice| {
            guarded(|| {
                let slice = match &mut row_ids {
                    Some(row_ids) => row_ids.add_to(&slice?)?,
                    None => slice?,
                };
                writer.write(&slice).map_err(corrupt)?;
                Ok(take(writer.get_mut()))
            })
        });
        Ok(stream::iter([Ok(head)]).chain(slices).boxed())
    }

    async fn next_slice(mut self) -> Result<Option<(RecordBatch, Self)>> {
        self.fill().await?;
        let Some((batch, slice_rows)) = self.rest.take() else { return Ok(None) };
        let rows = batch.num_rows();
        self.rest = (rows > slice_rows).then(|| (batch.slice(slice_rows, rows - slice_rows), slice_rows));
        Ok(Some((batch.slice(0, rows.min(slice_rows)), self)))
    }

    async fn fill(&mut self) -> Result<()> {
        while self.rest.is_none()
            && let Some(message) = self.messages.next().await?
        {
            let (bytes, mut decoder) = (message.len(), take(&mut self.decoder));
            let (batch, decoder) = offload(bytes, move || Ok((decoder.decode(&parse(message)?)?, decoder))).await?;
            self.decoder = decoder;
            self.rest = batch.filter(|batch| batch.num_rows() > 0).map(|batch| {
                let slice_rows = batch.num_rows().div_ceil(bytes.div_ceil(SLICE_BYTES)).min(SLICE_ROWS);
                (batch, slice_rows)
            });
        }
        Ok(())
    }
}
