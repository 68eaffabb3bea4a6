//! Roles of row key parts: declared by the user, appended to complete the unique key, or a salt that spreads rows over key ranges.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a key part exists. Raw tables have only declared parts and a salt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartRole {
    /// Its author has put it there, or it is the hidden tie-break.
    #[default]
    Declared,
    /// A column of the unique key that the declared parts lack. It follows them, and a read of one row may leave it out.
    Unique,
    /// A hidden int64 in front of all others.
    Salt(Salt),
}

impl PartRole {
    /// Whether it is [`Self::Declared`].
    #[must_use]
    pub fn is_declared(&self) -> bool {
        *self == Self::Declared
    }
}

/// Spreads rows that would be neighbours over several key ranges, by a hash of one key part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salt {
    /// The key part that is hashed.
    pub column: String,
    /// 2 to [`Self::MAX_BUCKETS`].
    pub buckets: u16,
}

impl Salt {
    /// A read that does not name the hashed part asks each bucket.
    pub const MAX_BUCKETS: u16 = 256;
    /// How its words begin.
    pub const OPENING: &str = "salt(";

    /// Reads `salt(column, n)`.
    ///
    /// # Errors
    /// A sentence that says what to write.
    pub fn parse(text: &str) -> Result<Self, String> {
        let read = || {
            let (column, buckets) = text.strip_prefix(Self::OPENING)?.strip_suffix(')')?.split_once(',')?;
            let buckets = buckets.trim().parse().ok().filter(|n| (2..=Self::MAX_BUCKETS).contains(n))?;
            Some(Self { column: column.trim().to_owned(), buckets })
        };
        read().ok_or_else(|| format!("'{text}': write salt(column, n), with 2 to {} buckets", Self::MAX_BUCKETS))
    }

    /// The bucket of a value, [encoded](crate::key::PartCodec::encode): its CRC-32C, modulo the buckets.
    #[must_use]
    pub fn bucket(&self, encoded: &[u8]) -> i64 {
        i64::from(crc32c::crc32c(encoded) % u32::from(self.buckets))
    }
}

impl fmt::Display for Salt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{},{})", Self::OPENING, self.column, self.buckets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_those_that_stored_keys_have() {
        let salt = Salt::parse("salt(user_id, 256)").unwrap();
        assert_eq!(salt.bucket(b"123456789"), 0x83);
        assert_eq!(Salt::parse(&salt.to_string()), Ok(salt));
        assert!(["salt(a)", "salt(a, 1)", "salt(a, 257)", "salt(a, 8"].iter().all(|text| Salt::parse(text).is_err()));
    }
}
