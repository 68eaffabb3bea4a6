//! Backup documents: two lines of JSON. The first has the format version and the CRC-32C of the second.

use common::{Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Header {
    stele_backup: u32,
    crc32c: u32,
}

pub(super) fn encode(format: u32, content: &impl Serialize) -> Result<Vec<u8>> {
    let wrong = |e: serde_json::Error| Error::internal(format!("cannot encode the backup document: {e}"));
    let document = serde_json::to_vec(content).map_err(wrong)?;
    let mut out = serde_json::to_vec(&Header { stele_backup: format, crc32c: crc32c::crc32c(&document) }).map_err(wrong)?;
    out.push(b'\n');
    out.extend(document);
    Ok(out)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], formats: &[u32]) -> Result<T> {
    let at = bytes.iter().position(|b| *b == b'\n').ok_or_else(|| Error::corrupt("it has no second line"))?;
    let (head, document) = (&bytes[..at], &bytes[at + 1..]);
    let head: Header = serde_json::from_slice(head).map_err(|e| Error::corrupt(format!("its first line does not decode: {e}")))?;
    if !formats.contains(&head.stele_backup) {
        return Err(Error::corrupt(format!("backup format {}, this build reads {formats:?} here", head.stele_backup)));
    }
    if crc32c::crc32c(document) != head.crc32c {
        return Err(Error::corrupt("checksum mismatch"));
    }
    serde_json::from_slice(document).map_err(|e| Error::corrupt(format!("it does not decode: {e}")))
}
