//! Batching: a reader thread groups rows into batches, and records the file and line of each row.

use super::source::{Next, Original, RowSource};
use anyhow::Result;
use bytes::Bytes;
use cluster_client::rows::json::{EncodedRows, JsonRows, LoadEncoder};
use common::row::columnar::ColumnarRows;
use common::row::packed::PackedRows;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Batches that wait to be sent.
const MAX_QUEUED_BATCHES: usize = 4;
/// The memory of a kept record or of an error, besides its text.
const RECORD_BYTES: usize = 64;

/// When a batch is full: more rows a request means fewer round trips, and more to send again.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Rows.
    pub rows: usize,
    /// Bytes of NDJSON, or the memory of encoded rows; a longer row is a batch by itself.
    pub bytes: usize,
    /// Rows at the beginning that are left out.
    pub skip: u64,
    /// Whether batches keep the records as written, for a rejects file.
    pub keeps_originals: bool,
    /// Bytes of the columnar batches that share a request.
    pub load_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { rows: 5_000, bytes: 4 << 20, skip: 0, keeps_originals: false, load_bytes: 0 }
    }
}

/// Rows that are stored and reported together.
#[derive(Debug, Default)]
pub struct Batch {
    /// NDJSON, packed rows or columnar rows.
    pub body: Bytes,
    /// The codec of the table, unless `body` is NDJSON.
    pub codec: Option<Arc<JsonRows>>,
    /// The rows of `body`, if they are columnar.
    pub columnar: Option<ColumnarRows>,
    /// The memory of `bad` and `originals`.
    pub extra_bytes: usize,
    /// Where each row of `body` came from: index into `names`, and line.
    pub origins: Vec<(u32, u64)>,
    /// Names of the files.
    pub names: Vec<Arc<str>>,
    /// Lines that are no rows: file, line, why.
    pub bad: Vec<(Arc<str>, u64, String)>,
    /// How far the source is after this batch.
    pub position: u64,
    /// The records in input order, each with its line in `body` unless the source rejected it.
    pub originals: Vec<(Option<u64>, Original)>,
    /// The source's warnings.
    pub warnings: Vec<String>,
    /// [`RowSource::overwritten`] after this batch.
    pub overwritten: u64,
}

/// The batches of a source, made by a thread of its own.
pub struct Batches {
    pub(super) receiver: mpsc::Receiver<Result<Batch>>,
    /// See [`Limits::load_bytes`].
    pub(super) load_bytes: usize,
}

impl Batches {
    /// Starts reading into batches of NDJSON.
    pub fn start(source: Box<dyn RowSource>, limits: Limits) -> Self {
        Self::start_with(source, limits, None)
    }

    /// Starts reading. With an encoder, the batches have its rows.
    pub fn start_with(mut source: Box<dyn RowSource>, limits: Limits, encoder: Option<LoadEncoder>) -> Self {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_BATCHES);
        tokio::task::spawn_blocking(move || {
            let mut reader = Batcher { source: &mut *source, limits, skip: limits.skip, encoder };
            // The receiver is gone when the upload failed: nobody waits for more.
            while let Some(batch) = reader.next().transpose() {
                let has_failed = batch.is_err();
                if sender.blocking_send(batch).is_err() || has_failed {
                    return;
                }
            }
        });
        Self { receiver, load_bytes: limits.load_bytes }
    }
}

struct Batcher<'a> {
    source: &'a mut dyn RowSource,
    limits: Limits,
    skip: u64,
    encoder: Option<LoadEncoder>,
}

