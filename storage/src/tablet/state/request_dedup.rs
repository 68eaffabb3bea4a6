//! Request deduplication: records results by request id, so that a retry receives the result of the first attempt.

use crate::format::{DedupEntry, LogBody, LogRecord, Outcome, StoredRow};
use crate::tablet::RequestId;
use common::envelope::AsJson;
use common::ids::Seq;
use common::row::Committed;
use common::time::{Micros, Timing};
use common::{Error, ErrorKind, Result};
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SetOnce;

/// The request ids that a new owner takes over from one tablet. At 25,000 requests a second, they span all retries of a gateway.
const MAX_REPLAYED_REQUESTS: usize = 1 << 20;

/// One result a row.
pub(crate) type Results = Vec<Result<Committed>>;

/// The data from which a response is rebuilt. It takes a few bytes, regardless of the request's row count.
type DedupResult = Result<Arc<DedupEntry>>;

/// A result that may not be available yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingResult(Arc<SetOnce<DedupResult>>);

/// Delivers the result of a request's first attempt. If it is dropped before that, the outcome is unknown.
#[derive(Debug)]
pub(crate) struct ResultSender(Arc<SetOnce<DedupResult>>);

impl ResultSender {
    pub(crate) fn send(self, result: DedupResult) {
        // Only this sender sets the result.
        let _ = self.0.set(result);
    }
}

impl Drop for ResultSender {
    fn drop(&mut self) {
        if !self.0.initialized() {
            let _ = self.0.set(Err(Error::unavailable("the first attempt of this write ended without a result: its outcome is unknown")));
        }
    }
}

/// Waits for an answer.
pub(crate) async fn answered(answer: PendingResult) -> Result<Arc<DedupEntry>> {
    answer.0.wait().await.clone()
}

/// The recent requests of one tablet. A busy tablet has a million, so an ordinary write keeps no allocation once it is answered.
#[derive(Debug, Default)]
pub(crate) struct DedupCache {
    /// The number of each request, counted from the first that the cache has had.
    numbers: foldhash::HashMap<RequestId, usize>,
    /// Oldest first.
    records: VecDeque<Record>,
    /// The number of the first record.
    expired: usize,
    /// The records before this position have their final form.
    settled: usize,
}

#[derive(Debug)]
struct Record {
    request: RequestId,
    expires_at: Duration,
    result: StoredResult,
}

#[derive(Debug)]
enum StoredResult {
    Shared(PendingResult),
    /// A write without rejected rows.
    Written {
        first: Seq,
        rows: u32,
        timestamp: Micros,
    },
}

impl Record {
    /// The result of a request that has succeeded.
    fn entry(&self) -> Option<DedupEntry> {
        match &self.result {
            StoredResult::Shared(result) => result.0.get()?.as_deref().ok().cloned(),
            StoredResult::Written { first, rows, timestamp } => {
                Some(DedupEntry { rows: *rows, ..single(self.request, *first, *timestamp) })
            }
        }
    }

    fn pending(&self) -> Option<PendingResult> {
        match &self.result {
            StoredResult::Shared(result) => Some(result.clone()),
            StoredResult::Written { .. } => Some(PendingResult(Arc::new(SetOnce::from(Ok(Arc::new(self.entry()?)))))),
        }
    }

    /// Stores the result inline if possible. Returns false while there is no result.
    fn settle(&mut self) -> bool {
        let StoredResult::Shared(shared) = &self.result else { return true };
        let Some(result) = shared.0.get() else { return false };
        let plain = result.as_deref().ok().filter(|entry| entry.outcome == Outcome::Written && entry.refused.is_empty());
        if let Some((first, rows, timestamp)) = plain.map(|entry| (entry.first, entry.rows, entry.timestamp)) {
            self.result = StoredResult::Written { first, rows, timestamp };
        }
        true
    }
}

impl DedupCache {
    pub(crate) fn find(&self, request: &RequestId) -> Option<PendingResult> {
        self.records.get(self.numbers.get(request)? - self.expired)?.pending()
    }

    /// Remembers a request; the answer goes into what is returned.
    pub(crate) fn begin(&mut self, request: RequestId, now: Duration) -> ResultSender {
        while let Some(old) = self.records.pop_front_if(|record| record.expires_at < now) {
            self.numbers.remove(&old.request);
            self.expired += 1;
            self.settled = self.settled.saturating_sub(1);
        }
        while self.records.get_mut(self.settled).is_some_and(Record::settle) {
            self.settled += 1;
        }
        let result = Arc::new(SetOnce::new());
        self.numbers.insert(request, self.expired + self.records.len());
        self.records.push_back(Record {
            request,
            expires_at: now + Timing::current().request_ttl,
            result: StoredResult::Shared(PendingResult(result.clone())),
        });
        ResultSender(result)
    }

    /// The answers given to requests that are still remembered, oldest first.
    pub(crate) fn remembered(&self, now: Duration) -> Vec<DedupEntry> {
        self.records.iter().filter(|record| record.expires_at >= now).filter_map(Record::entry).collect()
    }

