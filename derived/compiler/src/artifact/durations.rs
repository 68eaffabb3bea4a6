//! Lengths of time and retention settings, as messages and explanations write them.

use super::Input;
use common::schema::{Table, TableKind};
use std::time::Duration;

/// The age from which a reader may miss rows or values of its input.
///
/// A row disappears with its last cell. So an unread family counts too, unless a `NOT NULL` column keeps each row for longer.
pub(crate) fn max_age_for(read: &Input, table: &Table) -> Option<Duration> {
    let shortest = table.max_age()?.as_secs();
    let age_of = |name: &String| match table.column(name).and_then(|column| table.family_by_id(column.family)) {
        Some(family) => family.gc.max_age().unwrap_or(u64::MAX),
        None => table.key_part(name).map_or(shortest, |_| u64::MAX),
    };
    let required = table
        .columns
        .iter()
        .filter(|column| !table.is_metrics() && table.spec.constraints.get(&column.name).is_some_and(|rule| rule.not_null));
    let of_rows = required.map(|column| age_of(&column.name)).max().unwrap_or(shortest);
    let seconds = read.columns.as_ref().map_or(shortest, |columns| columns.iter().map(age_of).fold(of_rows, u64::min));
    (seconds < u64::MAX).then(|| Duration::from_secs(seconds))
}

/// The setting by which a table drops rows of some age, as people write it; `None`: it has none.
pub(crate) fn retention(table: &Table) -> Option<String> {
    let seconds = table.max_age()?.as_secs();
    Some(match table.kind {
        TableKind::Derived => format!("`keep: {}`", length(seconds.saturating_mul(1_000_000))),
        TableKind::Raw if table.is_metrics() => "`metrics.retention.raw`".to_owned(),
        TableKind::Raw | TableKind::System => format!("`max_age_seconds: {seconds}`{}", of_one_family(table, seconds).unwrap_or_default()),
    })
}

/// Names the family with this maximum age, if some column is kept for longer.
fn of_one_family(table: &Table, seconds: u64) -> Option<String> {
    let family = table.families.iter().find(|family| family.gc.max_age() == Some(seconds))?;
    let longer =
        table.columns.iter().filter_map(|column| table.family_by_id(column.family)).find(|other| other.gc.max_age() != Some(seconds))?;
    Some(format!(" of family '{}', which counts unless it is unread and a column of '{}' is NOT NULL", family.name, longer.name))
}

/// µs as people write them: `6d`, `1h 30m`.
pub(crate) fn length(us: u64) -> String {
    let mut rest = us;
    let mut parts = Vec::new();
    for (unit, name) in [(86_400_000_000, "d"), (3_600_000_000, "h"), (60_000_000, "m")] {
        if rest >= unit {
            parts.push(format!("{}{name}", rest / unit));
            rest %= unit;
        }
    }
    if rest > 0 || parts.is_empty() {
        parts.push(format!("{}s", rest as f64 / 1e6));
    }
    parts.join(" ")
}
