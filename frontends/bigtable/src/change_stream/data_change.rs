//! `DataChange` messages: a committed row mutation goes in, and messages of bounded size come out.

use super::partitions::token_text;
use crate::admin::wire::timestamp;
use crate::v2::mutation::{AddToCell, DeleteFromColumn, DeleteFromFamily, Mutation as Wire, SetCell};
use crate::v2::read_change_stream_response::data_change::Type;
use crate::v2::read_change_stream_response::mutation_chunk::ChunkInfo;
use crate::v2::read_change_stream_response::{DataChange, MutationChunk};
use crate::v2::value::Kind;
use crate::v2::{self, TimestampRange};
use bytes::Bytes;
use cluster_client::cdc::StreamCursor;
use common::row::Mutation;
use common::schema::{StoredQualifier, Table};
use common::time::Micros;
use common::version::LoggedChange;
use prost::Message;

/// Larger values are chunked, and a message ends once it has this size.
const CHUNK_BYTES: usize = 1 << 20;
/// Google's Java client rejects a change without a source cluster.
const CLUSTER_ID: &str = "stele";

/// The messages of one change. There are none if it touches only dropped or internal columns.
pub fn messages(table: &Table, change: LoggedChange, cursor: &StreamCursor) -> Vec<DataChange> {
    let (mut messages, mut bytes) = (Vec::<DataChange>::new(), 0);
    // Google's Java client rejects `DeleteFromRow` in a stream, so a row delete becomes a delete of each family.
    let deleted = if change.mutations.contains(&Mutation::DeleteRow) { &table.families[..] } else { &[] };
    let mutations = deleted.iter().map(|family| Mutation::DeleteFamily { family: family.id }).chain(change.mutations);
    for chunk in mutations.filter_map(|mutation| convert(table, mutation)).flat_map(chunks) {
        let size = chunk.encoded_len();
        match messages.last_mut() {
            Some(message) if bytes < CHUNK_BYTES => message.chunks.push(chunk),
            _ => {
                messages.push(DataChange { r#type: Type::Continuation.into(), chunks: vec![chunk], ..DataChange::default() });
                bytes = 0;
            }
        }
        bytes += size;
    }
    if let Some(first) = messages.first_mut() {
        first.r#type = Type::User.into();
        first.source_cluster_id = CLUSTER_ID.into();
        first.row_key = change.position.key;
        first.commit_timestamp = Some(timestamp(change.position.time));
    }
    if let Some(last) = messages.last_mut() {
        last.done = true;
        last.token = token_text(cursor);
        last.estimated_low_watermark = Some(timestamp(cursor.watermark()));
    }
    messages
}

fn chunks(mutation: Wire) -> Vec<MutationChunk> {
    let chunk = |chunk_info, mutation| MutationChunk { chunk_info, mutation: Some(v2::Mutation { mutation: Some(mutation) }) };
    let cell = match mutation {
        Wire::SetCell(cell) if cell.value.len() > CHUNK_BYTES => cell,
        whole => return vec![chunk(None, whole)],
    };
    let size = cell.value.len();
    // A cell has at most 100 MiB.
    let int = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
    let piece = |offset: usize| {
        let end = size.min(offset + CHUNK_BYTES);
        let info = ChunkInfo { chunked_value_size: int(size), chunked_value_offset: int(offset), last_chunk: end == size };
        chunk(Some(info), Wire::SetCell(SetCell { value: cell.value.slice(offset..end), ..cell.clone() }))
    };
    (0..size).step_by(CHUNK_BYTES).map(piece).collect()
}

fn convert(table: &Table, mutation: Mutation) -> Option<Wire> {
    let name = |id| table.family_by_id(id).filter(|family| !family.hidden).map(|family| family.name.clone());
    let raw = |kind| Some(v2::Value { r#type: None, kind: Some(kind) });
    Some(match mutation {
        Mutation::Set { family, qualifier, timestamp, value } => Wire::SetCell(SetCell {
            family_name: name(family)?,
            column_qualifier: column_name(table, &qualifier)?,
            timestamp_micros: timestamp.unwrap_or_default().0,
            value,
        }),
        Mutation::Combine { family, qualifier, timestamp, value, .. } => Wire::AddToCell(AddToCell {
            family_name: name(family)?,
            column_qualifier: raw(Kind::RawValue(column_name(table, &qualifier)?)),
            timestamp: raw(Kind::RawTimestampMicros(timestamp.0)),
            input: raw(Kind::IntValue(value)),
        }),
        Mutation::DeleteColumn { family, qualifier, timestamps } => {
            let bound = |time: Micros| if time == Micros::MIN || time == Micros::MAX { 0 } else { time.0 };
            Wire::DeleteFromColumn(DeleteFromColumn {
                family_name: name(family)?,
                column_qualifier: column_name(table, &qualifier)?,
                time_range: Some(TimestampRange {
                    start_timestamp_micros: bound(timestamps.start),
                    end_timestamp_micros: bound(timestamps.end),
                }),
            })
        }
        Mutation::DeleteFamily { family } => Wire::DeleteFromFamily(DeleteFromFamily { family_name: name(family)? }),
        Mutation::DeleteRow => return None,
    })
}

fn column_name(table: &Table, stored: &Bytes) -> Option<Bytes> {
    match StoredQualifier::decode(stored).ok()? {
        StoredQualifier::Declared(id) => table.column_by_id(id).map(|column| column.name.clone().into()),
        StoredQualifier::Named(name) => Some(name),
        StoredQualifier::Marker => None,
    }
}
