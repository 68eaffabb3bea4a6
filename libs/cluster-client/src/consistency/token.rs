//! Version tokens, for read-your-writes: the seqs that a read replica must have reached.
//!
//! A token needs no key ranges. The successor of a split or merged tablet begins with all its writes, and so do that successor's
//! replicas. A reader whose catalog is older than the token may not know of the successor, and asks the owner.

use crate::Cluster;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common::envelope::{self, Magic};
use common::ids::{Seq, TabletId};
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use protocol::catalog::{Catalog, history};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAGIC: Magic = *b"STVT";
const FORMAT: u16 = 1;
/// The tablets in the text of a token, which then has less than 4 KiB. A token with more sends reads to the owners.
const MAX_TABLETS: usize = 200;

/// A set of acknowledged writes. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionToken {
    /// The version of a catalog that knows of all these tablets.
    catalog: u64,
    seqs: BTreeMap<TabletId, Seq>,
}

impl VersionToken {
    /// The token that no replica satisfies. It covers all writes, and reveals nothing about them.
    pub const STRONG: Self = Self { catalog: u64::MAX, seqs: BTreeMap::new() };

    /// Reads the text of a token. `new` is the empty token.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "new" => Some(Self::default()),
            "strong" => Some(Self::STRONG),
            _ => envelope::decode(MAGIC, FORMAT, &URL_SAFE_NO_PAD.decode(text).ok()?).ok(),
        }
    }

    /// The text for clients.
    #[must_use]
    pub fn text(&self) -> String {
        let is_exact = self.catalog != u64::MAX && self.seqs.len() <= MAX_TABLETS;
        envelope::encode(MAGIC, FORMAT, self)
            .ok()
            .filter(|_| is_exact)
            .map_or_else(|| "strong".into(), |bytes| URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Checks that no table of the token has lost acknowledged writes since the token was issued.
    ///
    /// # Errors
    /// `SnapshotTooOld`.
    pub fn check_history(&self, catalog: &Catalog) -> Result<()> {
        let is_later = |key: &str| catalog.record(key).is_some_and(|record| record.version > self.catalog);
        let mut tables = self.seqs.keys().filter_map(|id| Some(catalog.tablets.get(*id)?.table));
        let cause = if !self.seqs.is_empty() && is_later(history::CLUSTER) {
            "the cluster was restored"
        } else if tables.any(|table| is_later(&history::table_key(table))) {
            "a WAL was given up"
        } else {
            return Ok(());
        };
        let message = format!("the writes of this version token may be lost, because {cause}: check them, and start with a new token");
        Err(Error::new(ErrorKind::SnapshotTooOld, message))
    }

    /// Adds the writes of another token, and forgets the tablets that have ended.
    pub fn merge(&mut self, other: &Self, catalog: &Catalog) {
        self.catalog = self.catalog.max(other.catalog);
        for (tablet, seq) in &other.seqs {
            let known = self.seqs.entry(*tablet).or_default();
            *known = (*known).max(*seq);
        }
        if self.catalog <= catalog.version && self.seqs.keys().any(|tablet| catalog.tablets.get(*tablet).is_none()) {
            self.seqs.retain(|tablet, _| catalog.tablets.get(*tablet).is_some());
            self.catalog = catalog.version;
        }
    }

    /// Keeps only the writes to some tables.
    pub fn retain(&mut self, catalog: &Catalog, keeps: impl Fn(&Table) -> bool) {
        self.merge(&Self::default(), catalog);
        self.seqs.retain(|id, _| catalog.tablets.get(*id).and_then(|tablet| catalog.tables.stored(tablet.table)).is_some_and(|t| keeps(t)));
    }

    /// The seq that a replica must have reached. `None` if only the owner may answer.
    pub(super) fn min_seq(&self, catalog: &Catalog, tablet: TabletId) -> Option<Seq> {
        (self.catalog <= catalog.version).then(|| self.seqs.get(&tablet).copied().unwrap_or_default())
    }
}

/// A position among the acknowledged writes of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteMark(u64);

/// The highest seq that each tablet has acknowledged to this process. Locked for one update or one pass.
#[derive(Debug, Default)]
pub(crate) struct WrittenSeqs(Mutex<Written>);

#[derive(Debug, Default)]
struct Written {
    last: WriteMark,
    tablets: BTreeMap<TabletId, (Seq, WriteMark)>,
}

impl Cluster {
    /// Every path that writes rows calls this before it returns.
    pub(crate) fn note_write(&self, tablet: TabletId, seq: Option<u64>) {
        let Some(seq) = seq else { return };
        let Written { last, tablets } = &mut *self.written.0.lock();
        last.0 += 1;
        let known = tablets.get(&tablet).map(|(seq, _)| *seq);
        tablets.insert(tablet, (known.unwrap_or_default().max(Seq(seq)), *last));
        if known.is_none() && tablets.len().is_power_of_two() {
            let catalog = self.catalog();
            tablets.retain(|id, _| catalog.tablets.get(*id).is_some());
        }
    }

    /// The position before all writes that begin from now on.
    #[must_use]
    pub fn write_mark(&self) -> WriteMark {
        self.written.0.lock().last
    }

    /// A token of all writes that were acknowledged to this process after `mark`, including those of other requests.
    #[must_use]
    pub fn written_since(&self, mark: WriteMark) -> VersionToken {
        let seqs = self.written.0.lock().tablets.iter().filter(|(_, (_, at))| *at > mark).map(|(id, (seq, _))| (*id, *seq)).collect();
        VersionToken { seqs, catalog: self.catalog_version() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::time::Micros;
    use protocol::catalog::{Record, RecordValue};
    use std::sync::Arc;

    fn token(tablets: u64) -> VersionToken {
        VersionToken { catalog: 7, seqs: (0..tablets).map(|id| (TabletId(1 << 30 | id), Seq(1 << 60))).collect() }
    }

    #[test]
    fn a_token_with_writes_from_before_a_cluster_restore_is_refused() {
        let restored_at = |version: u64| {
            let record = Record { key: history::CLUSTER.to_owned(), value: RecordValue("{}".to_owned()), version, written_at: Micros(1) };
            let mut catalog = Catalog::default();
            catalog.records.insert(record.key.clone(), Arc::new(record));
            catalog
        };
        assert_eq!(token(1).check_history(&restored_at(8)).unwrap_err().kind, ErrorKind::SnapshotTooOld);
        assert!(token(1).check_history(&restored_at(7)).is_ok());
        assert!(VersionToken::default().check_history(&restored_at(8)).is_ok());
    }

    #[test]
    fn the_text_of_a_token_is_bounded() {
        let (largest, larger) = (token(MAX_TABLETS as u64), token(MAX_TABLETS as u64 + 1));
        assert!(largest.text().len() < 4096);
        assert_eq!(VersionToken::parse(&largest.text()), Some(largest));
        assert_eq!(VersionToken::parse(&larger.text()), Some(VersionToken::STRONG));
    }

    #[test]
    fn a_reader_with_an_older_catalog_asks_the_owner() {
        let at = |version| token(1).min_seq(&Catalog { version, ..Catalog::default() }, TabletId(1 << 30));
        assert_eq!((at(6), at(7)), (None, Some(Seq(1 << 60))));
    }
}
