//! Filter conversion: an encoded `RowFilter` becomes a validated [`Filter`].
//!
//! It works on encoded nodes, because a filter of an unknown kind decodes like an unset one, which passes every cell.

use super::fields::{embedded, repeated, tag};
use super::ranges;
use crate::grpc;
use crate::v2::RowFilter;
use crate::v2::row_filter::Filter as Kind;
use bytes::Bytes;
use common::cell_filter::{Filter, Pattern};
use common::conditional::MAX_PREDICATE_DEPTH;
use common::{Error, Result};

/// Bigtable's limit.
const MAX_FILTER_BYTES: usize = 20 << 10;
/// Bigtable's limit.
const MAX_LABEL_BYTES: usize = 15;
/// Bounds the time and the memory of compiling one filter.
const MAX_LARGE_PATTERNS: usize = 8;

/// The filter in field `tag` of a request. Call it before the request is decoded.
pub fn parse(request: &Bytes, tag: u32) -> Result<Filter> {
    let Some(encoded) = embedded(request, tag)? else { return Ok(Filter::PassAll) };
    if encoded.len() > MAX_FILTER_BYTES {
        return Err(Error::invalid(format!("a filter of {} bytes; at most {MAX_FILTER_BYTES} are allowed", encoded.len())));
    }
    Parser { large_patterns: 0 }.node(&encoded, 0)
}

struct Parser {
    large_patterns: usize,
}

impl Parser {
    fn node(&mut self, encoded: &Bytes, depth: usize) -> Result<Filter> {
        if depth > MAX_PREDICATE_DEPTH {
            return Err(Error::invalid(format!("a filter is nested more than {MAX_PREDICATE_DEPTH} deep")));
        }
        let Some(kind) = grpc::decode::<RowFilter>(encoded)?.filter else { return unset_or_newer(encoded) };
        Ok(match kind {
            Kind::Chain(_) => Filter::Chain(self.list(encoded, tag::CHAIN, depth)?),
            Kind::Interleave(_) => Filter::Interleave(self.list(encoded, tag::INTERLEAVE, depth)?),
            Kind::Condition(_) => self.condition(encoded, depth)?,
            Kind::Sink(is_set) => flag("sink", is_set, Filter::Sink)?,
            Kind::PassAllFilter(is_set) => flag("pass_all_filter", is_set, Filter::PassAll)?,
            Kind::BlockAllFilter(is_set) => flag("block_all_filter", is_set, Filter::BlockAll)?,
            Kind::StripValueTransformer(is_set) => flag("strip_value_transformer", is_set, Filter::StripValue)?,
            Kind::RowKeyRegexFilter(source) => Filter::RowKey(self.pattern("row_key_regex_filter", source)?),
            Kind::FamilyNameRegexFilter(source) => Filter::Family(self.pattern("family_name_regex_filter", source.into())?),
            Kind::ColumnQualifierRegexFilter(source) => Filter::Qualifier(self.pattern("column_qualifier_regex_filter", source)?),
            Kind::ValueRegexFilter(source) => Filter::Value(self.pattern("value_regex_filter", source)?),
            Kind::RowSampleFilter(probability) => sample(probability)?,
            Kind::ColumnRangeFilter(range) => Filter::ColumnRange(range.family_name.clone(), ranges::of_qualifiers(range)),
            Kind::TimestampRangeFilter(range) => Filter::Timestamps(ranges::of_timestamps(range)),
            Kind::ValueRangeFilter(range) => Filter::ValueRange(ranges::of_values(range)),
            Kind::CellsPerRowOffsetFilter(count) => Filter::RowOffset(at_least("cells_per_row_offset_filter", count, 0)?),
            Kind::CellsPerRowLimitFilter(count) => Filter::RowLimit(at_least("cells_per_row_limit_filter", count, 1)?),
            Kind::CellsPerColumnLimitFilter(count) => Filter::ColumnLimit(at_least("cells_per_column_limit_filter", count, 1)?),
            Kind::ApplyLabelTransformer(text) => label(text)?,
        })
    }

    fn list(&mut self, encoded: &Bytes, tag: u32, depth: usize) -> Result<Vec<Filter>> {
        let list = embedded(encoded, tag)?.unwrap_or_default();
        repeated(&list, [tag::NESTED_FILTERS]).map(|node| self.node(&list.slice_ref(node?), depth + 1)).collect()
    }

    fn condition(&mut self, encoded: &Bytes, depth: usize) -> Result<Filter> {
        let parts = embedded(encoded, tag::CONDITION)?.unwrap_or_default();
        let [predicate, then, otherwise] =
            tag::CONDITION_PARTS.map(|tag| embedded(&parts, tag)?.map(|node| self.node(&node, depth + 1)).transpose());
        let filter = Filter::Condition {
            predicate: Box::new(predicate?.unwrap_or(Filter::PassAll)),
            then: Box::new(then?.unwrap_or(Filter::BlockAll)),
            otherwise: Box::new(otherwise?.unwrap_or(Filter::BlockAll)),
        };
        if filter.count(|node| *node == Filter::Sink) > 0 {
            return Err(Error::invalid("a sink cannot be used within a condition"));
        }
        Ok(filter)
    }

    fn pattern(&mut self, field: &str, source: Bytes) -> Result<Pattern> {
        let pattern = Pattern::try_from(source).map_err(|e| e.context(field))?;
        self.large_patterns += usize::from(pattern.is_large());
        if self.large_patterns > MAX_LARGE_PATTERNS {
            return Err(Error::invalid(format!("a filter has more than {MAX_LARGE_PATTERNS} large patterns: use shorter repetitions")));
        }
        Ok(pattern)
    }
}

/// A node in which the generated type finds no filter.
fn unset_or_newer(encoded: &Bytes) -> Result<Filter> {
    if encoded.is_empty() {
        return Ok(Filter::PassAll);
    }
    let unknown = || Error::unimplemented("the request has a filter of an unknown kind: remove it, or upgrade Stele");
    let bitmask = embedded(encoded, tag::VALUE_BITMASK)?.ok_or_else(unknown)?;
    let mask = repeated(&bitmask, [tag::MASK]).last().transpose()?.unwrap_or_default();
    Ok(Filter::ValueBitmask(Bytes::copy_from_slice(mask)))
}

fn flag(field: &str, is_set: bool, filter: Filter) -> Result<Filter> {
    if is_set { Ok(filter) } else { Err(Error::invalid(format!("{field} must be true if it is set"))) }
}

fn at_least(field: &str, count: i32, min: i32) -> Result<u32> {
    if count >= min { Ok(count.unsigned_abs()) } else { Err(Error::invalid(format!("{field} is {count}: it must be at least {min}"))) }
}

fn sample(probability: f64) -> Result<Filter> {
    if !(0.0..=1.0).contains(&probability) {
        return Err(Error::invalid(format!("row_sample_filter is {probability}: it must be between 0 and 1")));
    }
    Ok(Filter::Sample((probability * u64::MAX as f64) as u64))
}

fn label(text: String) -> Result<Filter> {
    if (1..=MAX_LABEL_BYTES).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
        return Ok(Filter::Label(text.into()));
    }
    Err(Error::invalid(format!("apply_label_transformer is '{text}': write 1 to {MAX_LABEL_BYTES} lower-case letters, digits or '-'")))
}
