//! GC rules: converts between the API's messages and the schema's rules, and keeps their nesting.

use super::wire::pb::gc_rule::{Intersection, Rule, Union};
use super::wire::{decode_duration, encode_duration, pb};
use common::schema::GcRule;
use common::{Error, Result};
use std::time::Duration;

/// An absent or empty rule keeps all cells. The protobuf decoder bounds the recursion.
pub fn decode(rule: Option<&pb::GcRule>) -> Result<GcRule> {
    match rule.and_then(|rule| rule.rule.as_ref()) {
        None => Ok(GcRule::KeepAll),
        Some(Rule::MaxNumVersions(count @ 1..)) => Ok(GcRule::MaxVersions(count.unsigned_abs())),
        Some(Rule::MaxNumVersions(count)) => Err(Error::invalid(format!("max_num_versions is {count}: use 1 or more"))),
        Some(Rule::MaxAge(age)) => max_age(decode_duration("max_age", *age)?),
        Some(Rule::Union(union)) => combine(&union.rules, GcRule::Union),
        Some(Rule::Intersection(intersection)) => combine(&intersection.rules, GcRule::Intersection),
    }
}

fn combine(rules: &[pb::GcRule], operator: fn(Vec<GcRule>) -> GcRule) -> Result<GcRule> {
    let operands = rules.iter().map(|rule| decode(Some(rule))).collect::<Result<Vec<_>>>()?;
    Ok(if operands.is_empty() { GcRule::KeepAll } else { operator(operands) })
}

fn max_age(age: Duration) -> Result<GcRule> {
    match i64::try_from(age.as_micros()) {
        Ok(1000..) if age.subsec_micros() == 0 => Ok(GcRule::MaxAgeSeconds(age.as_secs())),
        Ok(micros @ 1000..) => Ok(GcRule::MaxAgeMicros(micros.unsigned_abs())),
        _ => Err(Error::invalid(format!("max_age is {age:?}: use at least one millisecond, and fewer than 2^63 microseconds"))),
    }
}

pub fn encode(rule: &GcRule) -> pb::GcRule {
    let rule = match rule {
        GcRule::KeepAll => None,
        GcRule::MaxVersions(count) => Some(Rule::MaxNumVersions(i32::try_from(*count).unwrap_or(i32::MAX))),
        GcRule::MaxAgeSeconds(age) => Some(Rule::MaxAge(encode_duration(Duration::from_secs(*age)))),
        GcRule::MaxAgeMicros(age) => Some(Rule::MaxAge(encode_duration(Duration::from_micros(*age)))),
        GcRule::Union(rules) => Some(Rule::Union(Union { rules: rules.iter().map(encode).collect() })),
        GcRule::Intersection(rules) => Some(Rule::Intersection(Intersection { rules: rules.iter().map(encode).collect() })),
    };
    pb::GcRule { rule }
}
