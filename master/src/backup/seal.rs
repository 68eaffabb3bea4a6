//! Sealed objects: metadata that is compressed with zstd, and encrypted with AES-256-GCM if the operator has a key.

use bytes::Bytes;
use common::envelope::{self, Magic};
use common::{Error, Result};
use ring::{aead, digest, hkdf};
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::path::Path;

const MAGIC: Magic = *b"STBK";
const FORMAT: u16 = 1;
const MIN_SECRET_BYTES: usize = 32;
const COMPRESSION_LEVEL: i32 = 3;
/// The binary logarithms of the smallest and the largest distance of a match.
const WINDOW_LOGS: (u32, u32) = (20, 30);

#[derive(Serialize, Deserialize)]
struct Sealed {
    /// The fingerprint of the key, and the salt from which this object's own key is derived.
    encryption: Option<([u8; 8], [u8; 32])>,
    data: Bytes,
}

/// The operator's secret, if there is one.
#[derive(Clone, Default)]
pub(crate) struct Key(Option<Bytes>);

impl Key {
    pub(crate) fn load(file: Option<&Path>) -> Result<Self> {
        let Some(file) = file else { return Ok(Self(None)) };
        let wrong = |why: &dyn std::fmt::Display| Error::refused(format!("backup_key_file '{}': {why}", file.display()));
        let secret = std::fs::read(file).map_err(|e| wrong(&e))?;
        match secret.trim_ascii() {
            short if short.len() < MIN_SECRET_BYTES => {
                Err(wrong(&format!("it needs at least {MIN_SECRET_BYTES} bytes: make one with `openssl rand -base64 32`")))
            }
            secret => Ok(Self(Some(Bytes::copy_from_slice(secret)))),
        }
    }

    /// Seals `plain`. Parts that `base` has too take almost no space, and opening then needs the same `base`.
    pub(crate) fn seal(&self, plain: &[u8], base: &[u8]) -> Result<Bytes> {
        let mut data = compress(plain, base).map_err(|e| Error::internal(format!("cannot compress backup metadata: {e}")))?;
        let mut encryption = None;
        if let Some(secret) = &self.0 {
            let salt: [u8; 32] = rand::random();
            let sealed = cipher(secret, &salt)?.seal_in_place_append_tag(nonce(), aead::Aad::empty(), &mut data);
            sealed.map_err(|_| Error::internal("cannot encrypt backup metadata"))?;
            encryption = Some((fingerprint(secret), salt));
        }
        envelope::encode(MAGIC, FORMAT, &Sealed { encryption, data: data.into() }).map(Bytes::from)
    }

    /// The content of a sealed object. `FailedPrecondition` for a missing or wrong key, and `Corrupt` for damage.
    pub(crate) fn open(&self, bytes: &[u8], base: &[u8]) -> Result<Vec<u8>> {
        let Sealed { encryption, data } = envelope::decode(MAGIC, FORMAT, bytes)?;
        let mut data = Vec::from(data);
        if let Some((known, salt)) = encryption {
            let secret = self.0.as_ref().ok_or_else(|| Error::refused("it is encrypted: name its key with the setting backup_key_file"))?;
            if fingerprint(secret) != known {
                return Err(Error::refused("it was encrypted with another key: correct the setting backup_key_file"));
            }
            let opened = cipher(secret, &salt)?.open_in_place(nonce(), aead::Aad::empty(), &mut data).map(|plain| plain.len());
            data.truncate(opened.map_err(|_| Error::corrupt("it does not decrypt"))?);
        }
        decompress(&data, base).map_err(|e| Error::corrupt(format!("it does not decompress: {e}")))
    }
}

fn fingerprint(secret: &[u8]) -> [u8; 8] {
    let hash = digest::digest(&digest::SHA256, &[&b"stele backup key\0"[..], secret].concat());
    std::array::from_fn(|at| hash.as_ref()[at])
}

fn cipher(secret: &[u8], salt: &[u8]) -> Result<aead::LessSafeKey> {
    let (extracted, info) = (hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(secret), [&b"stele backup"[..]]);
    let key = extracted.expand(&info, &aead::AES_256_GCM).map_err(|_| Error::internal("cannot derive a key"))?;
    Ok(aead::LessSafeKey::new(aead::UnboundKey::from(key)))
}

/// Each object has its own key, so the nonce need not vary.
fn nonce() -> aead::Nonce {
    aead::Nonce::assume_unique_for_key([0; aead::NONCE_LEN])
}

fn compress(plain: &[u8], base: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::Encoder::with_ref_prefix(Vec::new(), COMPRESSION_LEVEL, base)?;
    if !base.is_empty() {
        encoder.window_log(((base.len() + plain.len()).ilog2() + 1).clamp(WINDOW_LOGS.0, WINDOW_LOGS.1))?;
        encoder.long_distance_matching(true)?;
    }
    encoder.include_checksum(true)?;
    encoder.write_all(plain)?;
    encoder.finish()
}

fn decompress(data: &[u8], base: &[u8]) -> io::Result<Vec<u8>> {
    let (mut decoder, mut plain) = (zstd::Decoder::with_ref_prefix(data, base)?, Vec::new());
    decoder.window_log_max(WINDOW_LOGS.1)?;
    decoder.read_to_end(&mut plain)?;
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    fn key(secret: &'static str) -> Key {
        Key(Some(Bytes::from_static(secret.as_bytes())))
    }

    #[test]
    fn only_the_same_key_opens_an_object_and_every_changed_byte_is_noticed() {
        let sealed = key("one").seal(b"a token's hash", b"").unwrap();
        assert!(!sealed.windows(5).any(|window| window == b"token"));
        assert_eq!(key("one").open(&sealed, b"").unwrap(), b"a token's hash");
        for other in [key("two"), Key::default()] {
            assert_eq!(other.open(&sealed, b"").unwrap_err().kind, ErrorKind::FailedPrecondition);
        }
        for at in 0..sealed.len() {
            let mut damaged = sealed.to_vec();
            damaged[at] ^= 1;
            assert_eq!(key("one").open(&damaged, b"").unwrap_err().kind, ErrorKind::Corrupt, "byte {at}");
        }
    }

    #[test]
    fn a_small_change_of_a_large_base_is_small() {
        let base: Vec<u8> = (0..4 << 20).map(|_| rand::random()).collect();
        let changed = [&base[..1000], &b"new"[..], &base[1000..]].concat();
        let sealed = Key::default().seal(&changed, &base).unwrap();
        assert!(sealed.len() < base.len() / 100, "{}", sealed.len());
        assert!(Key::default().open(&sealed, &base).unwrap() == changed);
        assert!(Key::default().open(&sealed, b"").is_err());
    }

    #[test]
    fn objects_of_format_1_open() {
        let golden = include_bytes!("../../testdata/sealed-v1");
        assert_eq!(key("golden").open(golden, b"").unwrap(), b"sealed");
    }
}
