//! Subscriptions: follows a change feed for a client that stays connected.
//!
//! A page is read when the client has taken the one before, so a slow client gets fewer and larger passes, and nothing is queued.
//! The token and the policy are checked for each page.

use super::authorized::TableReader;
use super::row_query::{RowParams, RowQuery};
use crate::app::App;
use crate::gate::Credential;
use access_policy::{PolicyKey, TableAccess};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use cluster_client::cdc::{ChangeFeed, FeedChange, FeedCursor};
use cluster_client::rows::json::JsonRows;
use common::metrics::{Gauge, gauge};
use common::row::{Columns, Row};
use common::schema::TableKind;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use futures::FutureExt;
use protocol::catalog::cuts::{CutId, OPEN, Track};
use query::authorization::change_feed;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Marks an encrypted cursor.
const SEALED: &str = "s.";
/// The subscriptions of one gateway.
const MAX_SUBSCRIPTIONS: i64 = 4_096;
/// The changes in one page.
pub const DEFAULT_PAGE_ROWS: usize = 1_000;
/// The longest time without a page.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How often a table without a first version is looked at.
const FIRST_VERSION_INTERVAL: Duration = Duration::from_millis(100);

static OPEN_SUBSCRIPTIONS: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_subscriptions", "Open subscriptions"));

/// Exports the gauge before its first use.
pub fn register_metrics() {
    LazyLock::force(&OPEN_SUBSCRIPTIONS);
}

/// A table's feed as the current request may read it.
pub struct OpenFeed {
    /// The table's rows under the caller's policy.
    pub reader: TableReader,
    /// Their changes.
    pub feed: ChangeFeed,
}

impl OpenFeed {
    /// `keys` is a query string that selects a key range, as in a read of rows. It may be empty.
    pub async fn of(app: &App, name: &str, keys: &str) -> Result<Self> {
        let reader = TableReader::open(app, name).await?;
        let feed = change_feed(&app.cluster, reader.rows.table(), reader.access())?;
        if keys.is_empty() {
            return Ok(Self { reader, feed });
        }
        let params = RowParams::with_inferred_key(reader.rows.table(), &reader.inferred_key(app), keys)?;
        let query = RowQuery::parse(&reader.rows, &params)?;
        if query.filters() || !params.has_only_keys() {
            return Err(Error::invalid("a feed selects rows only by their first key parts, and a prefix or bounds of the next one"));
        }
        Ok(Self { reader, feed: feed.within(query.spec.ranges) })
    }

    /// The position that a client has given: a cursor, `now`, or nothing for a snapshot.
    pub async fn position(&self, app: &App, cursor: Option<&str>) -> Result<FeedCursor> {
        match cursor {
            None => self.feed.snapshot_cursor().await,
            Some("now") => Ok(self.feed.cursor_at(app.cluster.snapshot(self.reader.rows.table()).await?)),
            Some(text) => decode_cursor(text, self.reader.restriction().map(TableAccess::key)),
        }
    }

    /// Reads a page, and moves the cursor past it.
    pub async fn read(&self, app: &App, cursor: &mut FeedCursor, limit: usize) -> Result<Page> {
        let (key, now) = (self.reader.restriction().map(TableAccess::key), app.cluster.clock().now());
        let is_new_pass = cursor.version().is_some();
        let start = self.feed.begin_pass(cursor).await?;
        let page = self.feed.read(&start, limit).await?;
        *cursor = page.cursor;
        let change = |change: FeedChange| match change {
            FeedChange::Upsert(row) => ("upsert", row),
            FeedChange::Delete(key) => ("delete", Row { key, cells: Vec::new() }),
        };
        Ok(Page {
            rows: self.reader.rows.clone(),
            changes: page.changes.into_iter().map(change).collect(),
            is_snapshot: page.is_snapshot,
            retry_cursor: encode_cursor(&start, key)?,
            cursor: encode_cursor(cursor, key)?,
            progress: cursor.version().map(|version| self.progress(app, version, is_new_pass.then_some(now))),
        })
    }

    /// `taken_at` is when the version was the newest, if that is known.
    fn progress(&self, app: &App, version: &VersionMap, taken_at: Option<Micros>) -> Progress {
        let (table, catalog) = (self.reader.rows.table(), app.cluster.catalog());
        if table.kind != TableKind::Derived {
            return Progress { version: None, cut: None, time: taken_at };
        }
        let mut spans = catalog.cuts.history(Track::Rows(table.id), OPEN);
        let span = spans.find(|span| span.contents.version == *version && span.contents.is_exact());
        let cut = span.map(|span| catalog.cuts.newest().min(span.until - 1));
        Progress { version: version.single().map(|version| version.0), cut, time: cut.and_then(|cut| catalog.cuts.time(cut)) }
    }
}

