//! Downsampling: the generated definitions of a metrics table's roll-ups, and the SQL of its view of all resolutions.

use crate::artifact::Artifact;
use crate::definition::problem::Problem;
use common::schema::{ROLLUP_COLUMNS, ROLLUP_MARK, Resolution, Table, TableSpec};
use common::time::Micros;
use protocol::catalog::Definition;
use protocol::environment;
use serde_json::json;
use std::collections::BTreeSet;

/// Follows the name of a metrics table in the name of its view of all resolutions.
pub const VIEW_SUFFIX: &str = "_all";

/// Starts the file name of a generated definition. No path in a project does.
const FILE_PREFIX: &str = "the retention of ";
const KEY: [&str; 3] = ["name", "labels", "time"];

/// The file name and the YAML of each roll-up of a table.
pub(crate) fn definitions(spec: &TableSpec) -> Vec<(String, String)> {
    let rollups = spec.rollups().into_iter().filter(|_| environment::of(&spec.name).is_empty());
    rollups.map(|(resolution, keep)| definition(spec, resolution, keep.as_secs())).collect()
}

/// It always has `keep`, even for `forever`: adding or removing `keep` would rebuild the table, and lose the expired hours.
/// So would any change of its SQL.
fn definition(spec: &TableSpec, resolution: Resolution, keep: u64) -> (String, String) {
    let (name, window) = (resolution.table_name(&spec.name), if resolution.window() == Resolution::HOURLY { "hour" } else { "day" });
    let (title, bucket) = match resolution {
        Resolution::HOURLY => ("Hourly".to_owned(), "date_trunc('hour', time)".to_owned()),
        Resolution::DAILY => ("Daily".to_owned(), "date_trunc('day', time)".to_owned()),
        _ => (resolution.to_string(), format!("date_bin(interval '{} seconds', time)", resolution.micros() / 1_000_000)),
    };
    let (source, input, tags) = (&spec.name, quoted(&spec.name), tagged_columns(spec));
    let aggregates = ROLLUP_COLUMNS.map(|field| format!("get_field(r, '{field}') AS \"{field}\"")).join(",\n    ");
    let history = spec.history.as_ref().map(|length| format!("history: {}\n", json!(length))).unwrap_or_default();
    let yaml = format!(
        "name: {name}
description: {title} roll-ups of {source}, {ROLLUP_MARK}
window: {{every: {window}}}
time_column: time
keep: {keep}s
{history}repair_interval: 10s
key: {{partition: [name], cluster: [labels, time], unique: [name, labels, time]}}
columns: {tags}
sql: |
  SELECT name, labels, bucket AS time,
    {aggregates}
  FROM (
    SELECT name, labels, {bucket} AS bucket, rollup_agg(value, time) AS r
    FROM {input}
    GROUP BY 1, 2, 3
  ) AS hours
  WHERE r IS NOT NULL
"
    );
    let which = if resolution == Resolution::HOURLY { String::new() } else { format!(" ({resolution})") };
    (format!("{FILE_PREFIX}{source}{which}"), yaml)
}

/// The `columns` of the definition, which pass on the privacy tags of the metrics table.
fn tagged_columns(spec: &TableSpec) -> serde_json::Value {
    let tags = |from: &[&str]| from.iter().filter_map(|name| spec.notes.get(*name)).flat_map(|note| &note.tags).collect::<BTreeSet<_>>();
    let columns = KEY.map(|part| (part, tags(&[part]))).into_iter().chain(ROLLUP_COLUMNS.map(|field| (field, tags(&["value", "time"]))));
    columns.filter(|(_, tags)| !tags.is_empty()).map(|(column, tags)| (column, json!({"tags": tags}))).collect()
}

/// Refuses a user's definition that tablets could take for a roll-up.
pub(crate) fn check_unmarked(file: &str, yaml: &str, definition: &crate::definition::Definition) -> Result<(), Problem> {
    if definition.description.as_ref().is_some_and(|text| text.ends_with(ROLLUP_MARK)) {
        let message = format!("description: the ending '{ROLLUP_MARK}' is reserved for the roll-ups of metrics tables: reword it");
        return Err(Problem::at_key(file, yaml, "description", message));
    }
    Ok(())
}

/// Whether this is the file name of a generated definition.
#[must_use]
pub fn is_generated(file: &str) -> bool {
    file.starts_with(FILE_PREFIX)
}

/// The artifact of a deployed definition, if that is a generated roll-up.
#[must_use]
pub fn deployed(definition: &Definition) -> Option<Artifact> {
    Resolution::split_name(&definition.name)?;
    Artifact::from_document(&definition.document).ok().filter(|artifact| is_generated(&artifact.file))
}

/// The SQL of `<table>_all`: each sample as a roll-up of itself, and before the table's boundary the finest roll-ups that are kept.
#[must_use]
pub fn view_sql(table: &Table, now: Micros) -> String {
    let samples = format!(
        r#"SELECT name, labels, time, value, 'raw' AS resolution, CAST(1 AS BIGINT) AS "count", value AS "sum", value AS "min",
  value AS "max", value AS "first", value AS "last", time AS first_time, time AS last_time, CAST(0 AS DOUBLE PRECISION) AS increase
FROM {} WHERE value IS NOT NULL"#,
        quoted(&table.name)
    );
    let Some(boundary) = table.rollup_boundary() else { return samples };
    let (mut parts, aggregates) =
        (vec![format!("{samples} AND time >= '{}'", boundary.to_rfc3339())], ROLLUP_COLUMNS.map(quoted).join(", "));
    for (resolution, times) in table.rollup_parts(now) {
        let (rollup, end) = (quoted(&resolution.table_name(&table.name)), times.end.to_rfc3339());
        let from = if times.start == Micros::MIN { String::new() } else { format!(" AND time >= '{}'", times.start.to_rfc3339()) };
        parts.push(format!(
            r#"SELECT name, labels, time, "sum" / "count" AS value, '{resolution}' AS resolution, {aggregates}
FROM {rollup} WHERE time < '{end}'{from}"#
        ));
    }
    parts.join("\nUNION ALL\n")
}

/// Table names have no quotes to escape.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('.', "\".\""))
}
