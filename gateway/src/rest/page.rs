use access_policy::PolicyKey;
use base64::Engine;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use bytes::Bytes;
use cluster_client::rows::values::BASE64;
use common::ids::TableId;
use common::version::VersionMap;
use common::{Error, Result};
use protocol::catalog::Catalog;
use protocol::catalog::history::History;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::URL_SAFE, NO_PAD);

/// Where the next page of a read begins, and at which version all its pages are read. Opaque to clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PageToken {
    /// The table that the read began with.
    table: TableId,
    /// The history that `version` belongs to.
    #[serde(default)]
    history: History,
    /// Of the read's parameters: a token goes on with its own read only.
    query: String,
    /// The snapshot.
    pub version: VersionMap,
    /// The last key that was given out.
    pub after: Bytes,
}

impl PageToken {
    /// A token of the read of `table` with these parameters.
    #[must_use]
    pub fn new(table: TableId, history: History, params: &[(String, Vec<u8>)], version: VersionMap, after: Bytes) -> Self {
        Self { table, history, query: fingerprint(params), version, after }
    }

    /// The text for clients. With a key it is encrypted, because its version has tablet boundaries and write counts.
    ///
    /// # Errors
    /// `Internal` if it does not encode.
    pub fn encode(&self, key: Option<&PolicyKey>) -> Result<String> {
        let json = serde_json::to_vec(self).map_err(|e| Error::internal(format!("a page token does not encode: {e}")))?;
        Ok(URL_SAFE.encode(match key {
            Some(key) => key.seal(json, rand::random())?,
            None => json,
        }))
    }

    /// Reads a client's token.
    ///
    /// # Errors
    /// `InvalidArgument` for a text that is none, or is of another read.
    pub fn decode(text: &str, table: TableId, params: &[(String, Vec<u8>)], key: Option<&PolicyKey>) -> Result<Self> {
        let wrong = || Error::invalid("page_token is invalid: pass next_page_token unchanged");
        let json = URL_SAFE.decode(text).map_err(|_| wrong())?;
        let json = match key {
            Some(key) => key.open(json).ok_or_else(wrong)?,
            None => json,
        };
        let token: Self = serde_json::from_slice(&json).map_err(|_| wrong())?;
        if (token.table, token.query.as_str()) != (table, fingerprint(params).as_str()) {
            return Err(Error::invalid("page_token belongs to another read: repeat the parameters that it came from"));
        }
        Ok(token)
    }

    /// Checks that the table still has the token's version.
    ///
    /// # Errors
    /// `SnapshotTooOld` after a restore.
    pub fn check_history(&self, catalog: &Catalog) -> Result<()> {
        if self.history.continues_in(catalog, self.table) {
            return Ok(());
        }
        Err(Error::snapshot_too_old("page_token is from before a restore, or of another cluster: read again from the first page"))
    }
}

/// Of the parameters that decide which rows a read gives, in any order.
fn fingerprint(params: &[(String, Vec<u8>)]) -> String {
    let mut counted: Vec<_> = params.iter().collect();
    counted.sort();
    let mut hash = Sha256::new();
    for (name, value) in counted {
        for text in [name.as_bytes(), value.as_slice()] {
            hash.update((text.len() as u64).to_be_bytes());
            hash.update(text);
        }
    }
    BASE64.encode(&hash.finalize()[..12])
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Seq;

    #[test]
    fn a_token_goes_on_with_its_own_read_only() {
        let params = |text: &[(&str, &str)]| text.iter().map(|(n, v)| ((*n).to_owned(), v.as_bytes().to_vec())).collect::<Vec<_>>();
        let read = params(&[("user", "u"), ("from", "2016")]);
        let token =
            PageToken::new(TableId(3), History { lineage: 5, start: 6 }, &read, VersionMap::whole(Seq(9)), Bytes::from_static(&[0, 255]));
        let text = token.encode(None).unwrap();
        assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_')), "{text}");
        let same = params(&[("from", "2016"), ("user", "u")]);
        assert_eq!(PageToken::decode(&text, TableId(3), &same, None).unwrap(), token);
        assert!(PageToken::decode(&text, TableId(4), &same, None).is_err());
        assert!(PageToken::decode(&text, TableId(3), &params(&[("user", "v"), ("from", "2016")]), None).is_err());
        assert!(PageToken::decode("nonsense!", TableId(3), &same, None).is_err());
    }
}
