//! X.509 certificates: the fields that rustls does not expose. Nothing is verified here.

const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// A DER value.
#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    /// With its tag and length.
    whole: &'a [u8],
    content: &'a [u8],
}

/// The values in `input`, up to the first malformed one.
fn elements(mut input: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let (tag, first) = (*input.first()?, *input.get(1)?);
        let (header, length) = match first {
            0..=0x7f => (2, usize::from(first)),
            0x81..=0x83 => {
                let header = 2 + usize::from(first & 0x7f);
                (header, input.get(2..header)?.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte)))
            }
            _ => return None,
        };
        let (whole, rest) = input.split_at_checked(header + length)?;
        input = rest;
        Some(Element { tag, whole, content: &whole[header..] })
    })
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
        let signed = elements(elements(der).next().filter(|outer| outer.tag == SEQUENCE)?.content).next()?;
        let fields: Vec<_> = elements(signed.content).skip_while(|field| field.tag == VERSION).collect();
        let [_serial, algorithm, _issuer, _validity, subject, key, ..] = fields[..] else { return None };
        let common_name = elements(subject.content).flat_map(|set| elements(set.content)).find_map(|attribute| {
            let mut parts = elements(attribute.content);
            parts.next().filter(|id| id.content == COMMON_NAME)?;
            str::from_utf8(parts.next()?.content).ok()
        });
        Some(Self { signature_algorithm: elements(algorithm.content).next()?.content, public_key: key.whole, common_name })
    }
}
