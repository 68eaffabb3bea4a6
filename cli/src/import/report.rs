//! The import report: counts, omissions and differences in behaviour. Each note lists the resources that it applies to.

use crate::print::escape_line;
use std::collections::{BTreeMap, BTreeSet};

type Notes = BTreeMap<String, BTreeSet<String>>;

/// What the user needs to know about an import.
#[derive(Debug, Default)]
pub struct Report {
    counts: BTreeMap<&'static str, usize>,
    omissions: Notes,
    warnings: Notes,
    changes: Notes,
}

impl Report {
    /// Counts one imported resource. `kind` is a plural.
    pub fn count(&mut self, kind: &'static str) {
        *self.counts.entry(kind).or_default() += 1;
    }

    /// Notes something that the Stele project lacks.
    pub fn omit(&mut self, note: &str, subject: &str) {
        self.omissions.entry(note.into()).or_default().insert(subject.into());
    }

    /// Notes that results may differ from dbt's.
    pub fn warn(&mut self, note: &str, subject: &str) {
        self.warnings.entry(note.into()).or_default().insert(subject.into());
    }

    /// Notes something that is expressed differently in Stele.
    pub fn change(&mut self, note: &str, subject: &str) {
        self.changes.entry(note.into()).or_default().insert(subject.into());
    }

    /// The report as text, with at most `max_subjects` names under each note.
    pub fn render(&self, max_subjects: usize) -> String {
        let counts: Vec<String> = self.counts.iter().map(|(kind, count)| format!("{kind}: {count}")).collect();
        let mut lines = vec![format!("Imported {}", if counts.is_empty() { "nothing".to_owned() } else { counts.join(", ") })];
        for (title, notes) in [("Not carried over", &self.omissions), ("Results may differ", &self.warnings), ("Changed", &self.changes)] {
            if !notes.is_empty() {
                lines.push(format!("\n{title}"));
            }
            for (note, subjects) in notes {
                lines.push(format!("  {}", escape_line(note)));
                lines.extend(subjects.iter().take(max_subjects).map(|subject| format!("    {}", escape_line(subject))));
                if subjects.len() > max_subjects {
                    lines.push(format!("    and {} more", subjects.len() - max_subjects));
                }
            }
        }
        lines.join("\n") + "\n"
    }
}
