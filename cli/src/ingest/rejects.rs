//! The rejects file: rejected records as they were written, so that they can be corrected and loaded.

use super::batch::Batch;
use super::inputs::InputFile;
use super::source::Original;
use anyhow::{Result, anyhow, ensure};
use gateway::api::Ingested;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An open rejects file.
pub struct Rejects {
    path: PathBuf,
    file: File,
    /// The last header that was written.
    header: Mutex<Option<Arc<[u8]>>>,
}

impl Rejects {
    /// Creates or empties the file, unless it is one of `inputs`.
    pub fn create(path: &Path, inputs: &[InputFile]) -> Result<Self> {
        let is_input = path.is_file() && path.canonicalize().is_ok_and(|path| inputs.iter().any(|input| input.is_at(&path)));
        ensure!(!is_input, "--rejects '{}' is also an input: choose another file", path.display());
        let file = File::create(path).map_err(|e| cannot_write(path, &e))?;
        Ok(Self { path: path.to_owned(), file, header: Mutex::default() })
    }

    /// Appends the records of `batch` that the reader or the gateway rejected, in input order.
    pub fn add(&self, batch: &Batch, answer: &Ingested) -> Result<()> {
        let is_rejected = |line: &Option<u64>| line.is_none_or(|line| answer.errors.iter().any(|error| error.line == line));
        let (mut text, mut last) = (Vec::<u8>::new(), self.header.lock());
        for (_, Original { header, text: record }) in batch.originals.iter().filter(|(line, _)| is_rejected(line)) {
            if *header != *last {
                last.clone_from(header);
                text.extend(header.iter().flat_map(|header| header.iter().chain(b"\n")));
            }
            text.extend_from_slice(record);
            text.push(b'\n');
        }
        (&self.file).write_all(&text).map_err(|e| cannot_write(&self.path, &e))?;
        let unlisted = answer.failed.saturating_sub(answer.errors.len() as u64);
        ensure!(unlisted == 0, "'{}' lacks {unlisted} rejected rows that the gateway did not list: use --batch 100", self.path.display());
        Ok(())
    }
}

/// The cause becomes text, because a broken pipe among the causes would end the command with exit code 0.
fn cannot_write(path: &Path, cause: &io::Error) -> anyhow::Error {
    anyhow!("cannot write the rejects file '{}': {cause}", path.display())
}