    /// The results of all requests that are still remembered, oldest first. `None` if there are more than `limit`.
    pub(crate) fn recent(&self, now: Duration, limit: usize) -> Option<Vec<PendingResult>> {
        let recent = self.records.range(self.records.partition_point(|record| record.expires_at < now)..);
        (recent.len() <= limit).then(|| recent.map(Record::pending).collect()).flatten()
    }

    /// Remembers what a log remembers.
    pub(crate) fn restore(&mut self, remembered: &DedupEntry, now: Duration) {
        self.begin(remembered.request, now).send(Ok(Arc::new(remembered.clone())));
    }
}

/// What is remembered of a conditional write or read-modify-write whose mutation, if any, has this seq.
pub(crate) fn conditional(request: RequestId, seq: Seq, timestamp: Micros, matched: Option<bool>, row: Option<&StoredRow>) -> DedupEntry {
    let outcome = match matched {
        Some(matched) => Outcome::Checked(matched),
        None => Outcome::Modified(row.map_or_else(Vec::new, |row| row.cells.clone())),
    };
    DedupEntry { request, first: seq, rows: u32::from(row.is_some()), timestamp, refused: Vec::new(), outcome }
}

/// What is remembered of a request that has one seq and one result, whatever the number of rows: a delete of a range, an ingest.
pub(crate) fn single(request: RequestId, seq: Seq, timestamp: Micros) -> DedupEntry {
    DedupEntry { request, first: seq, rows: 1, timestamp, refused: Vec::new(), outcome: Outcome::Written }
}

/// The answer to a request whose id was given to a request of another kind before.
pub(crate) fn mistaken() -> Error {
    Error::invalid("the request id was given to a request of another kind: choose a new one for each request")
}

/// What a log record says of the request that it answers; `None` if it answers none.
pub(crate) fn of_record(record: &LogRecord) -> Option<DedupEntry> {
    match &record.body {
        LogBody::Write { request, timestamp, refused, rows } => {
            let total = (rows.len() + refused.len()) as u32;
            let (timestamp, refused, outcome) = (*timestamp, refused.clone(), Outcome::Written);
            request.map(|request| DedupEntry { request, first: record.first, rows: total, timestamp, refused, outcome })
        }
        LogBody::Conditional { request, timestamp, matched, row } => {
            request.map(|request| conditional(request, record.last, *timestamp, *matched, row.as_ref()))
        }
        LogBody::DeleteRange { request, timestamp, .. } | LogBody::Ingest { request, timestamp, .. } => {
            request.map(|request| single(request, record.last, *timestamp))
        }
        LogBody::Stage { .. }
        | LogBody::Samples { .. }
        | LogBody::Apply { .. }
        | LogBody::StageSstables { .. }
        | LogBody::DropStaged { .. }
        | LogBody::ClosedTablet
        | LogBody::Requests(_)
        | LogBody::Restart => None,
    }
}

/// What several tablets remember, as the one that they have become does: each request once.
pub(crate) fn joined(by_tablet: Vec<Vec<DedupEntry>>) -> Vec<DedupEntry> {
    let (mut all, mut at): (Vec<DedupEntry>, HashMap<RequestId, usize>) = (Vec::new(), HashMap::new());
    for remembered in by_tablet {
        let mut own = HashSet::new();
        // Of what one tablet says twice, the first counts: the rest are copies.
        for r in remembered.into_iter().filter(|r| own.insert(r.request)) {
            match at.get(&r.request) {
                None => {
                    at.insert(r.request, all.len());
                    all.push(r);
                }
                Some(there) => join(&mut all[*there], r),
            }
        }
    }
    all
}

fn join(there: &mut DedupEntry, r: DedupEntry) {
    if *there == r {
        return;
    }
    let parts = |r: &DedupEntry| match &r.outcome {
        Outcome::Written => vec![r.clone()],
        Outcome::Joined(parts) => parts.clone(),
        // A request about one row, or about a range that one tablet had, is decided once.
        Outcome::Checked(_) | Outcome::Modified(_) => Vec::new(),
    };
    let mut all = parts(there);
    let new: Vec<_> = parts(&r).into_iter().filter(|part| !all.contains(part)).collect();
    all.extend(new);
    if !all.is_empty() {
        *there = DedupEntry { timestamp: there.timestamp.max(r.timestamp), outcome: Outcome::Joined(all), ..there.clone() };
    }
}

/// One result a row of a write, in order.
pub(crate) fn results(r: &DedupEntry) -> Result<Results> {
    if let Outcome::Joined(parts) = &r.outcome {
        let by_row = |a: Result<Results>, b: Result<Results>| Ok(a?.into_iter().zip(b?).map(|(a, b)| decided(a, b)).collect());
        return parts.iter().map(results).reduce(by_row).unwrap_or_else(|| Err(mistaken()));
    }
    if r.outcome != Outcome::Written {
        return Err(mistaken());
    }
    let mut refused = r.refused.iter().peekable();
    let mut next = r.first;
    let row = |i: u32| {
        if let Some((_, AsJson(e))) = refused.next_if(|(at, _)| *at == i) {
            return Err(e.clone());
        }
        let committed = Committed { seq: next, timestamp: r.timestamp };
        next = Seq(next.0 + 1);
        Ok(committed)
    };
    Ok((0..r.rows).map(row).collect())
}

