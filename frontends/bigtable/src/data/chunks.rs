//! Chunk encoding: rows become `ReadRowsResponse` messages below gRPC's default limit of 4 MiB.
//!
//! A row that fits no message is split between cells, and each message repeats its key. Only a cell that fits no message is split
//! itself. No one encoding of such rows suits all clients, so it depends on the [`Dialect`].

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
/// The first rows of a stream get a message each, as from the emulator. A client can use them before it has decoded a full message.
const UNBATCHED_ROWS: usize = 8;

/// What a client requires of large rows, beyond the API's definition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Standard,
    /// Go refuses a message that ends inside a row.
    WholeRows,
    /// After the first row, Python's data client needs a key at the start of every message. Others refuse one inside a cell.
    KeyInEveryMessage,
}

impl Dialect {
    fn of(headers: &HeaderMap) -> Self {
        let has = |name: &str, word: &str| headers.get(name).and_then(|value| value.to_str().ok()).is_some_and(|text| text.contains(word));
        if has("x-goog-api-client", "gl-python/") && has("x-goog-api-client", "-data") {
            Self::KeyInEveryMessage
        } else if has("user-agent", "grpc-go/") {
            Self::WholeRows
        } else {
            Self::Standard
        }
    }
}

/// Encodes the rows of one response stream.
pub struct ChunkEncoder {
    dialect: Dialect,
    rows_sent: usize,
    messages: Vec<ReadRowsResponse>,
    chunks: Vec<CellChunk>,
    /// The size of `chunks`.
    bytes: usize,
}

impl ChunkEncoder {
    pub fn for_client(headers: &HeaderMap) -> Self {
        Self { dialect: Dialect::of(headers), rows_sent: 0, messages: Vec::new(), chunks: Vec::new(), bytes: 0 }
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
        if self.rows_sent <= UNBATCHED_ROWS || self.bytes + weight > TARGET_MESSAGE_BYTES {
            self.flush();
        }
        let cells = row.cells.iter().enumerate();
        let chunks = cells.map(|(at, cell)| (cell, chunk(&row.key, at.checked_sub(1).map(|before| &row.cells[before]), cell)));
        if weight <= TARGET_MESSAGE_BYTES || self.dialect == Dialect::WholeRows {
            self.chunks.extend(chunks.map(|(_, chunk)| chunk));
            self.bytes += weight;
        } else {
            chunks.for_each(|(cell, chunk)| self.push_measured(&row.key, cell, chunk));
        }
        if let Some(last) = self.chunks.last_mut() {
            last.row_status = Some(RowStatus::CommitRow(true));
        }
        self.rows_sent += 1;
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
            let row_key = if self.dialect == Dialect::KeyInEveryMessage && self.rows_sent > 0 { key.clone() } else { Bytes::new() };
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
