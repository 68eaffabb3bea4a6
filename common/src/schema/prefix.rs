//! Row key prefixes: encodes JSON values of the leading key parts, such as the split points of a table.

use super::{KeyPart, Table};
use crate::time::{DAY_MICROS, Micros};
use crate::value::{Value, ValueType};
use crate::{Error, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value as Json;

/// A float holds every number of 15 digits and a point exactly.
const MAX_FLOAT_CHARS: usize = 16;

impl Table {
    /// Encodes JSON values of the leading key parts as a row key prefix. A table without key parts takes one string.
    /// A table of the Bigtable API also takes `{"base64": …}`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the key part.
    pub fn key_prefix(&self, values: &[Json]) -> Result<Vec<u8>> {
        if let ([], [Json::String(raw)]) = (self.key.as_slice(), values)
            && !raw.is_empty()
        {
            return Ok(raw.as_bytes().to_vec());
        }
        if let ([], [value], Some(_)) = (self.key.as_slice(), values, &self.spec.bigtable)
            && let Some(raw) = value["base64"].as_str().and_then(|text| BASE64.decode(text).ok()).filter(|raw| !raw.is_empty())
        {
            return Ok(raw);
        }
        if self.key.is_empty() {
            return Err(Error::invalid("a table without key parts takes exactly one non-empty string as a row key prefix"));
        }
        if values.is_empty() {
            return Err(Error::invalid("a prefix needs at least one key part value"));
        }
        let typed = self.key.iter().zip(values).map(|(part, value)| typed(part, value)).collect::<Result<Vec<_>>>()?;
        if values.len() > self.key.len() {
            return Err(Error::invalid(format!("{} key values for {} key parts", values.len(), self.key.len())));
        }
        self.key_schema().encode_prefix(&typed)
    }
}

fn typed(part: &KeyPart, value: &Json) -> Result<Option<Value>> {
    let ty = part.codec.ty;
    let wrong = || Error::invalid(format!("key part '{}': {value} is not {} {ty}", part.name, ty.article()));
    let time = |text: &str| Micros::parse(text).map_err(|e| Error::invalid(format!("key part '{}': {e}", part.name)));
    let parsed = |text: &str| Value::parse(ty, text).map_err(|e| e.context(format!("key part '{}'", part.name)));
    Ok(Some(match (ty, value) {
        (_, Json::Null) => return Ok(None),
        (ValueType::Int64, Json::Number(n)) => Value::Int64(n.as_i64().ok_or_else(wrong)?),
        (ValueType::Float64, Json::Number(n)) => Value::Float64(n.as_f64().ok_or_else(wrong)?),
        (ValueType::Bool, Json::Bool(b)) => Value::Bool(*b),
        (ValueType::String, Json::String(s)) => Value::String(s.clone()),
        (ValueType::Timestamp, Json::String(s)) => Value::Timestamp(time(s)?),
        (ValueType::Date, Json::String(s)) => Value::Date(i32::try_from(time(s)?.0.div_euclid(DAY_MICROS)).map_err(|_| wrong())?),
        (ValueType::Json, any) => Value::Json(any.to_string()),
        (ValueType::Bytes, Json::String(s)) => Value::Bytes(BASE64.decode(s).map_err(|_| wrong())?.into()),
        (ValueType::Decimal { .. } | ValueType::Uuid | ValueType::Interval, Json::String(s)) => parsed(s.as_str())?,
        (ValueType::Decimal { .. }, Json::Number(n)) if !n.is_f64() || n.to_string().len() <= MAX_FLOAT_CHARS => {
            parsed(n.to_string().as_str())?
        }
        (ValueType::Decimal { .. }, Json::Number(_)) => {
            return Err(Error::invalid(format!("key part '{}': {value} may have lost digits: write it in quotes", part.name)));
        }
        _ => return Err(wrong()),
    }))
}
