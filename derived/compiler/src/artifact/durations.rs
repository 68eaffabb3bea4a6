//! Lengths of time and retention settings, as messages and explanations write them.

use common::schema::{Table, TableKind};

/// The setting by which a reader of `columns`, or of all, loses rows of some age, as people write it. `None` if there is none.
pub(crate) fn retention(table: &Table, columns: Option<&[String]>) -> Option<String> {
    let seconds = table.max_age_of(columns)?.as_secs();
    Some(match table.kind {
        TableKind::Derived => format!("`keep: {}`", length(seconds.saturating_mul(1_000_000))),
        TableKind::Raw if table.is_metrics() => "`metrics.retention.raw`".to_owned(),
        TableKind::Raw | TableKind::System => format!("`max_age_seconds: {seconds}`{}", of_one_family(table, seconds).unwrap_or_default()),
    })
}

/// Names the family with this maximum age, if some column is kept for longer.
fn of_one_family(table: &Table, seconds: u64) -> Option<String> {
    let family = table.families.iter().find(|family| family.gc.max_age() == Some(seconds))?;
    let longer = table
        .columns
        .iter()
        .filter_map(|column| table.family_by_id(column.family))
        .find(|other| other.gc.max_age().is_none_or(|age| seconds < age))?;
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
