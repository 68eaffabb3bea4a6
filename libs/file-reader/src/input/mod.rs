//! Byte sources: a file or a stream goes in, and decompressed bytes come out.
//!
//! - `buffer`: a read buffer that can rewind.
//! - `encoding`: transcodes text to UTF-8.

pub(crate) mod buffer;
pub(crate) mod encoding;

use crate::messages::Fatal;
use crate::options::ReadOptions;
use buffer::Buffer;
use bytes::Bytes;
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The default of [`Input::with_memory_limit`].
const DEFAULT_MEMORY_LIMIT: usize = 256 << 20;
/// Enough bytes for every magic number.
pub(crate) const MAGIC_BYTES: usize = 10;
/// Magic numbers of unsupported formats, each with its name and a remedy.
const UNSUPPORTED: [(&[u8], &str); 9] = [
    (b"PK\x03\x04", "a ZIP archive or an Excel workbook: unpack it, or save the sheet as CSV"),
    (b"\xD0\xCF\x11\xE0", "an Excel 97 workbook: save the sheet as CSV"),
    (b"\xFD7zXZ\0", "compressed with xz: decompress it, or use gzip, zstd or bzip2"),
    (b"\x04\x22\x4D\x18", "compressed with lz4: decompress it, or use gzip, zstd or bzip2"),
    (b"7z\xBC\xAF", "a 7-Zip archive: unpack it"),
    (b"Obj\x01", "an Avro file: convert it to Parquet or NDJSON"),
    (b"SQLite for", "a SQLite database: export a table as CSV"),
    (b"PGCOPY\n", "in the binary format of COPY: export it with FORMAT csv, HEADER"),
    (b"%PDF-", "a PDF document: export the data as CSV"),
];

/// A named source of bytes.
pub struct Input {
    pub(crate) name: String,
    pub(crate) memory_limit: usize,
    /// The file behind `stream`, for formats that seek.
    pub(crate) file: Option<Arc<File>>,
    pub(crate) stream: Box<dyn Read + Send>,
}

impl Input {
    /// A stream, such as stdin or a request body. `name` appears in errors, and its extension helps to detect the format.
    pub fn stream(name: impl Into<String>, stream: impl Read + Send + 'static) -> Self {
        Self { name: name.into(), memory_limit: DEFAULT_MEMORY_LIMIT, file: None, stream: Box::new(stream) }
    }

    /// An open file. Parquet in a regular file is read in place. A pipe is read as a stream.
    pub fn file(name: impl Into<String>, file: File) -> Self {
        let is_regular = file.metadata().is_ok_and(|meta| meta.is_file());
        let file = Arc::new(file);
        Self { file: is_regular.then(|| file.clone()), ..Self::stream(name, file) }
    }

    /// Bytes in memory.
    pub fn bytes(name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        Self::stream(name, Cursor::new(bytes.into()))
    }

    /// Limits the size of one Arrow message, and of a Parquet file that is not read in place. The default is 256 MiB.
    #[must_use]
    pub fn with_memory_limit(self, bytes: usize) -> Self {
        Self { memory_limit: bytes, ..self }
    }

    /// The decompressed text without a byte order mark, for formats that have no rows. UTF-16 becomes UTF-8.
    ///
    /// # Errors
    /// `InvalidArgument` for an archive, or another format that is known not to be text.
    pub fn into_text(self) -> common::Result<Box<dyn Read + Send>> {
        let text = decompress(self.stream, Arc::default()).and_then(|(plain, _)| encoding::decode(plain, &ReadOptions::default()));
        Ok(Box::new(text.map_err(|fatal| fatal.of(&self.name))?))
    }
}

/// The decompressed bytes of `stream`, and whether it was compressed. `count` follows the stored bytes.
pub(crate) fn decompress(stream: Box<dyn Read + Send>, count: Arc<AtomicU64>) -> Result<(Buffer, bool), Fatal> {
    let mut stored = Buffer::new(Box::new(Counted { stream, count }));
    let (codec, decoder): (&'static str, Box<dyn Read + Send>) = match *stored.peek(MAGIC_BYTES)? {
        [0x1F, 0x8B, ..] => ("gzip", Box::new(flate2::read::MultiGzDecoder::new(stored))),
        // A frame, or the skippable frame that pzstd writes first.
        [0x28, 0xB5, 0x2F, 0xFD, ..] | [0x50..=0x5F, 0x2A, 0x4D, 0x18, ..] => {
            ("zstd", Box::new(zstd::stream::read::Decoder::new(stored).map_err(|e| Fatal::new(format!("cannot read zstd data: {e}")))?))
        }
        [b'B', b'Z', b'h', b'1'..=b'9', 0x31, 0x41, ..] | [b'B', b'Z', b'h', b'1'..=b'9', 0x17, 0x72, ..] => {
            ("bzip2", Box::new(bzip2::read::MultiBzDecoder::new(stored)))
        }
        _ => return Ok((supported(stored)?, false)),
    };
    Ok((supported(Buffer::new(Box::new(Decompressed { codec, decoder })))?, true))
}

fn supported(mut buffer: Buffer) -> Result<Buffer, Fatal> {
    let start = buffer.peek(MAGIC_BYTES)?;
    if let Some((_, what)) = UNSUPPORTED.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(Fatal::new(format!("the input is {what}")));
    }
    if start.starts_with(b"\x1F\x8B") {
        return Err(Fatal::new("the input is compressed twice: decompress it once"));
    }
    if start.get(257..262) == Some(b"ustar".as_slice()) && start[..257].contains(&0) {
        return Err(Fatal::new("the input is a tar archive: unpack it"));
    }
    Ok(buffer)
}

struct Counted {
    stream: Box<dyn Read + Send>,
    count: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.read(buffer)?;
        self.count.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

/// Names the codec in the errors of a decoder.
struct Decompressed {
    codec: &'static str,
    decoder: Box<dyn Read + Send>,
}

impl Read for Decompressed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder.read(buffer).map_err(|e| io::Error::other(format!("the {} data is truncated or corrupt ({e})", self.codec)))
    }
}
