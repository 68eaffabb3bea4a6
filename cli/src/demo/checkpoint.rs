//! The demo's checkpoint: a JSON file that records how many events are stored, so that a second demo resumes.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The demo's progress in one data folder. Losing it costs only time, because resending the events is idempotent.
#[derive(Debug)]
pub struct Checkpoint {
    path: PathBuf,
    progress: Progress,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Progress {
    /// Names the events; others begin anew.
    events: String,
    /// Lines that are stored.
    lines: u64,
    /// Whether the late events were sent.
    late: bool,
}

impl Checkpoint {
    /// What is remembered of `project` on `dir` for these events.
    pub fn open(dir: &Path, project: &str, events: &str) -> Result<Self> {
        let name: String = project.chars().map(|c| if c.is_alphanumeric() { c } else { '-' }).collect();
        let path = dir.join(format!("demo-{name}.json"));
        let read = std::fs::read(&path).ok().and_then(|text| serde_json::from_slice::<Progress>(&text).ok());
        let progress = read.filter(|k| k.events == events).unwrap_or_else(|| Progress { events: events.to_owned(), ..Progress::default() });
        let checkpoint = Self { path, progress };
        checkpoint.save()?;
        Ok(checkpoint)
    }

    /// Lines that are stored.
    pub fn lines(&self) -> u64 {
        self.progress.lines
    }

    /// Remembers that the first `lines` lines are stored.
    pub fn set_lines(&mut self, lines: u64) -> Result<()> {
        self.progress.lines = lines;
        self.save()
    }

    /// Whether the late events were sent.
    pub fn late(&self) -> bool {
        self.progress.late
    }

    /// Remembers that the late events were sent.
    pub fn set_late(&mut self) -> Result<()> {
        self.progress.late = true;
        self.save()
    }

    fn save(&self) -> Result<()> {
        let place = || format!("cannot write '{}'", self.path.display());
        // A reader never sees half a file: what a kill leaves behind is the old one or the new one.
        let next = self.path.with_extension("json.next");
        std::fs::write(&next, serde_json::to_vec(&self.progress)?).with_context(place)?;
        std::fs::rename(&next, &self.path).with_context(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_events_go_on_and_others_begin_anew() {
        let dir = tempfile::tempdir().unwrap();
        let mut checkpoint = Checkpoint::open(dir.path(), "game", "a").unwrap();
        checkpoint.set_lines(7).unwrap();
        checkpoint.set_late().unwrap();
        let again = Checkpoint::open(dir.path(), "game", "a").unwrap();
        assert_eq!((again.lines(), again.late()), (7, true));
        let other = Checkpoint::open(dir.path(), "game", "b").unwrap();
        assert_eq!((other.lines(), other.late()), (0, false));
    }
}
