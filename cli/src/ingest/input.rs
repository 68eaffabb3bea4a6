//! Opens a file or stdin, decompresses gzip, and rejects unsupported formats.

use anyhow::{Context, Result, bail};
use flate2::read::MultiGzDecoder;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const GZIP_MAGIC: [u8; 2] = [0x1F, 0x8B];
/// The UTF-8 byte order mark, which some editors and exports write.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// Magic numbers of unsupported formats that users may mistake for row files.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 6] = [
    (b"\xFF\xFE", "text in UTF-16"),
    (b"\xFE\xFF", "text in UTF-16"),
    (b"PK\x03\x04", "a ZIP archive"),
    (b"PAR1\x15", "a Parquet file"),
    (b"\x28\xB5\x2F\xFD", "packed by zstd"),
    (b"\xFD7zXZ\0", "packed by xz"),
];
const BUFFER_BYTES: usize = 256 << 10;

/// A file or stdin, unpacked if it is gzip, without a byte order mark.
pub struct Input {
    /// For messages.
    pub name: String,
    /// Stored bytes, if known.
    pub size: Option<u64>,
    reader: Box<dyn BufRead + Send>,
    read: Arc<AtomicU64>,
}

impl Input {
    /// Opens `path`; `-` is stdin.
    pub fn open(path: &Path) -> Result<Self> {
        if path == Path::new("-") {
            return Self::new("stdin".into(), None, Box::new(io::stdin()));
        }
        let name = path.display().to_string();
        let file = File::open(path).with_context(|| format!("cannot open '{name}'"))?;
        let meta = file.metadata().with_context(|| format!("cannot open '{name}'"))?;
        anyhow::ensure!(!meta.is_dir(), "'{name}' is a folder: give its files");
        // Of a pipe the size is not known.
        let size = meta.is_file().then_some(meta.len());
        Self::new(name, size, Box::new(file))
    }

    fn new(name: String, size: Option<u64>, source: Box<dyn Read + Send>) -> Result<Self> {
        let read = Arc::new(AtomicU64::new(0));
        let mut stored = BufReader::with_capacity(BUFFER_BYTES, Counted { source, read: read.clone() });
        let packed = stored.fill_buf().with_context(|| format!("cannot read '{name}'"))?.starts_with(&GZIP_MAGIC);
        let mut reader: Box<dyn BufRead + Send> =
            if packed { Box::new(BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(stored))) } else { Box::new(stored) };
        let start = reader.fill_buf().with_context(|| format!("cannot read '{name}'"))?;
        if let Some((_, what)) = UNSUPPORTED_FORMATS.iter().find(|(magic, _)| start.starts_with(magic)) {
            bail!("'{name}' is {what}: rows are read from NDJSON and CSV in UTF-8, plain or gzip");
        }
        if start.starts_with(BYTE_ORDER_MARK) {
            reader.consume(BYTE_ORDER_MARK.len());
        }
        Ok(Self { name, size, reader, read })
    }

    /// The first unpacked bytes, which stay to be read.
    pub fn start(&mut self) -> Result<&[u8]> {
        self.reader.fill_buf().with_context(|| format!("cannot read '{}'", self.name))
    }

    /// The unpacked bytes.
    pub fn reader(&mut self) -> &mut (dyn BufRead + Send) {
        &mut *self.reader
    }

    /// Stored bytes read so far, with what is buffered.
    pub fn position(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    /// Splits into the unpacked bytes, the count of stored bytes read, and the name.
    pub fn into_parts(self) -> (Box<dyn BufRead + Send>, Arc<AtomicU64>, String) {
        (self.reader, self.read, self.name)
    }
}

struct Counted {
    source: Box<dyn Read + Send>,
    read: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.source.read(buffer)?;
        self.read.fetch_add(n as u64, Ordering::Relaxed);
        Ok(n)
    }
}
