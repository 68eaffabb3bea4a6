//! The known settings, with their defaults and accepted values. A name with a dot is the application's own, and takes any value.

use crate::error::{PgError, Result};
use crate::values::parse_bool;
use cluster_client::{ReadLevel, VersionToken};
use common::Reason;
use common::value::text::shown;
use sql_dialect::client::SessionZone;
use std::time::Duration;

pub(crate) const ISOLATION_LEVELS: [&str; 4] = ["read committed", "read uncommitted", "repeatable read", "serializable"];
/// The settings whose changes are sent to the client.
pub(super) const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];
/// Time units with their milliseconds, largest first.
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];

/// The values that a setting takes.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    ReadOnly,
    Any,
    Bool,
    Duration,
    Zone,
    Staleness,
    Token,
    OneOf(&'static [&'static str]),
    /// Only the default is supported. These are its other spellings, without punctuation.
    Fixed(&'static [&'static str]),
}

/// Each name with its default. Tools set or read many of them that have no effect here.
pub(super) const KNOWN: &[(&str, &str, Rule)] = &[
    ("application_name", "", Rule::Any),
    ("block_size", "8192", Rule::ReadOnly),
    ("bytea_output", "hex", Rule::Fixed(&[])),
    ("check_function_bodies", "on", Rule::Bool),
    // With SQL_ASCII, PostgreSQL converts nothing either.
    ("client_encoding", "UTF8", Rule::Fixed(&["utf8", "unicode", "sqlascii"])),
    ("client_min_messages", "notice", Rule::Any),
    ("cursor_tuple_fraction", "0.1", Rule::Any),
    ("DateStyle", "ISO, MDY", Rule::Fixed(&["iso", "mdy", "isomdy", "isous", "isoymd"])),
    ("default_table_access_method", "heap", Rule::Any),
    ("default_tablespace", "", Rule::Any),
    ("default_transaction_deferrable", "off", Rule::Bool),
    ("default_transaction_isolation", "read committed", Rule::OneOf(&ISOLATION_LEVELS)),
    ("default_transaction_read_only", "off", Rule::Bool),
    ("enable_hashjoin", "on", Rule::Bool),
    ("enable_indexscan", "on", Rule::Bool),
    ("enable_mergejoin", "on", Rule::Bool),
    ("enable_nestloop", "on", Rule::Bool),
    ("enable_seqscan", "on", Rule::Bool),
    ("escape_string_warning", "on", Rule::Bool),
    ("extra_float_digits", "1", Rule::Any),
    ("geqo", "on", Rule::Bool),
    ("idle_in_transaction_session_timeout", "0", Rule::Duration),
    ("in_hot_standby", "off", Rule::ReadOnly),
    ("integer_datetimes", "on", Rule::ReadOnly),
    ("IntervalStyle", "postgres", Rule::OneOf(&["postgres", "iso_8601"])),
    ("is_superuser", "off", Rule::ReadOnly),
    ("jit", "off", Rule::Bool),
    ("lc_collate", "C", Rule::ReadOnly),
    ("lc_ctype", "C", Rule::ReadOnly),
    ("lc_messages", "C", Rule::Any),
    ("lc_monetary", "C", Rule::Any),
    ("lc_numeric", "C", Rule::Any),
    ("lc_time", "C", Rule::Any),
    ("lock_timeout", "0", Rule::Duration),
    ("max_connections", "", Rule::ReadOnly),
    ("max_identifier_length", "63", Rule::ReadOnly),
    ("max_index_keys", "32", Rule::ReadOnly),
    ("max_parallel_workers_per_gather", "2", Rule::Any),
    ("plan_cache_mode", "auto", Rule::Any),
    ("role", "none", Rule::Fixed(&[])),
    ("row_security", "on", Rule::Bool),
    ("search_path", "\"$user\", public", Rule::Any),
    ("server_encoding", "UTF8", Rule::ReadOnly),
    ("server_version", pg_catalog::SERVER_VERSION, Rule::ReadOnly),
    ("server_version_num", pg_catalog::SERVER_VERSION_NUM, Rule::ReadOnly),
    ("session_authorization", "", Rule::ReadOnly),
    ("ssl", "off", Rule::ReadOnly),
    ("standard_conforming_strings", "on", Rule::Fixed(&["true"])),
    ("statement_timeout", "0", Rule::Duration),
    ("stele.atomicity", "transaction", Rule::OneOf(&["transaction", "row"])),
    ("stele.cut", "recent", Rule::OneOf(&["recent", "strict", "fresh"])),
    ("stele.durability", "wal", Rule::OneOf(&["wal", "store"])),
    ("stele.foreign_keys", "refused", Rule::OneOf(&["refused", "not_enforced"])),
    ("stele.max_staleness", "0", Rule::Staleness),
    ("stele.strict_types", "off", Rule::Bool),
    ("stele.version_token", "", Rule::Token),
    ("synchronize_seqscans", "on", Rule::Bool),
    ("synchronous_commit", "on", Rule::Any),
    ("TimeZone", "UTC", Rule::Zone),
    ("transaction_deferrable", "off", Rule::Bool),
    ("transaction_isolation", "read committed", Rule::OneOf(&ISOLATION_LEVELS)),
    ("transaction_read_only", "off", Rule::Bool),
    ("work_mem", "4MB", Rule::Any),
    ("xmloption", "content", Rule::Any),
];

