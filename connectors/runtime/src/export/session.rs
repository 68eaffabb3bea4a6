//! One attempt of an export: chooses each pass, and sends its batches to an acquired target.

use super::checkpoint::{Checkpoint, shape};
use super::convert::{Converter, Page};
use super::ownership::CALL_TIMEOUT;
use super::throttle::Throttle;
use super::view::{Head, Reader, View};
use crate::dead_letters::DeadLetters;
use crate::worker::{Context, within};
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind};
use connector_api::export::{Batch, Schema, Target};
use connector_api::{Failure, FailureKind, Result};
use protocol::catalog::{RecordWrite, feed_holds};
use protocol::connectors::ConnectorState;
use protocol::connectors::export::{ERASURE_DELIVERED, consumer, erasure_token, holds};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The last batch of a large pass can merge or sweep the whole target.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How often an idle export updates its lag and checks its policy.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// How often it compares the target's checkpoint with its own.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Expiry by `keep` sends no deletes, so such a table gets this many snapshots in each retention period, within the bounds below.
const SNAPSHOTS_PER_RETENTION: u32 = 10;
const MIN_EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
const MAX_EXPIRY_INTERVAL: Duration = Duration::from_secs(86_400);

pub(super) struct Session<'a> {
    context: &'a Context,
    reader: Reader<'a>,
    target: Box<dyn Target>,
    schema: Schema,
    shape: String,
    letters: DeadLetters,
    throttle: Throttle,
    /// What the target has stored.
    stored: Option<Checkpoint>,
    /// Whether `stored` cannot be continued.
    is_lost: bool,
    /// When this session chose the version of the current pass. `None` for the pass of an earlier session.
    began: Option<Micros>,
    last_contact: Instant,
}

impl<'a> Session<'a> {
    pub async fn start(context: &'a Context, reader: Reader<'a>, mut target: Box<dyn Target>, schema: Schema) -> Result<Self> {
        let stored = read_checkpoint(target.as_mut()).await?;
        let shape = shape(&schema, context.control.resnapshots.get(&reader.table).copied());
        // A target is ahead of a cluster that was restored from a backup.
        let published = reader.head(&context.cluster.catalog()).version;
        let is_lost = stored.as_ref().is_some_and(|stored| stored.shape != shape || stored.version > published);
        let (letters, throttle) = (DeadLetters::open(context).await?, Throttle::new(reader.settings.max_rows_per_second));
        Ok(Self { context, reader, target, schema, shape, letters, throttle, stored, is_lost, began: None, last_contact: Instant::now() })
    }

    /// Returns when the target must be opened again.
    pub async fn run(mut self) -> Result<()> {
        loop {
            let (now, view) = (self.context.cluster.clock().now(), self.reader.view()?);
            if view.schema != self.schema || self.target_has_changed().await? {
                return Ok(());
            }
            self.context.claim.report(|report| report.warnings = view.warnings());
            match self.step(&view, now).await {
                Err(failure) if failure.kind == FailureKind::HistoryLost && !self.is_lost => {
                    tracing::info!(connector = %self.context.connector.id, reason = %failure, "an export takes a new snapshot");
                    self.is_lost = true;
                }
                outcome => outcome?,
            }
        }
    }

    async fn target_has_changed(&mut self) -> Result<bool> {
        if self.last_contact.elapsed() < PROBE_INTERVAL {
            return Ok(false);
        }
        self.last_contact = Instant::now();
        Ok(read_checkpoint(self.target.as_mut()).await? != self.stored)
    }

    /// Sends one batch, or waits for work. `view` was resolved at `now`.
    async fn step(&mut self, view: &View, now: Micros) -> Result<()> {
        let Some(stored) = self.stored.clone().filter(|_| !self.is_lost) else {
            let has_nothing = self.stored.is_none() && view.head.version == 0;
            return if has_nothing { self.idle(view.head, Some(now)).await } else { self.begin_pass(view, None, now).await };
        };
        self.hold(view, &stored).await?;
        if !stored.is_complete() {
            let page = self.read(view, &stored).await?;
            return self.write(stored, page).await;
        }
        let is_erasing = view.head.erasure != stored.erasure;
        if (is_erasing && self.target.keeps_old_rows()) || self.target.wants_snapshot() || is_expiry_due(view, &stored, now) {
            return self.begin_pass(view, None, now).await;
        }
        let is_behind = view.head.version > stored.version;
        let is_due = self.reader.settings.interval.is_none_or(|interval| Micros(stored.stamp).after(interval) <= now);
        if is_erasing || (is_behind && is_due) {
            return self.begin_pass(view, Some(&stored), now).await;
        }
        self.idle(view.head, (!is_behind).then_some(now)).await
    }

    /// Sends the first batch of the changes after `base`, or of a snapshot.
    async fn begin_pass(&mut self, view: &View, base: Option<&Checkpoint>, now: Micros) -> Result<()> {
        let (whole, Head { version, erasure, .. }) = (|version| VersionMap::whole(Seq(version)), view.head);
        let cursor = match base {
            Some(base) => view.feed.cursor_between(whole(base.version), whole(version)),
            None => view.feed.snapshot_cursor().await?,
        };
        // The policy of `view` may not cover the rows of a later version.
        if base.is_none() && self.reader.head(&self.context.cluster.catalog()) != view.head {
            return Ok(());
        }
        let stamp = self.stored.as_ref().map_or(now.0, |stored| now.0.max(stored.stamp.saturating_add(2)));
        let (base, snapshot_stamp) = base.map_or((None, stamp), |base| (Some(base.version), base.snapshot_stamp));
        let start = Checkpoint { version, base, stamp, snapshot_stamp, batches: 0, rows: 0, shape: self.shape.clone(), erasure, cursor };
        self.began = Some(now);
        if base.is_none() {
            self.hold(view, &start).await?;
            release_holds(self.context, Some(view.table.id)).await?;
        }
        let page = self.read(view, &start).await?;
        within(CALL_TIMEOUT, self.target.begin(start.pass(), &start.encode())).await?;
        self.write(start, page).await
    }

