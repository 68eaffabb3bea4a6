//! Prometheus's names for the metrics, units and attributes of OpenTelemetry.

use crate::collector::{Checked, invalid};
use crate::error::quoted;
use std::borrow::Cow;

/// Refuses a name with a word in another script. The word would be lost, and different series would become one.
pub fn check_translatable(name: &str) -> Checked<()> {
    let is_lost = |word: &str| !word.is_ascii() && !word.contains(|character: char| character.is_ascii_alphabetic());
    let is_separator = |character: char| character.is_ascii() && !character.is_ascii_alphanumeric();
    if !name.is_ascii() && name.split(is_separator).any(is_lost) {
        return Err(invalid(format!("the name {} has no ASCII form; set `metrics.otlp.keep_names`", quoted(name.as_bytes()))));
    }
    Ok(())
}

/// The words of the name and of the unit, joined by underscores. `suffix` comes last, and only once.
pub fn metric(name: &str, unit: &str, suffix: Option<&str>) -> String {
    let (mut parts, units) = (words(name), unit_parts(unit));
    for unit in &units {
        if !parts.contains(&unit.as_str()) {
            parts.push(unit);
        }
    }
    parts.retain(|part| Some(*part) != suffix);
    parts.extend(suffix);
    let name = parts.join("_");
    if name.starts_with(|first: char| first.is_ascii_digit()) { format!("_{name}") } else { name }
}

/// A UCUM unit in words: `By/s` is `bytes_per_second`.
pub fn unit(unit: &str) -> String {
    unit_parts(unit).join("_")
}

/// The label of an attribute.
pub fn label(key: &str) -> Cow<'_, str> {
    let is_invalid = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    let name = if key.contains(is_invalid) { Cow::Owned(key.replace(is_invalid, "_")) } else { Cow::Borrowed(key) };
    match name.as_bytes() {
        [b'0'..=b'9', ..] => format!("key_{name}").into(),
        [b'_', rest @ ..] if !rest.starts_with(b"_") => format!("key{name}").into(),
        _ => name,
    }
}

fn words(text: &str) -> Vec<&str> {
    text.split(|character: char| !character.is_ascii_alphanumeric() && character != ':').filter(|word| !word.is_empty()).collect()
}

/// The numerator and the denominator, without annotations such as `{request}`.
fn unit_parts(unit: &str) -> Vec<String> {
    let (above, below) = unit.split_once('/').unwrap_or((unit, ""));
    let parts = [("", numerator(above.trim())), ("per_", denominator(below.trim()))];
    let parts = parts.into_iter().filter(|(_, text)| !text.contains(['{', '}'])).map(|(prefix, text)| (prefix, words(text).join("_")));
    parts.filter(|(_, text)| !text.is_empty()).map(|(prefix, text)| format!("{prefix}{text}")).collect()
}

fn numerator(symbol: &str) -> &str {
    match symbol {
        "%" => "percent",
        "1" => "",
        "A" => "amperes",
        "By" => "bytes",
        "Cel" => "celsius",
        "GBy" => "gigabytes",
        "GiBy" => "gibibytes",
        "Hz" => "hertz",
        "J" => "joules",
        "KBy" => "kilobytes",
        "KiBy" => "kibibytes",
        "MBy" => "megabytes",
        "MiBy" => "mebibytes",
        "TBy" => "terabytes",
        "TiBy" => "tibibytes",
        "V" => "volts",
        "W" => "watts",
        "d" => "days",
        "g" => "grams",
        "h" => "hours",
        "m" => "meters",
        "min" => "minutes",
        "ms" => "milliseconds",
        "ns" => "nanoseconds",
        "s" => "seconds",
        "us" => "microseconds",
        other => other,
    }
}

fn denominator(symbol: &str) -> &str {
    match symbol {
        "d" => "day",
        "h" => "hour",
        "m" => "minute",
        "mo" => "month",
        "s" => "second",
        "w" => "week",
        "y" => "year",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_would_lose_a_word_is_refused() {
        assert_eq!(["a.b", "région", "温度", "room.温度1"].map(|name| check_translatable(name).is_ok()), [true, true, false, false]);
    }

    #[test]
    fn names_get_each_suffix_once() {
        assert_eq!(metric("http.server..duration", "ms", None), "http_server_duration_milliseconds");
        assert_eq!(metric("total.bytes.sent", "By", Some("total")), "bytes_sent_total");
        assert_eq!(metric("3d.rate", "{frame}/s", None), "_3d_rate_per_second");
        assert_eq!(["a.b", "1x", "_x", "__x", "é"].map(label), ["a_b", "key_1x", "key_x", "__x", "key_"]);
    }
}
