//! X.509 certificates: the fields that rustls does not expose. Nothing is verified here.
//!
//! Other fields are not decoded, because databases often have self-signed certificates that violate RFC 5280.

use x509_cert::der::{AnyRef, Decode, Reader, SliceReader};

const VERSION_TAG: u8 = 0xa0;
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

fn content(der: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(der).ok().map(AnyRef::value)
}

/// The members of a sequence or a set, up to the first malformed one.
fn members(der: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = content(der).and_then(|content| SliceReader::new(content).ok());
    std::iter::from_fn(move || reader.as_mut()?.tlv_bytes().ok())
}

/// The parts of a certificate of any version.
#[derive(Clone, Copy, Debug)]
pub struct Certificate<'a> {
    /// The object identifier of the issuer's signature algorithm, as DER content.
    pub signature_algorithm: &'a [u8],
    /// The `SubjectPublicKeyInfo`, as DER.
    pub public_key: &'a [u8],
    /// The subject's first common name.
    pub common_name: Option<&'a str>,
}

impl<'a> Certificate<'a> {
    /// `None` if `der` is not a certificate.
    #[must_use]
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let fields: Vec<_> = members(members(der).next()?).skip_while(|field| field.starts_with(&[VERSION_TAG])).collect();
        let [_serial, algorithm, _issuer, _validity, subject, public_key, ..] = fields[..] else { return None };
        let common_name = members(subject).flat_map(members).find_map(|attribute| {
            let mut parts = members(attribute).map_while(content);
            parts.next().filter(|id| *id == COMMON_NAME)?;
            str::from_utf8(parts.next()?).ok()
        });
        Some(Self { signature_algorithm: content(members(algorithm).next()?)?, public_key, common_name })
    }
}