    /// Keeps the history after a checkpoint. It also notices a replaced table and a changed policy.
    async fn hold(&self, view: &View, checkpoint: &Checkpoint) -> Result<()> {
        view.feed.hold(&consumer(&self.context.connector.id), &checkpoint.cursor).await.map_err(feed_failure)
    }

    /// Reads a page, and stores its dead letters.
    async fn read(&self, view: &View, after: &Checkpoint) -> Result<Page> {
        let (converter, limit) = (Converter { view, target: self.target.as_ref() }, self.throttle.batch_rows(self.target.batch_rows()));
        let mut page = converter.read(&self.context.cluster, after, limit).await.map_err(feed_failure)?;
        if self.letters.stops() && !page.letters.is_empty() && self.began.is_none() && view.head.version > after.version {
            return Err(Failure::history_lost("the unfinished version has a refused row, which a later version may have corrected"));
        }
        self.letters.write(std::mem::take(&mut page.letters)).await?;
        Ok(page)
    }

    async fn write(&mut self, before: Checkpoint, Page { changes, cursor, .. }: Page) -> Result<()> {
        let (pass, index, rows) = (before.pass(), before.batches, changes.len() as u64);
        let after = Checkpoint { cursor, batches: index + 1, rows: before.rows + rows, ..before };
        let (is_last, checkpoint) = (after.is_complete(), after.encode());
        self.throttle.admit(changes.len()).await;
        let limit = if is_last && (pass.is_snapshot || index > 0) { FINISH_TIMEOUT } else { CALL_TIMEOUT };
        within(limit, self.target.write(Batch { pass, changes: &changes, index, is_last, checkpoint: &checkpoint })).await?;
        self.context.claim.report(|report| {
            report.enter(if pass.is_snapshot && !is_last { ConnectorState::Snapshotting } else { ConnectorState::Streaming });
            report.rows += rows;
            report.snapshots += u64::from(pass.is_snapshot && index == 0);
            if is_last {
                (report.position, report.complete_until) = (Some(position(&after)), self.began.or(report.complete_until));
            } else {
                report.detail = Some(format!("{} rows of {} are sent", after.rows, position(&after)));
            }
        });
        if is_last {
            self.confirm_erasure(after.erasure).await?;
        }
        (self.stored, self.is_lost, self.last_contact) = (Some(after), false, Instant::now());
        Ok(())
    }

    async fn confirm_erasure(&self, delivered: Option<u64>) -> Result<()> {
        let Context { cluster, claim, connector, .. } = self.context;
        if delivered.is_some() && delivered != erasure_token(&cluster.catalog(), &connector.id, ERASURE_DELIVERED) {
            claim.commit(vec![claim.put(ERASURE_DELIVERED, &delivered)?]).await?;
        }
        Ok(())
    }

    /// Waits briefly for another head. `current_at` is a time at which the target was up to date.
    async fn idle(&self, head: Head, current_at: Option<Micros>) -> Result<()> {
        self.confirm_erasure(head.erasure).await?;
        self.context.claim.report(|report| {
            report.enter(ConnectorState::Streaming);
            report.detail = self.stored.is_none().then(|| "the table has no published version yet".into());
            (report.position, report.complete_until) = (self.stored.as_ref().map(position), current_at.or(report.complete_until));
        });
        let changed = async {
            let mut catalog = self.context.cluster.catalog();
            while self.reader.head(&catalog) == head {
                catalog = self.context.cluster.catalog_after(catalog.version).await;
            }
        };
        let _ = timeout(IDLE_INTERVAL, changed).await;
        Ok(())
    }
}

/// Releases the export's holds, except that on the table `kept`.
pub(super) async fn release_holds(context: &Context, kept: Option<TableId>) -> Result<()> {
    let mut keys = holds(&context.cluster.catalog(), &context.connector.id);
    keys.retain(|key| feed_holds::table_of(key) != kept);
    if !keys.is_empty() {
        context.claim.commit(keys.into_iter().map(RecordWrite::delete).collect()).await?;
    }
    Ok(())
}

async fn read_checkpoint(target: &mut dyn Target) -> Result<Option<Checkpoint>> {
    Ok(within(CALL_TIMEOUT, target.checkpoint()).await?.as_deref().and_then(Checkpoint::decode))
}

fn is_expiry_due(view: &View, stored: &Checkpoint, now: Micros) -> bool {
    let interval = view.table.max_age().map(|keep| (keep / SNAPSHOTS_PER_RETENTION).clamp(MIN_EXPIRY_INTERVAL, MAX_EXPIRY_INTERVAL));
    interval.is_some_and(|interval| Micros(stored.snapshot_stamp).after(interval) <= now)
}

fn position(checkpoint: &Checkpoint) -> String {
    format!("version {}", checkpoint.version)
}

fn feed_failure(error: Error) -> Failure {
    match error.kind {
        ErrorKind::ChangesLost | ErrorKind::SnapshotTooOld => Failure::history_lost(error),
        _ => error.into(),
    }
}
