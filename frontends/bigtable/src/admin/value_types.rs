//! Family value types: converts between the API's `Type` messages and the schema's types.

use super::wire::pb::r#type::aggregate::{Aggregator, Max, Min, Sum};
use super::wire::pb::r#type::{self as types, Kind, bytes, int64, string};
use super::wire::{pb, required};
use common::schema::FamilyType;
use common::{Error, Result};

pub fn decode(value_type: Option<&pb::Type>) -> Result<Option<FamilyType>> {
    let Some(kind) = value_type.and_then(|value_type| value_type.kind.as_ref()) else { return Ok(None) };
    Ok(Some(match kind {
        Kind::AggregateType(aggregate) => decode_aggregate(aggregate)?,
        Kind::BytesType(_) => FamilyType::Bytes,
        Kind::StringType(_) => FamilyType::String,
        other if is_big_endian_int64(other) => FamilyType::Int64,
        _ => return Err(Error::invalid("this value_type is not supported: use an aggregate, bytes, a string or a big-endian int64")),
    }))
}

fn decode_aggregate(aggregate: &types::Aggregate) -> Result<FamilyType> {
    let family_type = match required("the aggregator of value_type", aggregate.aggregator.as_ref())? {
        Aggregator::Sum(_) => FamilyType::Sum,
        Aggregator::Min(_) => FamilyType::Min,
        Aggregator::Max(_) => FamilyType::Max,
        Aggregator::HllppUniqueCount(_) => return Err(Error::unimplemented("HyperLogLog families are not supported: use sum, min or max")),
    };
    if !aggregate.input_type.as_ref().and_then(|input| input.kind.as_ref()).is_some_and(is_big_endian_int64) {
        return Err(Error::invalid("the aggregate's input_type is not supported: use a big-endian int64"));
    }
    Ok(family_type)
}

fn is_big_endian_int64(kind: &Kind) -> bool {
    let Kind::Int64Type(integer) = kind else { return false };
    matches!(integer.encoding.and_then(|outer| outer.encoding), None | Some(int64::encoding::Encoding::BigEndianBytes(_)))
}

pub fn encode(family_type: FamilyType) -> pb::Type {
    let kind = match family_type {
        FamilyType::Sum => aggregate(Aggregator::Sum(Sum {})),
        FamilyType::Min => aggregate(Aggregator::Min(Min {})),
        FamilyType::Max => aggregate(Aggregator::Max(Max {})),
        FamilyType::Bytes => {
            let encoding = Some(bytes::encoding::Encoding::Raw(bytes::encoding::Raw {}));
            Kind::BytesType(types::Bytes { encoding: Some(bytes::Encoding { encoding }) })
        }
        FamilyType::String => {
            let encoding = Some(string::encoding::Encoding::Utf8Bytes(string::encoding::Utf8Bytes {}));
            Kind::StringType(types::String { encoding: Some(string::Encoding { encoding }) })
        }
        FamilyType::Int64 => {
            let encoding = Some(int64::encoding::Encoding::BigEndianBytes(int64::encoding::BigEndianBytes::default()));
            Kind::Int64Type(types::Int64 { encoding: Some(int64::Encoding { encoding }) })
        }
    };
    pb::Type { kind: Some(kind) }
}

fn aggregate(aggregator: Aggregator) -> Kind {
    let integer = Some(Box::new(encode(FamilyType::Int64)));
    Kind::AggregateType(Box::new(types::Aggregate { input_type: integer.clone(), state_type: integer, aggregator: Some(aggregator) }))
}