/// The result of a [single] request.
pub(crate) fn result(r: &DedupEntry) -> Result<Committed> {
    match <[_; 1]>::try_from(results(r)?) {
        Ok([one]) => one,
        Err(_) => Err(Error::invalid("this request id was used for another request")),
    }
}

/// What two tablets say of one row: that of the one it belonged to.
fn decided(a: Result<Committed>, b: Result<Committed>) -> Result<Committed> {
    if a.as_ref().is_err_and(|e| e.kind == ErrorKind::NotMine) { b } else { a }
}

/// Prepares the requests of a WAL, oldest first, for a new owner.
///
/// Their timestamps come from another machine's clock, so no id is dropped for its age. The cells in an old result below the
/// tablet's `floor` are dropped, because an erasure may have purged them. A wrong clock can thus cost a retry its result, but
/// never applies it twice.
pub(crate) fn prune_replayed(requests: &mut Vec<DedupEntry>, floor: Seq, now: Micros) {
    requests.drain(..requests.len().saturating_sub(MAX_REPLAYED_REQUESTS));
    for request in requests.iter_mut().filter(|r| r.first < floor && r.timestamp <= now.before(Timing::current().wal_retention)) {
        if let Outcome::Modified(cells) = &mut request.outcome {
            cells.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEDUP_TTL: Duration = Timing::DEFAULT.request_ttl;

    #[test]
    fn requests_are_forgotten_after_a_minute() {
        let mut requests = DedupCache::default();
        let _ = requests.begin([1; 16], Duration::ZERO);
        let _ = requests.begin([2; 16], DEDUP_TTL);
        assert!(requests.find(&[1; 16]).is_some());
        let _ = requests.begin([3; 16], DEDUP_TTL + Duration::from_millis(1));
        assert!(requests.find(&[1; 16]).is_none() && requests.find(&[2; 16]).is_some());
    }

    #[tokio::test]
    async fn a_retry_gets_the_first_result_before_and_after_it_is_stored_inline() {
        let mut requests = DedupCache::default();
        requests.restore(&single([9; 16], Seq(1), Micros(1)), Duration::ZERO);
        let (now, plain) = (DEDUP_TTL * 2, DedupEntry { rows: 3, ..single([1; 16], Seq(5), Micros(2)) });
        let (in_flight, abandoned) = (requests.begin([1; 16], now), requests.begin([2; 16], now));
        let early_retry = requests.find(&[1; 16]).unwrap();
        requests.restore(&half(8, 0), now);
        assert_eq!(requests.remembered(now), [half(8, 0)]);
        in_flight.send(Ok(Arc::new(plain.clone())));
        drop(abandoned);
        let _later = requests.begin([3; 16], now);
        assert!(matches!(requests.records[0].result, StoredResult::Written { .. }) && requests.settled == 3);
        let retry = |id: u8| answered(requests.find(&[id; 16]).unwrap());
        assert_eq!(*answered(early_retry).await.unwrap(), plain);
        assert_eq!(*retry(1).await.unwrap(), plain);
        assert_eq!(retry(2).await.unwrap_err().kind, ErrorKind::Unavailable);
        assert_eq!(*retry(7).await.unwrap(), half(8, 0));
        assert_eq!(requests.remembered(now), [plain, half(8, 0)]);
    }

    #[test]
    fn results_keep_the_places_of_refused_rows() {
        let refused = vec![(1, AsJson(Error::invalid("no")))];
        let r = DedupEntry { request: [0; 16], first: Seq(7), rows: 3, timestamp: Micros(1), refused, outcome: Outcome::Written };
        let seqs: Vec<_> = results(&r).unwrap().into_iter().map(|r| r.map(|c| c.seq.0).ok()).collect();
        assert_eq!(seqs, [Some(7), None, Some(8)]);
    }

    /// What a tablet remembers of a write of two rows, of which the one at `mine` was its own.
    fn half(seq: u64, mine: u32) -> DedupEntry {
        let refused = vec![(1 - mine, AsJson(Error::not_mine("elsewhere")))];
        DedupEntry { request: [7; 16], first: Seq(seq), rows: 2, timestamp: Micros(1), refused, outcome: Outcome::Written }
    }

    fn seqs(r: &DedupEntry) -> Vec<Option<u64>> {
        results(r).unwrap().into_iter().map(|r| r.map(|c| c.seq.0).ok()).collect()
    }

    #[test]
    fn halves_of_a_write_are_one_answer_after_a_merge() {
        let all = joined(vec![vec![half(5, 0)], vec![half(9, 1)]]);
        assert_eq!((all.len(), seqs(&all[0])), (1, vec![Some(5), Some(9)]));
        let again = joined(vec![all.clone(), vec![half(9, 1)]]);
        assert_eq!(seqs(&again[0]), [Some(5), Some(9)]);
        assert_eq!(joined(vec![all.clone(), all.clone()]), all, "the same is remembered once");
        assert_eq!(joined(vec![vec![half(5, 0), half(6, 0)]]), [half(5, 0)], "a copy is no other half");
    }
}
