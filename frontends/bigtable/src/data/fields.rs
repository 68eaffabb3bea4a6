//! Access to the fields of an encoded message. The generated types drop fields that are newer than they are.

use crate::grpc::undecodable;
use bytes::Bytes;
use common::Result;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Field numbers.
pub mod tag {
    pub const READ_ROWS_FILTER: u32 = 3;
    pub const SAMPLE_ROW_RANGE: u32 = 6;
    pub const MUTATE_ROW_MUTATIONS: u32 = 3;
    pub const MUTATE_ROWS_ENTRIES: u32 = 2;
    pub const ENTRY_MUTATIONS: u32 = 2;
    pub const TRUE_MUTATIONS: u32 = 4;
    pub const FALSE_MUTATIONS: u32 = 5;
    pub const PREDICATE_FILTER: u32 = 6;
    pub const MODIFY_RULES: u32 = 3;
    pub const CHAIN: u32 = 1;
    pub const INTERLEAVE: u32 = 2;
    pub const NESTED_FILTERS: u32 = 1;
    pub const CONDITION: u32 = 3;
    /// The predicate, the true filter and the false filter.
    pub const CONDITION_PARTS: [u32; 3] = [1, 2, 3];
    pub const VALUE_BITMASK: u32 = 20;
    pub const MASK: u32 = 1;
    /// `AddToCell` and `MergeToCell`.
    pub const AGGREGATE_MUTATIONS: [u32; 2] = [5, 6];
    /// Their qualifier, timestamp and input.
    pub const AGGREGATE_VALUES: [u32; 3] = [2, 3, 4];
    /// The array and the type of a `Value`.
    pub const NESTED_IN_VALUE: [u32; 2] = [4, 7];
}

/// The contents of the length-delimited fields with these numbers. An error is the last item.
pub fn repeated<const N: usize>(mut message: &[u8], tags: [u32; N]) -> impl Iterator<Item = Result<&[u8]>> {
    std::iter::from_fn(move || next_field(&mut message, &tags).inspect_err(|_| message = &[]).transpose())
}

fn next_field<'a>(rest: &mut &'a [u8], tags: &[u32]) -> Result<Option<&'a [u8]>> {
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(rest).map_err(undecodable)?;
        if wire_type == WireType::LengthDelimited && tags.contains(&tag) {
            let length = decode_varint(rest).map_err(undecodable)? as usize;
            return rest.split_off(..length).map(Some).ok_or_else(|| undecodable(format!("field {tag} is cut off")));
        }
        skip_field(wire_type, tag, rest, DecodeContext::default()).map_err(undecodable)?;
    }
    Ok(None)
}

/// An embedded message. Several occurrences merge, as protobuf requires.
pub fn embedded(message: &Bytes, tag: u32) -> Result<Option<Bytes>> {
    let mut parts = repeated(message, [tag]).peekable();
    let Some(first) = parts.next().transpose()? else { return Ok(None) };
    if parts.peek().is_none() {
        return Ok(Some(message.slice_ref(first)));
    }
    let mut merged = first.to_vec();
    for part in parts {
        merged.extend_from_slice(part?);
    }
    Ok(Some(merged.into()))
}
