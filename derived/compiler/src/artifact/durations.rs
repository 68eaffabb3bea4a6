//! Lengths of time and retention settings, as messages and explanations write them.

use common::schema::{Table, TableKind};

/// The setting by which a table drops rows of some age, as people write it; `None`: it has none.
pub(crate) fn retention(table: &Table) -> Option<String> {
    let seconds = table.max_age()?.as_secs();
    Some(match table.kind {
        TableKind::Derived => format!("`keep: {}`", length(seconds.saturating_mul(1_000_000))),
        TableKind::Raw if table.is_metrics() => "`metrics.retention.raw`".to_owned(),
        TableKind::Raw | TableKind::System => format!("`max_age_seconds: {seconds}`"),
    })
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