pub(super) fn find(name: &str) -> Option<(&'static str, &'static str, Rule)> {
    KNOWN.iter().copied().find(|(known, ..)| known.eq_ignore_ascii_case(name))
}

pub(super) fn unknown(name: &str) -> PgError {
    PgError::new(Reason::UndefinedObject, format!("unrecognized configuration parameter \"{}\"", shown(name)))
}

/// The name as `SHOW` prints it.
pub(crate) fn spelling(name: &str) -> Result<String> {
    let is_custom = name.contains('.') && !name.starts_with("stele.");
    find(name).map(|(known, ..)| known.to_owned()).or_else(|| is_custom.then(|| name.to_ascii_lowercase())).ok_or_else(|| unknown(name))
}

/// Checks a value, and returns it as `SHOW` prints it.
pub(super) fn normalize(name: &str, value: &str) -> Result<String> {
    let (_, default, rule) = find(name).unwrap_or(("", "", Rule::Any));
    let (normalized, expected) = match rule {
        Rule::ReadOnly => return Err(PgError::new(Reason::CantChangeRuntimeParam, format!("parameter \"{name}\" cannot be changed"))),
        Rule::Any => return Ok(value.replace('\0', "")),
        Rule::Bool => (parse_bool(value).map(|flag| if flag { "on" } else { "off" }.to_owned()), "on or off".to_owned()),
        Rule::Duration => (milliseconds(value).map(duration_text), "a time such as '30s'".to_owned()),
        Rule::Staleness => {
            let bound = milliseconds(value).filter(|bound| Duration::from_millis(*bound) <= ReadLevel::MAX_STALENESS);
            (bound.map(duration_text), "a time of up to '1h', such as '10s'".to_owned())
        }
        Rule::Token => {
            ((value.is_empty() || VersionToken::parse(value).is_some()).then(|| value.to_owned()), "the token of a write".to_owned())
        }
        Rule::Zone => (zone_name(value), "a name such as 'Europe/Berlin'".to_owned()),
        Rule::OneOf(choices) => (Some(value.to_ascii_lowercase()).filter(|value| choices.contains(&value.as_str())), choices.join(" or ")),
        Rule::Fixed(spellings) => {
            let plain = value.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase();
            ((plain == default || spellings.contains(&plain.as_str())).then(|| default.to_owned()), format!("'{default}'"))
        }
    };
    let message = || format!("invalid value for parameter \"{name}\": \"{}\"; Stele accepts {expected}", shown(value));
    normalized.ok_or_else(|| PgError::new(Reason::InvalidParameterValue, message()))
}

/// A plain number is hours east of UTC. It becomes a POSIX zone, which counts west.
fn zone_name(value: &str) -> Option<String> {
    let name = match value.parse::<f64>() {
        Ok(hours) if hours.is_finite() => {
            let minutes = (hours.abs() * 60.0).round() as u32;
            format!("UTC{}{:02}:{:02}", if hours > 0.0 { '-' } else { '+' }, minutes / 60, minutes % 60)
        }
        _ if value.contains('/') => value.to_owned(),
        _ => value.to_ascii_uppercase(),
    };
    Some(SessionZone::parse(&name).ok()?.name().map_or(name, str::to_owned))
}

fn milliseconds(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let factor = if unit.is_empty() { 1 } else { UNITS.iter().find(|(name, _)| *name == unit.trim())?.1 };
    let value = number.trim().parse::<f64>().ok()? * factor as f64;
    (0.0..=f64::from(i32::MAX)).contains(&value).then(|| value.round() as u64)
}

fn duration_text(milliseconds: u64) -> String {
    let unit = UNITS.iter().find(|(_, factor)| milliseconds > 0 && milliseconds.is_multiple_of(*factor));
    unit.map_or_else(|| "0".to_owned(), |(name, factor)| format!("{}{name}", milliseconds / factor))
}

/// A time limit. Zero means none.
pub(super) fn timeout(text: &str) -> Option<Duration> {
    milliseconds(text).filter(|milliseconds| *milliseconds > 0).map(Duration::from_millis)
}
