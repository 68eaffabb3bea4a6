//! Document formats: the version number with which a runner rejects an artifact that it would misread.
//!
//! Decoding ignores unknown fields. A field that changes how a table is computed therefore needs a new format.

use common::{Error, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The format of new documents. A document of a lower format lacks only fields that have a default.
pub const FORMAT: u32 = 6;

/// Decodes a document, unless its format is newer than [`FORMAT`].
pub(super) fn decode<T: DeserializeOwned>(document: &str) -> Result<T> {
    #[derive(Deserialize)]
    struct Head {
        format: u32,
    }
    let wrong = |e| Error::corrupt(format!("a compiled definition does not decode: {e}"));
    let Head { format } = serde_json::from_str(document).map_err(wrong)?;
    if format > FORMAT {
        return Err(Error::refused(format!("a compiled definition has format {format}, this version reads up to {FORMAT}: upgrade it")));
    }
    serde_json::from_str(document).map_err(wrong)
}
