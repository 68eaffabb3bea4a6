//! The merge strategy: combines the rows of each key into one row, by a rule for each column.
//!
//! The rows of one key in one window fold into a [`Part`], a partial aggregate. The published row is the fold of the key's parts
//! in window order.
//!
//! A run replaces the parts of its windows, and the key is folded again. A delta updates a part only where that gives the fold of its
//! rows. Every rule is therefore exact under corrections, deletes and any order of runs.

mod part;
mod rules;
mod update;

pub use part::{Part, interval_micros};
pub use rules::{MergeColumn, MergeRules, Rule};

use common::value::Value;
use common::{Error, Result};

/// A row's values, or a part's, in the order they were declared.
pub type Values = Vec<Option<Value>>;

impl MergeRules {
    /// The part that rows of one key make within a window, in any order; `None` for no rows.
    /// A row is the values of [`MergeRules::columns`], with that of the order column (`None` without one).
    ///
    /// # Errors
    /// `InvalidArgument`, naming the column, if a sum overflows.
    pub fn part(&self, mut rows: Vec<(Option<Value>, Values)>) -> Result<Option<Part>> {
        rows.sort_by(|a, b| part::order(a.0.as_ref(), b.0.as_ref()).then_with(|| part::order_all(&a.1, &b.1)));
        let parts = rows.into_iter().map(|(_, row)| Part(self.columns.iter().zip(row).map(|(c, v)| c.rule.begin(v)).collect()));
        Ok(self.fold(parts)?.map(Part))
    }

    /// What is published for a key from its parts in window order; `None`: the key is gone.
    ///
    /// # Errors
    /// As [`Self::part`].
    pub fn fold(&self, parts: impl IntoIterator<Item = Part>) -> Result<Option<Values>> {
        let mut parts = parts.into_iter().map(|part| part.0);
        let Some(first) = parts.next() else { return Ok(None) };
        parts.try_fold(first, |earlier, later| self.join(earlier, later)).map(Some)
    }

    fn join(&self, earlier: Values, later: Values) -> Result<Values> {
        let mut joined = Values::with_capacity(self.columns.len());
        for (MergeColumn { name, rule }, (a, b)) in self.columns.iter().zip(earlier.into_iter().zip(later)) {
            let overflows = |ty| Error::invalid(format!("column '{name}': the sum overflows {ty}: cast the column to a wider type"));
            joined.push(rule.join(a, b).map_err(overflows)?);
        }
        Ok(joined)
    }
}

#[cfg(test)]
mod tests;
