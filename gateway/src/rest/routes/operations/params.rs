//! Query parameters of the monitoring routes. An empty parameter counts as absent, as in a submitted form.

use crate::rest::extract::Params;
use cluster_client::Cluster;
use cluster_client::rows::values::shown;
use common::ids::TableId;
use common::time::parse_duration;
use common::{Error, Result};
use protocol::rpc::master::telemetry::{HexKey, Metric};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The shortest and the longest `window`.
const WINDOWS: RangeInclusive<Duration> = Duration::from_secs(60)..=Duration::from_secs(7 * 86_400);
const METRICS: [(&str, Metric); 6] = [
    ("rows", Metric::Rows),
    ("reads", Metric::Reads),
    ("writes", Metric::Writes),
    ("bytes", Metric::Bytes),
    ("read_bytes", Metric::ReadBytes),
    ("written_bytes", Metric::WrittenBytes),
];

fn given<'p>(params: &'p Params, name: &str) -> Option<&'p str> {
    params.get(name).filter(|text| !text.is_empty())
}

/// The id of the table that `table` names.
pub fn table_id(params: &Params, cluster: &Cluster) -> Result<Option<TableId>> {
    given(params, "table").map(|name| cluster.table(name).map(|table| table.id)).transpose()
}

/// The length of `window`, in seconds.
pub fn window_seconds(params: &Params, default: u64) -> Result<u64> {
    let Some(text) = given(params, "window") else { return Ok(default) };
    let window = parse_duration(text).ok().filter(|window| WINDOWS.contains(window));
    let invalid = || Error::invalid(format!("window '{}' is not a duration from 1m to 7d: write it as 15m, 6h or 2d", shown(text)));
    window.map(|window| window.as_secs()).ok_or_else(invalid)
}

/// A whole number within `allowed`.
pub fn number(params: &Params, name: &str, default: u32, allowed: RangeInclusive<u32>) -> Result<u32> {
    let Some(text) = given(params, name) else { return Ok(default) };
    let invalid = || Error::invalid(format!("{name} '{}' is not a number from {} to {}", shown(text), allowed.start(), allowed.end()));
    text.parse::<u32>().ok().filter(|number| allowed.contains(number)).ok_or_else(invalid)
}

/// The entry of `choices` that a parameter names.
pub fn choice<T: Copy>(params: &Params, name: &str, choices: &[(&'static str, T)]) -> Result<Option<T>> {
    let Some(text) = given(params, name) else { return Ok(None) };
    let invalid = || {
        let names: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        Error::invalid(format!("{name} '{}' is unknown: write one of {}", shown(text), names.join(", ")))
    };
    choices.iter().find(|(word, _)| *word == text).map(|(_, value)| Some(*value)).ok_or_else(invalid)
}

/// The value of `metric`.
pub fn metric(params: &Params) -> Result<Metric> {
    Ok(choice(params, "metric", &METRICS)?.unwrap_or_default())
}

/// An encoded key in hexadecimal.
pub fn hex_key(params: &Params, name: &str) -> Result<Option<HexKey>> {
    let Some(text) = given(params, name) else { return Ok(None) };
    let invalid = |_| Error::invalid(format!("{name} '{}' is not a key in hexadecimal: pass the `hex` of a key", shown(text)));
    hex::decode(text).map(|key| Some(HexKey(key.into()))).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, value: &str) -> Params {
        Params(vec![(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_window_lasts_from_a_minute_to_a_week() {
        let seconds = |text: &str| window_seconds(&one("window", text), 900).ok();
        assert_eq!([seconds("1m"), seconds("7d"), seconds("")], [Some(60), Some(604_800), Some(900)]);
        assert_eq!([seconds("59s"), seconds("7d1s"), seconds("15")], [None, None, None]);
    }

    #[test]
    fn metrics_have_their_serialized_names() {
        for (name, value) in METRICS {
            assert_eq!(serde_json::json!(value), name);
        }
        assert!(metric(&one("metric", "row")).unwrap_err().message.contains("read_bytes"));
    }
}
