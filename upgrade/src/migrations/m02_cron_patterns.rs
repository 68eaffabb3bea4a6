//! Rewrites the cron patterns that releases up to 0.4.0 accepted and that are now refused. Each keeps its ticks.
//!
//! Those releases used croner 4, which skipped what it could not read. Until the rewrite, such a schedule does not tick.

use super::Migration;
use super::documents::{self, BATCH};
use cluster_client::Cluster;
use common::{Error, Result};
use derived::Artifact;
use derived::definition::sql_object;
use derived::time::schedule::Schedule;
use protocol::catalog::{Catalog, Definition};
use serde::Deserialize;
use serde_json::Value;

pub(super) const MIGRATION: Migration =
    Migration { name: "cron patterns", is_needed: |catalog| outdated(catalog).next().is_some(), run: |cluster| Box::pin(run(cluster)) };

/// The 30th of February.
const NEVER: &str = "0 0 30 2 *";
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
/// Positions among all seven fields.
const DAY: usize = 3;
const WEEKDAY: usize = 5;
const YEAR: usize = 6;

/// The definitions with a refused pattern, and its replacement.
fn outdated(catalog: &Catalog) -> impl Iterator<Item = (&Definition, String)> {
    #[derive(Deserialize)]
    struct Document {
        timing: Timing,
    }
    #[derive(Deserialize)]
    struct Timing {
        schedule: Schedule,
    }
    let scheduled = catalog.definitions.values().filter(|definition| definition.document.contains(r#""schedule":{"#));
    scheduled.filter_map(|definition| {
        let Schedule { text, zone } = serde_json::from_str::<Document>(&definition.document).ok()?.timing.schedule;
        Schedule::parse(&text, &zone).is_err().then(|| (&**definition, rewritten(&text)))
    })
}

async fn run(cluster: &Cluster) -> Result<()> {
    loop {
        let catalog = cluster.catalog();
        let batch = outdated(&catalog)
            .take(BATCH)
            .map(|(definition, pattern)| documents::put(&catalog, definition, with_pattern(definition, &pattern)?));
        let put: Vec<_> = batch.collect::<Result<_>>()?;
        if put.is_empty() {
            return Ok(());
        }
        documents::replace(cluster, &catalog, put).await?;
    }
}

/// Edits the document as JSON, so that it keeps its format.
fn with_pattern(definition: &Definition, pattern: &str) -> Result<String> {
    let artifact = Artifact::from_document(&definition.document)?;
    let mut keys = sql_object::from_yaml(&artifact.yaml).map_err(|problem| problem.to_error())?;
    keys.insert("schedule".into(), pattern.into());
    let mut document: Value = serde_json::from_str(&definition.document).map_err(|e| Error::corrupt(e.to_string()))?;
    document["yaml"] = sql_object::to_yaml(&keys).into();
    document["timing"]["schedule"]["text"] = pattern.into();
    Ok(document.to_string())
}

/// The pattern as croner 4 read it.
fn rewritten(pattern: &str) -> String {
    // A name was its number, wherever it stood.
    let names = WEEKDAYS.into_iter().zip(0..).chain(MONTHS.into_iter().zip(1..));
    let numeric = names.fold(pattern.to_uppercase().replace("-SUN", "-7"), |text, (name, number)| text.replace(name, &number.to_string()));
    let written: Vec<&str> = numeric.split_whitespace().collect();
    let lacks_seconds = written.len() == 5;
    let fields = lacks_seconds.then_some("0").into_iter().chain(written).enumerate();
    let mut fields: Vec<String> = fields.map(|(position, text)| field(position, text)).collect();
    // A day matches by its date or by its weekday, so one of the two fields may be empty.
    for (empty, other) in [(DAY, WEEKDAY), (WEEKDAY, DAY)] {
        let is_alternative = |other: &String| !["", "*", "?"].contains(&other.as_str()) && !numeric.contains('+');
        if fields.get(empty).is_some_and(String::is_empty) && fields.get(other).is_some_and(is_alternative) {
            fields[empty] = "*".into();
        }
    }
    if fields.iter().any(|field| field.is_empty() || field == "+") { NEVER.into() } else { fields[usize::from(lacks_seconds)..].join(" ") }
}

fn field(position: usize, text: &str) -> String {
    let (and, text) = text.strip_prefix('+').map_or(("", text), |rest| ("+", rest));
    let has_last_weekday = text.split(',').any(|entry| entry.starts_with("LW"));
    let entries = text.split(',').filter_map(|entry| match position {
        _ if entry.is_empty() => None,
        DAY if entry == "L" && has_last_weekday => None,
        DAY => entry.split_inclusive('W').next().map(str::to_owned),
        WEEKDAY if entry == "L" => None,
        WEEKDAY if entry.ends_with('L') => entry.split(['#', 'L']).next().map(|days| format!("{days}#L")),
        YEAR => Some(entry.replace("*/", "1-5000/")),
        _ => Some(entry.to_owned()),
    });
    format!("{and}{}", entries.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::time::Micros;

    #[test]
    fn refused_patterns_keep_their_meaning() {
        for (old, new) in [
            ("0 0 5, * *", "0 0 5 * *"),
            ("0 0 * * sun-sun", "0 0 * * 0-7"),
            ("0 0 * JANFEB */FRI", "0 0 * 12 */5"),
            ("0 0 L,LW,15W5 * *", "0 0 LW,15W * *"),
            ("0 0 * * 5#2L,L,1LL", "0 0 * * 5#L,1#L"),
            ("0 0 0 1 1 * */2", "0 0 0 1 1 * 1-5000/2"),
            ("0 0 1 * L", "0 0 1 * *"),
            ("0 0 , * +1", NEVER),
            ("0 0 * * L", NEVER),
            ("0 , * * *", NEVER),
        ] {
            assert!(Schedule::parse(old, "UTC").is_err() && Schedule::parse(new, "UTC").is_ok(), "{old}");
            assert_eq!(rewritten(old), new);
        }
    }

    #[test]
    fn only_definitions_with_a_refused_pattern_need_it() {
        for (text, expected) in [("0 0 5, * *", Some("0 0 5 * *")), ("0 0 5 * *", None), ("every 1h", None)] {
            let document = serde_json::json!({"timing": {"schedule": {"text": text, "zone": "UTC"}}}).to_string();
            let (name, fingerprint) = ("a.b".to_owned(), String::new());
            let definition =
                Definition { name: name.clone(), table: TableId(1), document, fingerprint, paused: false, applied_at: Micros(0) };
            let mut catalog = Catalog::default();
            catalog.definitions.insert(name, definition.into());
            assert_eq!(outdated(&catalog).next().map(|(_, pattern)| pattern).as_deref(), expected);
        }
    }
}
