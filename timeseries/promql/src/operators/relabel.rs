//! `label_replace` and `label_join`.

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::labels::Labels;
use crate::vector::{Vector, merge_duplicates};
use regex::Regex;

/// Nested calls could otherwise grow a value exponentially.
const MAX_VALUE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) enum Relabel {
    Replace { source: String, pattern: Regex, template: String },
    Join { sources: Vec<String>, separator: String },
}

impl Relabel {
    pub fn reads(&self, label: &str) -> bool {
        match self {
            Self::Replace { source, .. } => source == label,
            Self::Join { sources, .. } => sources.iter().any(|source| source == label),
        }
    }

    pub fn apply(&self, mut vector: Vector, target: &str, budget: &mut Budget) -> Result<Vector> {
        for row in &mut vector {
            budget.check()?;
            if let Some(value) = self.value(&row.labels)? {
                let before = row.labels.bytes();
                row.labels.set(target, &value);
                budget.charge(row.labels.bytes().saturating_sub(before))?;
            }
        }
        merge_duplicates(vector, budget)
    }

    /// `None` leaves the labels unchanged.
    fn value(&self, labels: &Labels) -> Result<Option<String>> {
        let mut value = String::new();
        match self {
            Self::Replace { source, pattern, template } => {
                let source = labels.get(source);
                let Some(captures) = pattern.captures(&source) else { return Ok(None) };
                check_length(template.len() + template.matches('$').count() * source.len())?;
                captures.expand(template, &mut value);
            }
            Self::Join { sources, separator } => {
                for (index, source) in sources.iter().enumerate() {
                    value.extend([if index == 0 { "" } else { separator }, &labels.get(source)]);
                    check_length(value.len())?;
                }
            }
        }
        Ok(Some(value))
    }
}

fn check_length(bytes: usize) -> Result<()> {
    if bytes > MAX_VALUE_BYTES {
        return Err(Error::Execution("label_replace or label_join would build a value of over 1 MiB: use fewer or shorter labels".into()));
    }
    Ok(())
}
