//! A read buffer that can rewind to a pinned position, so that a sample of a stream can be read twice.

use crate::messages::Fatal;
use std::io::{self, Read};

/// The size of one read.
const CHUNK_BYTES: usize = 64 << 10;
/// A sample leaves a large buffer behind. Filling all of it would push the text out of the processor's cache before it is parsed.
const MAX_READ_BYTES: usize = 256 << 10;
/// The most that one [`Buffer::fill`] adds. It bounds the overshoot beyond a record size limit.
const MAX_GROWTH_BYTES: usize = 8 << 20;

/// Buffered bytes of a stream. `pin <= start <= end <= data.len()`.
pub(crate) struct Buffer {
    stream: Box<dyn Read + Send>,
    data: Vec<u8>,
    start: usize,
    end: usize,
    /// Bytes from here on are kept even if they are consumed.
    pin: Option<usize>,
    has_ended: bool,
    /// A read error. It is returned again after a rewind.
    failure: Option<String>,
}

impl Buffer {
    pub(crate) fn new(stream: Box<dyn Read + Send>) -> Self {
        Self { stream, data: Vec::new(), start: 0, end: 0, pin: None, has_ended: false, failure: None }
    }

    /// The buffered bytes that are not consumed.
    pub(crate) fn pending(&self) -> &[u8] {
        &self.data[self.start..self.end]
    }

    /// Whether nothing follows [`Self::pending`].
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// The pending bytes: at least `bytes` of them, unless the stream ends first.
    pub(crate) fn peek(&mut self, bytes: usize) -> Result<&[u8], Fatal> {
        while self.pending().len() < bytes && !self.has_ended {
            self.fill()?;
        }
        Ok(self.pending())
    }

    /// Adds pending bytes, or reaches the end. A long record grows geometrically, because it is parsed again after each fill.
    pub(crate) fn fill(&mut self) -> Result<(), Fatal> {
        let before = self.pending().len();
        let growth = if before < CHUNK_BYTES { 1 } else { before.min(MAX_GROWTH_BYTES) };
        // The margin guarantees that every read has room for a whole character.
        self.make_room(growth + CHUNK_BYTES);
        while self.pending().len() < before + growth && !self.has_ended && self.failure.is_none() {
            let limit = self.data.len().min(self.end + MAX_READ_BYTES);
            match self.stream.read(&mut self.data[self.end..limit]) {
                Ok(0) => self.has_ended = true,
                Ok(read) => self.end += read,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => self.failure = Some(e.to_string()),
            }
        }
        match &self.failure {
            Some(failure) if self.pending().len() == before => Err(Fatal::new(format!("cannot read the input: {failure}"))),
            _ => Ok(()),
        }
    }

    fn make_room(&mut self, bytes: usize) {
        let unused = self.pin.unwrap_or(self.start);
        if unused > 0 {
            self.data.copy_within(unused..self.end, 0);
            self.start -= unused;
            self.end -= unused;
            self.pin = self.pin.map(|_| 0);
        }
        if self.data.len() < self.end + bytes {
            self.data.resize(self.end + bytes, 0);
        }
    }

    pub(crate) fn consume(&mut self, bytes: usize) {
        self.start += bytes;
    }

    /// The last `bytes` consumed bytes. There must have been no fill since.
    pub(crate) fn consumed(&self, bytes: usize) -> &[u8] {
        &self.data[self.start - bytes..self.start]
    }

    /// Makes the last `bytes` consumed bytes pending again. There must have been no fill since.
    pub(crate) fn unconsume(&mut self, bytes: usize) {
        self.start -= bytes;
    }

    pub(crate) fn pin(&mut self) {
        self.pin = Some(self.start);
    }

    /// The bytes consumed since [`Self::pin`], if the buffer is pinned.
    pub(crate) fn pinned_bytes(&self) -> Option<usize> {
        self.pin.map(|pin| self.start - pin)
    }

    /// Returns to the pinned position, and removes the pin.
    pub(crate) fn rewind(&mut self) {
        self.start = self.pin.take().unwrap_or(self.start);
    }
}

impl Read for Buffer {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.peek(1).is_err() {
            return Err(io::Error::other(self.failure.clone().unwrap_or_default()));
        }
        let count = self.pending().len().min(out.len());
        out[..count].copy_from_slice(&self.pending()[..count]);
        self.consume(count);
        Ok(count)
    }
}