impl Batcher<'_> {
    /// The next batch, `None` at the end.
    fn next(&mut self) -> Result<Option<Batch>> {
        let (mut batch, mut body) = (Batch::default(), Vec::new());
        let mut kept_bytes = 0;
        while batch.origins.len().max(batch.bad.len()) < self.limits.rows && self.bytes(&body).max(kept_bytes) < self.limits.bytes {
            if let Some(encoder) = self.encoder.as_mut().filter(|_| self.skip == 0 && !self.limits.keeps_originals) {
                let lines = self.source.next_columns(encoder, self.limits.rows - batch.origins.len());
                if !lines.is_empty() {
                    batch.add_origins(self.source.name(), lines);
                    continue;
                }
            }
            let next = match &mut self.encoder {
                Some(encoder) => self.source.next_packed(encoder)?,
                None => self.source.next(&mut body)?,
            };
            if next == Next::End {
                break;
            }
            if self.skip > 0 {
                self.skip -= 1;
                body.clear();
                if let Some(encoder) = &mut self.encoder {
                    encoder.take()?;
                }
                continue;
            }
            if self.limits.keeps_originals {
                let original = self.source.original();
                kept_bytes += original.text.len();
                batch.originals.push((matches!(next, Next::Row(_)).then_some(batch.origins.len() as u64 + 1), original));
            }
            let name = self.source.name();
            match next {
                Next::Row(line) => {
                    body.extend(self.encoder.is_none().then_some(b'\n'));
                    batch.add_origins(name, line..line + 1);
                }
                Next::Bad(line, why) => batch.bad.push((name.into(), line, why)),
                Next::End => break,
            }
        }
        batch.position = self.source.position();
        let error_bytes: usize = batch.bad.iter().map(|(name, _, why)| name.len() + why.len()).sum();
        batch.extra_bytes = kept_bytes + error_bytes + RECORD_BYTES * (batch.originals.len() + batch.bad.len());
        batch.body = body.into();
        if let Some(encoder) = &mut self.encoder {
            let rows = encoder.take()?;
            self.source.see_batch(&rows, &|row| batch.origin(row as u64 + 1));
            batch.codec = Some(encoder.codec().clone());
            (batch.body, batch.columnar) = match rows {
                EncodedRows::Packed(rows) => (rows.encode(), None),
                EncodedRows::Columnar(rows) => (rows.encoded().clone(), Some(rows)),
            };
        }
        batch.warnings = self.source.take_warnings();
        batch.overwritten = self.source.overwritten();
        Ok((batch.lines() > 0 || !batch.warnings.is_empty()).then_some(batch))
    }

    /// The size of the batch so far.
    fn bytes(&self, body: &[u8]) -> usize {
        self.encoder.as_ref().map_or(body.len(), LoadEncoder::bytes)
    }
}

impl Batch {
    fn add_origins(&mut self, name: &str, lines: Range<u64>) {
        if self.names.last().is_none_or(|n| &**n != name) {
            self.names.push(name.into());
        }
        let file = self.names.len() as u32 - 1;
        self.origins.extend(lines.map(|line| (file, line)));
    }

    /// The rows as NDJSON.
    pub fn ndjson(&self) -> Result<Bytes> {
        let Some(codec) = &self.codec else { return Ok(self.body.clone()) };
        let rows = match &self.columnar {
            Some(rows) => rows.to_packed(&codec.table().key_schema()),
            None => PackedRows::decode(&self.body)?,
        };
        Ok(codec.to_ndjson(&rows)?.into())
    }

    /// Lines that this batch takes from the source.
    pub fn lines(&self) -> u64 {
        (self.origins.len() + self.bad.len()) as u64
    }

    /// Where line `line` of the body, counted from 1, came from.
    pub fn origin(&self, line: u64) -> String {
        let found = usize::try_from(line).ok().and_then(|line| self.origins.get(line.checked_sub(1)?));
        found.map_or_else(|| format!("line {line} of the request"), |(name, line)| format!("{}:{line}", self.names[*name as usize]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Numbers(u64);

    impl RowSource for Numbers {
        fn next(&mut self, row: &mut Vec<u8>) -> Result<Next> {
            self.0 += 1;
            Ok(match self.0 {
                8.. => Next::End,
                3 => Next::Bad(3, "three".into()),
                n => {
                    row.extend(n.to_string().bytes());
                    Next::Row(n)
                }
            })
        }

        fn name(&self) -> &str {
            if self.0 < 5 { "a" } else { "b" }
        }

        fn position(&self) -> u64 {
            self.0
        }
    }

    #[test]
    fn batches_know_where_their_lines_came_from() {
        let mut source = Numbers(0);
        let limits = Limits { rows: 4, bytes: 100, skip: 1, ..Limits::default() };
        let mut batcher = Batcher { source: &mut source, limits, skip: 1, encoder: None };
        let first = batcher.next().unwrap().unwrap();
        assert_eq!(first.body, "2\n4\n5\n6\n");
        assert_eq!([first.origin(1), first.origin(3), first.origin(9)], ["a:2", "b:5", "line 9 of the request"]);
        assert_eq!((first.bad[0].1, first.lines()), (3, 5));
        assert_eq!(batcher.next().unwrap().unwrap().body, "7\n");
        assert!(batcher.next().unwrap().is_none());
    }
}
