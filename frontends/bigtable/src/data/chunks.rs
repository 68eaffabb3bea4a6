//! Chunk encoding: rows become `ReadRowsResponse` messages below gRPC's default limit of 4 MiB.
//!
//! The Go client refuses a message that ends inside a row, so a row is split only if it fits no message. It is then split
//! between cells, and each message repeats the key, as the Python client requires. Only a cell that fits no message is split.

use crate::v2::ReadRowsResponse;
use crate::v2::read_rows_response::CellChunk;
use crate::v2::read_rows_response::cell_chunk::RowStatus;
use axum::http::HeaderMap;
use bytes::Bytes;
use common::cell_filter::{NamedCell, NamedRow};
use prost::Message;

/// Messages are filled with whole rows up to this size.
const TARGET_MESSAGE_BYTES: usize = 256 << 10;
/// Leaves room below 4 MiB for a key and a qualifier.
const MAX_MESSAGE_BYTES: usize = (4 << 20) - (32 << 10);

/// Encodes the rows of one response stream.
pub struct ChunkEncoder {
    is_python_data_client: bool,
    has_sent_row: bool,
    messages: Vec<ReadRowsResponse>,
    chunks: Vec<CellChunk>,
    /// The size of `chunks`.
    bytes: usize,
}

impl ChunkEncoder {
    pub fn for_client(headers: &HeaderMap) -> Self {
        let client = headers.get("x-goog-api-client").and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_python_data_client = client.contains("gl-python/") && client.contains("-data");
        Self { is_python_data_client, has_sent_row: false, messages: Vec::new(), chunks: Vec::new(), bytes: 0 }
    }

    pub fn encode(&mut self, rows: Vec<NamedRow>) -> Vec<ReadRowsResponse> {
        rows.iter().for_each(|row| self.push_row(row));
        self.flush();
        std::mem::take(&mut self.messages)
    }

    fn flush(&mut self) {
        if !self.chunks.is_empty() {
            self.messages.push(ReadRowsResponse { chunks: std::mem::take(&mut self.chunks), ..Default::default() });
        }
        self.bytes = 0;
    }

    fn push_row(&mut self, row: &NamedRow) {
        let weight = row.weight();
        if self.bytes + weight > TARGET_MESSAGE_BYTES {
            self.flush();
        }
        let cells = row.cells.iter().enumerate();
        let chunks = cells.map(|(at, cell)| (cell, chunk(&row.key, at.checked_sub(1).map(|before| &row.cells[before]), cell)));
        if weight <= TARGET_MESSAGE_BYTES {
            self.chunks.extend(chunks.map(|(_, chunk)| chunk));
            self.bytes += weight;
        } else {
            chunks.for_each(|(cell, chunk)| self.push_measured(&row.key, cell, chunk));
        }
        if let Some(last) = self.chunks.last_mut() {
            last.row_status = Some(RowStatus::CommitRow(true));
        }
        self.has_sent_row = true;
    }

    /// Adds a cell of a large row, in a new message if the current one is full.
    fn push_measured(&mut self, key: &Bytes, cell: &NamedCell, mut next: CellChunk) {
        if self.bytes + encoded_bytes(&next) > MAX_MESSAGE_BYTES {
            self.flush();
            next = chunk(key, None, cell);
        }
        while next.value.len() > MAX_MESSAGE_BYTES {
            let value = next.value.split_off(MAX_MESSAGE_BYTES);
            self.chunks.push(CellChunk { value_size: cell.value.len() as i32, ..next });
            self.flush();
            // After the first row, Python's data client needs a key at the start of every message. Others refuse one inside a cell.
            let row_key = if self.is_python_data_client && self.has_sent_row { key.clone() } else { Bytes::new() };
            next = CellChunk { row_key, value, ..Default::default() };
        }
        self.bytes += encoded_bytes(&next);
        self.chunks.push(next);
    }
}

fn encoded_bytes(chunk: &CellChunk) -> usize {
    let length = chunk.encoded_len();
    1 + prost::length_delimiter_len(length) + length
}

/// A cell, without the key, family and qualifier that it shares with the `previous` one.
fn chunk(key: &Bytes, previous: Option<&NamedCell>, cell: &NamedCell) -> CellChunk {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    CellChunk {
        row_key: if previous.is_none() { key.clone() } else { Bytes::new() },
        family_name: previous.is_none_or(|previous| previous.family != cell.family).then(|| text(&cell.family)),
        qualifier: previous.is_none_or(|previous| previous.column() != cell.column()).then(|| cell.qualifier.to_vec()),
        timestamp_micros: cell.timestamp.0,
        labels: if cell.label.is_empty() { Vec::new() } else { vec![text(&cell.label)] },
        value: cell.value.clone(),
        value_size: 0,
        row_status: None,
    }
}
