//! Pages and their keys in the containing SSTable.

use series_model::binary::Reader;
use series_model::{Error, Result};

/// The first byte of a page.
pub(super) const VERSION: u8 = 1;
/// The first byte of a block with composite values.
pub(super) const COMPOSITES_VERSION: u8 = 2;
/// The first byte of a block with roll-ups.
pub(super) const ROLLUPS_VERSION: u8 = 3;

/// Checks the version of a page and returns a reader of the rest.
pub(super) fn open(page: &[u8]) -> Result<Reader<'_>> {
    page.strip_prefix(&[VERSION]).map(Reader).ok_or_else(|| Error::corrupt("unknown page version"))
}

/// Identifies a page within its file. Pages are written in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PageId {
    /// A block of series, numbered from 0.
    Block(u32),
    /// A page of the label index, numbered from 0.
    Postings(u32),
    /// The directory.
    Directory,
}

impl PageId {
    /// A key that sorts as the ids do.
    pub fn key(self) -> [u8; 5] {
        let (kind, number) = match self {
            Self::Block(number) => (1, number),
            Self::Postings(number) => (2, number),
            Self::Directory => (3, 0),
        };
        let [a, b, c, d] = number.to_be_bytes();
        [kind, a, b, c, d]
    }

    /// The inverse of [`Self::key`].
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let (kind, number) = key.split_first()?;
        match (kind, u32::from_be_bytes(number.try_into().ok()?)) {
            (1, number) => Some(Self::Block(number)),
            (2, number) => Some(Self::Postings(number)),
            (3, 0) => Some(Self::Directory),
            _ => None,
        }
    }
}

/// An encoded page. It is already compressed, and its container must checksum it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The page's place in the file.
    pub id: PageId,
    /// The contents.
    pub bytes: Vec<u8>,
}
