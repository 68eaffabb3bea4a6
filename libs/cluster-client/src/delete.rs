//! Range deletes across any number of tablets.
//!
//! Each tablet deletes its part atomically, as one record, and deduplicates retries. The delete is not atomic across tablets, and
//! no state is kept for an interrupted delete. Repeating it deletes the rest, including rows written to the range in the
//! meantime.

use super::Cluster;
use super::call::{RETRY_TIMEOUT, is_transient};
use super::erasure::ErasedRows;
use super::router::MAX_CONCURRENT_WRITES;
use common::backoff::Backoff;
use common::ids::TabletId;
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use futures::stream::{self, StreamExt};
use protocol::rpc::tablet::{DeleteRangeRequest, Target};

/// What lies in one tablet.
struct Part {
    tablet: TabletId,
    range: KeyRange,
    request: DeleteRangeRequest,
}

impl Cluster {
    /// [`Self::delete`] for an erasure, which an append-only table accepts too.
    ///
    /// # Errors
    /// As there.
    pub async fn erase_ranges(&self, table: &Table, ranges: Vec<KeyRange>) -> Result<()> {
        delete(self, table, ranges, &DeleteRangeRequest { erasure: true, ..Default::default() }).await.map(drop)
    }

    /// Deletes all rows of a captured table under a writer epoch.
    ///
    /// # Errors
    /// As [`Self::fence`].
    pub async fn truncate_fenced(&self, table: &Table, writer_epoch: u64) -> Result<()> {
        delete(self, table, vec![KeyRange::ALL], &DeleteRangeRequest { writer_epoch, ..Default::default() }).await.map(drop)
    }
}

/// Deletes all rows of these ranges; how many parts of tablets that was.
pub(super) async fn delete(cluster: &Cluster, table: &Table, mut left: Vec<KeyRange>, template: &DeleteRangeRequest) -> Result<usize> {
    // The erasure deletes these rows, and a later tombstone would store the subject again.
    if let Some(mut erased) = ErasedRows::of(&cluster.catalog(), table.id).filter(|_| !template.erasure) {
        left.retain(|range| !erased.contains_range(range));
    }
    let (mut backoff, mut done) = (Backoff::with_timeout(RETRY_TIMEOUT), 0);
    loop {
        let parts = parts(cluster, table, &left, template)?;
        let mut sent = stream::iter(parts).map(|part| deliver(cluster, table, part)).buffer_unordered(MAX_CONCURRENT_WRITES);
        left.clear();
        let mut refused = None;
        while let Some((range, outcome)) = sent.next().await {
            match outcome {
                Ok(()) => done += 1,
                // Surely not deleted: a new part of whichever tablet has it now.
                Err(e) if e.is_retryable() => {
                    left.push(range);
                    refused = Some(e);
                }
                Err(e) => return Err(some_are_deleted(e, done)),
            }
        }
        let Some(e) = refused else { return Ok(done) };
        if !cluster.wait(&mut backoff, &e).await {
            return Err(some_are_deleted(e, done));
        }
    }
}

fn some_are_deleted(e: Error, parts: usize) -> Error {
    if parts == 0 {
        e
    } else {
        e.context(format!("{parts} parts of the range are already deleted, send the same request again for the rest"))
    }
}

/// The ranges cut by tablets, each part under a new request id.
fn parts(cluster: &Cluster, table: &Table, ranges: &[KeyRange], template: &DeleteRangeRequest) -> Result<Vec<Part>> {
    let view = cluster.view();
    let tablets = view.tablets(table)?;
    let cut = ranges.iter().flat_map(|range| tablets.iter().filter_map(|t| Some((t.id, t.range.intersect(range)?))));
    let part = |(tablet, range): (TabletId, KeyRange)| {
        let (target, request_id) = (Some(Target::new(table.id, tablet)), rand::random::<[u8; 16]>().to_vec().into());
        Part { tablet, request: DeleteRangeRequest { target, request_id, range: Some(range.clone().into()), ..*template }, range }
    };
    Ok(cut.map(part).collect())
}

/// Sends a part until its outcome is known or the retry deadline has passed. A retryable error means: surely not deleted.
async fn deliver(cluster: &Cluster, table: &Table, part: Part) -> (KeyRange, Result<()>) {
    let (mut backoff, mut uncertain) = (Backoff::with_timeout(RETRY_TIMEOUT), false);
    loop {
        let error = match send_once(cluster, table, &part).await {
            Ok(()) => return (part.range, Ok(())),
            Err(e) => e,
        };
        uncertain |= matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded);
        // A tablet that was split or merged knows of a delete of more or fewer rows than this part has.
        let gone = cluster.view().tablet(table.id, part.tablet).is_none();
        let refused = error.is_retryable() && !uncertain;
        let again = is_transient(&error) || error.kind == ErrorKind::DeadlineExceeded;
        if !again || refused || gone || !cluster.wait(&mut backoff, &error).await {
            let error = if uncertain && again { unknown(&error) } else { error };
            return (part.range, Err(error));
        }
    }
}

fn unknown(e: &Error) -> Error {
    Error::unavailable(format!("it is not known whether all rows of the range are deleted: send the same request again ({e})"))
}

async fn send_once(cluster: &Cluster, table: &Table, part: &Part) -> Result<()> {
    let (mut client, route) = cluster.client(table.id, part.tablet)?;
    let response = cluster.answered(route, client.delete_range(part.request.clone())).await?;
    cluster.note_write(part.tablet, Some(response.get_ref().seq));
    Ok(())
}
