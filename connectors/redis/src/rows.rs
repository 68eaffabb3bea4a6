//! Rows as Redis keys and hash fields.

use common::value::Value;
use connector_api::export::{RowChange, TargetConfig};
use redis::ScriptInvocation;

/// Adds a change's key to `KEYS`, and its field count, names and values to `ARGV`. A delete has no fields.
pub fn append(call: &mut ScriptInvocation<'_>, config: &TargetConfig, change: &RowChange) {
    let (RowChange::Upsert { row, .. } | RowChange::Delete(row)) = change;
    call.key(key(&config.name, &row[..config.schema.key_len]));
    if matches!(change, RowChange::Delete(_)) {
        call.arg(0);
        return;
    }
    match row.iter().flatten().count() {
        // Redis has no empty hashes.
        0 => call.arg(1).arg("").arg(""),
        fields => call.arg(fields),
    };
    for ((name, _), value) in config.schema.columns.iter().zip(row) {
        match value {
            None => continue,
            Some(Value::Bytes(bytes)) => call.arg(name).arg(&bytes[..]),
            Some(value) => call.arg(name).arg(value.to_text()),
        };
    }
}

/// `PREFIX:PART:PART`, escaped so that different keys have different names.
fn key(prefix: &str, parts: &[Option<Value>]) -> String {
    let mut key = prefix.to_owned();
    for (i, part) in parts.iter().enumerate() {
        let text = part.as_ref().map_or_else(|| "%null".to_owned(), |value| value.to_text().replace('%', "%25"));
        key.push(':');
        key.push_str(&if i + 1 < parts.len() { text.replace(':', "%3A") } else { text });
    }
    key
}
