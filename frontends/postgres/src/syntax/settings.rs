//! `SET`, and the transaction modes, which are settings too.

use crate::settings::ISOLATION_LEVELS;
use common::{Reason, Result};
use sql_dialect::client::parse_interval;
use sql_dml::syntax::Cursor;

const NANOS_PER_HOUR: f64 = 3.6e12;
/// The keywords that stand for a setting.
const ALIASES: [(&str, &str); 5] = [
    ("time zone", "timezone"),
    ("transaction isolation level", "transaction_isolation"),
    ("session authorization", "session_authorization"),
    ("names", "client_encoding"),
    ("schema", "search_path"),
];

/// A change of one setting.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    pub name: String,
    /// `None` for the value at the start of the session.
    pub value: Option<String>,
    /// Whether it ends with the transaction.
    pub is_local: bool,
}

pub(super) fn name(cursor: &mut Cursor<'_>) -> Result<String> {
    match ALIASES.iter().find(|(phrase, _)| cursor.eat(phrase)) {
        Some((_, name)) => Ok((*name).to_owned()),
        None => Ok(cursor.path()?.join(".").to_ascii_lowercase()),
    }
}

pub(super) fn set(cursor: &mut Cursor<'_>) -> Result<Vec<Assignment>> {
    if cursor.eat("session characteristics as transaction") {
        let as_default = |mode: Assignment| Assignment { name: format!("default_{}", mode.name), is_local: false, ..mode };
        return Ok(transaction_modes(cursor)?.into_iter().map(as_default).collect());
    }
    let is_local = !cursor.sees(&["session authorization"]) && cursor.eat_any(&["local", "session"]) == Some("local");
    if cursor.eat("transaction") {
        return transaction_modes(cursor);
    }
    let name = name(cursor)?;
    cursor.eat_any(&["to", "="]);
    if cursor.eat("default") || (name == "timezone" && cursor.eat("local")) {
        return Ok(vec![Assignment { name, value: None, is_local }]);
    }
    if name == "timezone" && cursor.eat("interval") {
        return Ok(vec![Assignment { name, value: Some(offset_hours(cursor)?.to_string()), is_local }]);
    }
    let mut values = cursor.list(Cursor::option_value)?;
    if name == "search_path" {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        values.iter_mut().filter(|value| !value.bytes().all(is_plain)).for_each(|value| *value = format!("\"{value}\""));
    }
    Ok(vec![Assignment { name, value: Some(values.join(", ")), is_local }])
}

/// The rest of `INTERVAL '+05:30' HOUR TO MINUTE`, in hours east of UTC.
fn offset_hours(cursor: &mut Cursor<'_>) -> Result<f64> {
    let (text, fields) = (cursor.string()?, cursor.eat_any(&["hour to minute", "hour"]));
    // A number without a unit counts in the last field.
    let unit = fields.and_then(|fields| fields.rsplit(' ').next()).filter(|_| text.trim().parse::<f64>().is_ok());
    let offset = parse_interval(&unit.map_or_else(|| text.clone(), |unit| format!("{text} {unit}")))?;
    if offset.months != 0 || offset.days != 0 {
        return Err(Reason::InvalidParameterValue.error("a time zone interval cannot have months or days: write it like '+05:30'"));
    }
    let hours = offset.nanoseconds as f64 / NANOS_PER_HOUR;
    Ok(if fields == Some("hour") { hours.trunc() } else { hours })
}

pub(super) fn transaction_modes(cursor: &mut Cursor<'_>) -> Result<Vec<Assignment>> {
    let mut modes = Vec::new();
    while let Some(mode) = cursor.eat_any(&["isolation level", "read only", "read write", "deferrable", "not deferrable"]) {
        let (name, value) = match mode {
            "isolation level" => ("transaction_isolation", cursor.eat_any(&ISOLATION_LEVELS).ok_or_else(|| cursor.error())?),
            "read only" => ("transaction_read_only", "on"),
            "read write" => ("transaction_read_only", "off"),
            "deferrable" => ("transaction_deferrable", "on"),
            _ => ("transaction_deferrable", "off"),
        };
        modes.retain(|earlier: &Assignment| earlier.name != name);
        modes.push(Assignment { name: name.to_owned(), value: Some(value.to_owned()), is_local: true });
        cursor.eat(",");
    }
    Ok(modes)
}
