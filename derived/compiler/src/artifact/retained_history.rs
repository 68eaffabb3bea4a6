//! Retained history: windows that keep the rows of a previous definition.
//!
//! Windows are retained when an input no longer holds their source rows, or when the author asks for a forward-only change.
//!
//! A table that is changed in place already has these rows. A table that is rebuilt next to the serving table copies them once,
//! with nulls in new columns. After the cutover, the rebuilt table is itself the source of these rows.

use common::schema::{Table, TableSpec};
use common::version::RangeSet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The windows, and where their rows are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedHistory {
    /// No change makes them due, once they are published.
    pub windows: RangeSet,
    /// The table that has their rows so far, `dataset.name`.
    #[serde(default)]
    pub table: String,
    /// Their rows, with the columns of the definition.
    pub sql: String,
}

/// What becomes of windows that cannot be computed anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Frozen {
    /// They keep their rows; new columns are null.
    Keep,
    /// They lose them.
    Drop,
}

impl RetainedHistory {
    /// Retains `windows` of the serving table `old` for a definition with the table `spec` and the output `columns`. `beside` is
    /// true if the rows are copied into another table. With `converts`, a column of another type keeps its values too.
    ///
    /// # Errors
    /// A message if the old rows do not fit the new key, or cannot be assigned to windows.
    pub fn of(spec: &TableSpec, columns: &[&str], old: &Table, windows: RangeSet, beside: bool, converts: bool) -> Result<Self, String> {
        let (was, is) = (types(&old.spec), types(spec));
        if let Some(part) = spec.key.iter().find(|p| !p.hidden && was.get(&p.name) != is.get(&p.name)) {
            return Err(format!("'{}' is in the new key, but the existing rows have no such column of that type", part.name));
        }
        // A merge folds its windows into one row of each key.
        let time = spec.time_column.as_ref().filter(|time| was.get(*time) == is.get(*time));
        if beside && time.is_none() {
            return Err("they have no time column that assigns them to windows: omit --keep-frozen and --forward-only".into());
        }
        let published = columns.iter().copied().filter(|name| is.contains_key(*name));
        let columns = published.map(|name| match was.get(name) == is.get(name) || (converts && was.contains_key(name)) {
            true => format!("\"{name}\""),
            false => format!("NULL AS \"{name}\""),
        });
        let sql = format!("SELECT {} FROM {}", columns.collect::<Vec<_>>().join(", "), old.name);
        Ok(Self { windows, table: old.name.clone(), sql })
    }
}

/// The type of each column and key part that readers see.
fn types(spec: &TableSpec) -> BTreeMap<String, String> {
    let parts = spec.key.iter().filter(|p| !p.hidden).map(|p| (p.name.clone(), p.ty.to_string()));
    parts.chain(spec.columns.iter().map(|c| (c.name.clone(), c.ty.to_string()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::artifact::Artifact;
    use crate::testing::compiled;
    use common::ids::TableId;
    use common::schema::TableKind;

    fn artifact(strategy: &str, sql: &str) -> Artifact {
        let yaml = format!("name: a.x\n{strategy}window: {{every: day}}\ntime_column: day\nsql: {sql} from raw.events\n");
        let found = compiled(&[("derived/x.yaml", &yaml)]);
        found.artifacts().next().unwrap_or_else(|| panic!("{:?}", found.problems().next())).clone()
    }

    #[test]
    fn another_table_takes_over_only_rows_that_say_in_which_window_they_lie() {
        let key = "key: {partition: [user_id]}\n";
        let merge = "strategy: {merge: {key: [user_id], columns: {first_at: min}}}\n";
        let by_date = artifact(key, "select user_id, at::date as day");
        let by_time = artifact(key, "select user_id, date_trunc('day', at) as day");
        let folded = artifact(merge, "select user_id, at::date as day, at as first_at");
        let stays = |artifact: &Artifact, old: &Artifact, beside| {
            let old = Table::create(TableId(1), TableKind::Derived, old.spec.clone()).unwrap();
            let columns: Vec<&str> = artifact.columns.iter().map(|c| c.name.as_str()).collect();
            RetainedHistory::of(&artifact.spec, &columns, &old, RangeSet::all(), beside, false).is_ok()
        };
        assert!(stays(&by_date, &by_date, true) && !stays(&by_time, &by_date, true));
        assert!(stays(&folded, &folded, false) && !stays(&folded, &folded, true));
    }
}
