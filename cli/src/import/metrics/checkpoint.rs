//! The checkpoint file of an import. Its name is a hash of the options and of the files' versions, so only the same import finds it.

use super::options::MetricsArgs;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::PathBuf;

/// Everything before this position has been read.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The index of the source.
    pub(super) source: usize,
    /// In a file, the number of finished lines.
    pub(super) lines: u64,
    /// On a server, the metric in progress and its next millisecond. Earlier days, and earlier metrics of that day, are finished.
    pub(super) next: Option<(String, i64)>,
}

pub(super) struct Checkpoint {
    pub(super) path: PathBuf,
}

impl Checkpoint {
    pub(super) fn of(args: &MetricsArgs) -> Self {
        let version = |name| std::fs::metadata(name).ok().map(|file| (file.len(), file.modified().ok()));
        let sources: Vec<_> = args.sources.iter().map(|name| (name, version(name))).collect();
        let selector = args.selector.as_ref().map(|selector| &selector.text);
        let identity =
            format!("{:?}", (&args.url.url, sources, selector, args.times(), &args.labels, args.time_unit, args.verbatim_labels));
        Self { path: args.checkpoint_dir.join(format!("stele-import-{:016x}.json", series_model::series_hash(&args.table, &identity))) }
    }

    pub(super) fn load(&self) -> Result<Option<Position>> {
        let unreadable = || format!("cannot read the checkpoint {} (--restart ignores it)", self.path.display());
        match std::fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.with_context(unreadable)?).with_context(unreadable),
        }
    }

    /// Replaces the file atomically.
    pub(super) fn save(&self, position: &Position) -> Result<()> {
        let temporary = self.path.with_extension("tmp");
        let saved = std::fs::write(&temporary, serde_json::to_vec(position)?).and_then(|()| std::fs::rename(&temporary, &self.path));
        saved.with_context(|| format!("cannot write the checkpoint {} (--checkpoint-dir sets its folder)", self.path.display()))
    }
}