/// Consecutive changes of one pass.
pub struct Page {
    /// The table as the client sees it.
    pub rows: Arc<JsonRows>,
    /// `upsert` with a whole row, or `delete` with its key.
    pub changes: Vec<(&'static str, Row)>,
    /// Whether it is part of the initial snapshot.
    pub is_snapshot: bool,
    /// The position that returns this page again.
    pub retry_cursor: String,
    /// The position after it.
    pub cursor: String,
    /// Present if it ends its pass.
    pub progress: Option<Progress>,
}

impl Page {
    /// An opaque identity of a row.
    #[must_use]
    pub fn id_of(row: &Row) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(&row.key)
    }
}

/// What a client's copy equals at the end of a pass.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The version of a derived table.
    pub version: Option<u64>,
    /// The newest cut for which that version stands, if it is exact.
    pub cut: Option<CutId>,
    /// The time of that cut, or at which a raw table was read.
    pub time: Option<Micros>,
}

/// What a client subscribes to.
#[derive(Clone, Debug)]
pub struct Interest {
    /// `dataset.name`.
    pub table: String,
    /// A query string that selects a key range, or nothing.
    pub keys: String,
    /// A cursor, `now`, or `None` for a snapshot.
    pub cursor: Option<String>,
    /// The changes in one page.
    pub limit: usize,
}

/// One open subscription.
pub struct Subscription {
    app: Arc<App>,
    credential: Credential,
    interest: Interest,
    /// As of the last page.
    open: OpenFeed,
    /// `None` until its snapshot begins.
    cursor: Option<FeedCursor>,
    next_heartbeat: Instant,
}

impl Subscription {
    /// Checks the rights and the cursor, within the request's context.
    pub(crate) async fn open(app: Arc<App>, credential: Credential, interest: Interest) -> Result<Self> {
        let (open, mut cursor) = (OpenFeed::of(&app, &interest.table, &interest.keys).await?, None);
        if let Some(text) = &interest.cursor {
            cursor = Some(open.feed.begin_pass(&open.position(&app, Some(text)).await?).await?);
        }
        OPEN_SUBSCRIPTIONS.inc();
        let subscription = Self { app, credential, interest, open, cursor, next_heartbeat: Instant::now() };
        if OPEN_SUBSCRIPTIONS.get() > MAX_SUBSCRIPTIONS {
            return Err(Error::exhausted(format!("this gateway has {MAX_SUBSCRIPTIONS} subscriptions: use another one"), HEARTBEAT));
        }
        Ok(subscription)
    }

    /// The next page with changes, or after a second one without. `None` after a second in which the table had no first version.
    ///
    /// # Errors
    /// `ChangesLost` if the client must begin again with a snapshot. After `Unavailable`, it can resume at its last cursor.
    pub async fn next(&mut self) -> Result<Option<Page>> {
        let (gate, stop) =
            self.app.subscriptions.clone().ok_or_else(|| Error::unavailable("this process serves no subscriptions: ask a gateway"))?;
        let credential = self.credential.clone();
        loop {
            let changed = match &self.cursor {
                Some(cursor) => self.open.feed.changed(cursor).boxed(),
                None => tokio::time::sleep(FIRST_VERSION_INTERVAL).boxed(),
            };
            if stop.run_until_cancelled(timeout_at(self.next_heartbeat, changed)).await.is_none() {
                return Err(Error::unavailable("this gateway is stopping: resume the subscription at another one"));
            }
            let ends_pass = self.cursor.as_ref().is_none_or(|cursor| cursor.version().is_none());
            let page = gate.resume("subscribe", &credential, self.read().boxed()).await?;
            if page.as_ref().is_some_and(|page| ends_pass || !page.changes.is_empty()) || self.next_heartbeat <= Instant::now() {
                self.next_heartbeat = Instant::now() + HEARTBEAT;
                return Ok(page);
            }
        }
    }

    async fn read(&mut self) -> Result<Option<Page>> {
        self.open = OpenFeed::of(&self.app, &self.interest.table, &self.interest.keys).await?;
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            None if cluster_client::incomplete(&self.app.cluster.catalog(), self.open.reader.rows.table()).is_some() => return Ok(None),
            none => none.insert(self.open.position(&self.app, None).await?),
        };
        let page = self.open.read(&self.app, cursor, self.interest.limit).await?;
        if !page.changes.is_empty() {
            self.open.reader.audit(&Columns::All);
        }
        Ok(Some(page))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        OPEN_SUBSCRIPTIONS.dec();
    }
}

fn encode_cursor(cursor: &FeedCursor, key: Option<&PolicyKey>) -> Result<String> {
    Ok(match key {
        Some(key) => format!("{SEALED}{}", BASE64_URL_SAFE_NO_PAD.encode(key.seal(cursor.encode(), rand::random())?)),
        None => BASE64_URL_SAFE_NO_PAD.encode(cursor.encode()),
    })
}

fn decode_cursor(text: &str, key: Option<&PolicyKey>) -> Result<FeedCursor> {
    let bytes = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
    match (text.strip_prefix(SEALED), key) {
        (None, None) => FeedCursor::decode(&bytes(text)),
        (Some(sealed), Some(key)) => FeedCursor::decode(&key.open(bytes(sealed)).unwrap_or_default()),
        _ => Err(Error::changes_lost("the cursor was issued under another access policy: begin a new snapshot")),
    }
}
