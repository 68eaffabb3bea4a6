//! Windows that keep the rows of an earlier definition: an input no longer holds what they were computed from, or their
//! author wants only later ones computed anew.
//!
//! A table that is changed in its place has these rows already. One that is built beside it takes them over, once, from the table
//! that it replaces; columns that this one does not have are null. As soon as it has taken its place, it is that table itself.

use super::Artifact;
use common::schema::{Table, TableSpec};
use common::time::Micros;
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
    /// `windows` of a definition, taken over from `old`, the table that it makes so far; `beside`: by another table.
    ///
    /// # Errors
    /// A sentence: the old rows do not fit the new key, or cannot be told apart by their windows.
    pub fn of(artifact: &Artifact, old: &Table, windows: RangeSet, beside: bool) -> Result<Self, String> {
        let (was, is) = (types(&old.spec), types(&artifact.spec));
        if let Some(part) = artifact.spec.key.iter().find(|p| !p.hidden && was.get(&p.name) != is.get(&p.name)) {
            return Err(format!("'{}' in the new key is none of the columns that its rows have", part.name));
        }
        // A merge folds its windows into one row of each key.
        let time = artifact.spec.time_column.as_ref().filter(|time| was.get(*time) == is.get(*time));
        if beside && time.is_none() {
            return Err("they do not say in which window they lie: leave --keep-frozen and --forward-only out".into());
        }
        let published = artifact.columns.iter().filter(|c| is.contains_key(&c.name));
        let columns = published.map(|c| match was.get(&c.name) == is.get(&c.name) {
            true => format!("\"{}\"", c.name),
            false => format!("NULL AS \"{}\"", c.name),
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

impl Artifact {
    /// Whether the rows of some windows are those of an earlier definition.
    #[must_use]
    pub fn is_earlier(&self, (start, end): (Micros, Micros)) -> bool {
        self.earlier.as_ref().is_some_and(|earlier| earlier.windows.covers(start, end))
    }

    /// Windows that keep rows of an earlier definition and have them.
    #[must_use]
    pub fn kept(&self, published: &RangeSet) -> RangeSet {
        self.earlier.as_ref().map_or_else(RangeSet::empty, |earlier| earlier.windows.intersect(published))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
            RetainedHistory::of(artifact, &old, RangeSet::all(), beside).is_ok()
        };
        assert!(stays(&by_date, &by_date, true) && !stays(&by_time, &by_date, true));
        assert!(stays(&folded, &folded, false) && !stays(&folded, &folded, true));
    }
}
