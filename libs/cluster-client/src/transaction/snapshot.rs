//! Snapshots of raw tables that have all of each commit or none of it. Without concurrent two-phase commits, they take one poll.

use super::whole_commits::{Polled, lowest_seqs};
use crate::Cluster;
use crate::call::RETRY_TIMEOUT;
use crate::version::{MAX_CONCURRENT_CALLS, status_of};
use boxed::boxed;
use common::ids::{Seq, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, Result};
use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use protocol::catalog::Tablet;
use protocol::connectors::captured::Owner;
use protocol::rpc::tablet::{PollRequest, PolledTablet, Target};
use protocol::rpc::tablet::{RecentCommits, StatusRequest, StatusResponse};
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A poll asks for the commits of twice the time so far, and of this time.
const WINDOW_MARGIN: Duration = Duration::from_millis(100);
/// See [`Cluster::is_committing`].
const LATELY: Duration = Duration::from_secs(5);
/// Later polls ask the tablets to delay new commits.
const UNPAUSED_POLLS: u32 = 4;
/// The search fails after this many polls, if they have taken [`RETRY_TIMEOUT`].
const MIN_POLLS: u32 = 16;
/// After this long, the tablets of a server are asked one by one.
const SERVER_POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// A version of one table.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// It has all writes that were acknowledged before the call.
    pub version: VersionMap,
    /// For how long the table has certainly had no two-phase commit.
    pub quiet: Duration,
}

/// The answer of one tablet to a poll.
struct Answer {
    table: TableId,
    tablet: TabletId,
    range: KeyRange,
    visible_seq: u64,
    commits: Option<RecentCommits>,
}

impl Answer {
    fn of_status((tablet, status): (Tablet, StatusResponse)) -> Self {
        let range = status.range.map_or(tablet.range, Into::into);
        Self { table: tablet.table, tablet: tablet.id, range, visible_seq: status.visible_seq, commits: status.commits }
    }

    fn has_commits(&self) -> bool {
        self.commits.as_ref().is_some_and(|commits| !commits.list.is_empty())
    }
}

type Poll = Vec<Answer>;
/// A table, and the keys that are read.
type Part<'t> = (&'t Table, &'t [KeyRange]);
/// The answers of each server, in the order of its request.
type Replies = BTreeMap<Option<ServerId>, Peekable<std::vec::IntoIter<PolledTablet>>>;
type Snapshots = BTreeMap<TableId, Result<Snapshot>>;

/// The polls since a time.
struct Search {
    began: Instant,
    /// The visible seqs in the first poll and in the last one.
    seen: BTreeMap<TabletId, (u64, u64)>,
}

impl Search {
    fn new() -> Self {
        Self { began: Instant::now(), seen: BTreeMap::new() }
    }

    /// Takes in a poll, and returns the seqs of its tablets once they are known.
    fn add(&mut self, poll: &Poll) -> Option<Vec<u64>> {
        if let [only] = &poll[..] {
            return Some(vec![only.visible_seq]);
        }
        let elapsed = self.began.elapsed().as_micros() as u64;
        let has_gap = |answer: &Answer| {
            answer.commits.as_ref().is_some_and(|commits| commits.complete_us < elapsed)
                || !(self.seen.is_empty() || self.seen.contains_key(&answer.tablet))
        };
        if poll.iter().any(has_gap) {
            *self = Self::new();
            return None;
        }
        if self.seen.is_empty() && !poll.iter().any(Answer::has_commits) {
            return Some(poll.iter().map(|answer| answer.visible_seq).collect());
        }
        let polled = |answer: &Answer| {
            let (first, previous) = self.seen.get(&answer.tablet).copied().unzip();
            let first = first.unwrap_or(answer.visible_seq);
            self.seen.insert(answer.tablet, (first, answer.visible_seq));
            let commits = answer.commits.iter().flat_map(|commits| &commits.list).filter(|commit| commit.age_us <= elapsed);
            Polled { first, previous, commits: commits.copied().collect() }
        };
        lowest_seqs(&Vec::from_iter(poll.iter().map(polled)))
    }
}

impl Cluster {
    /// Snapshots for the `reads` of tables that SQL transactions can write, if they are several. One by one, they could split a commit.
    pub async fn joint_snapshots(&self, mut reads: Vec<(Arc<Table>, Vec<KeyRange>)>) -> Snapshots {
        let catalog = self.catalog();
        reads.retain(|(table, _)| table.kind == TableKind::Raw && !table.is_metrics() && Owner::of(&catalog, &table.name).is_none());
        if reads.len() < 2 {
            return Snapshots::new();
        }
        let mut by_table = BTreeMap::<TableId, (Arc<Table>, Vec<KeyRange>)>::new();
        for (table, ranges) in reads {
            by_table.entry(table.id).or_insert((table, Vec::new())).1.extend(ranges);
        }
        let parts: Vec<Part<'_>> = by_table.values().map(|(table, ranges)| (&**table, &ranges[..])).collect();
        self.snapshots_in(parts, None).boxed().await
    }

    /// Whether a table of several tablets has had a two-phase commit lately, or cannot tell.
    pub async fn is_committing(&self, table: &Table) -> bool {
        if table.kind != TableKind::Raw || !self.has_two_phase_commits() || self.view().tablets(table).map_or(0, <[_]>::len) < 2 {
            return false;
        }
        let request = StatusRequest { commits_within_us: LATELY.as_micros() as u64, ..StatusRequest::default() };
        let Ok(poll) = self.poll_table(table, &[KeyRange::ALL], request, Some(SERVER_POLL_TIMEOUT)).await else { return true };
        poll.iter().any(Answer::has_commits)
    }

    /// The newest versions of raw tables, taken together. A table that fails, or does not answer within `limit`, has an error.
    pub async fn snapshots(&self, tables: &[Arc<Table>], limit: Option<Duration>) -> Snapshots {
        let all = [KeyRange::ALL];
        let parts: Vec<Part<'_>> = tables.iter().map(|table| (&**table, &all[..])).collect();
        self.snapshots_in(parts, limit).boxed().await
    }

    /// The same for the tablets that meet the ranges of each table.
    #[boxed]
    pub(crate) async fn snapshots_in(&self, mut tables: Vec<Part<'_>>, limit: Option<Duration>) -> Snapshots {
        let (began, mut search, mut found, mut polls) = (Instant::now(), Search::new(), Snapshots::new(), 0);
        while polls < MIN_POLLS || began.elapsed() < RETRY_TIMEOUT {
            let window = began.elapsed() * 2 + WINDOW_MARGIN;
            let pause = if polls < UNPAUSED_POLLS { Duration::ZERO } else { began.elapsed() };
            let request = StatusRequest {
                commits_within_us: window.as_micros() as u64,
                pause_commits_us: pause.as_micros() as u64,
                ..StatusRequest::default()
            };
            let (mut poll, rest) = self.poll_servers(&tables, request).boxed().await;
            let calls: Vec<_> = rest.iter().map(|&(table, ranges)| self.poll_table(table, ranges, request, limit).boxed()).collect();
            let answers: Vec<_> = stream::iter(calls).buffered(MAX_CONCURRENT_CALLS).collect().boxed().await;
            for ((table, _), answer) in rest.iter().zip(answers) {
                match answer {
                    Ok(tablets) => poll.extend(tablets),
                    Err(error) => drop(found.insert(table.id, Err(error))),
                }
            }
            tables.retain(|(table, _)| !found.contains_key(&table.id));
            if let Some(seqs) = search.add(&poll) {
                let mut snapshots = snapshots_of(&tables, poll, seqs);
                snapshots.extend(found);
                return snapshots;
            }
            polls += 1;
        }
        let error = Error::unavailable("found no snapshot between the commits of SQL transactions: retry");
        found.extend(tables.iter().map(|(table, _)| (table.id, Err(error.clone()))));
        found
    }

    async fn poll_table(&self, table: &Table, ranges: &[KeyRange], request: StatusRequest, limit: Option<Duration>) -> Result<Poll> {
        let poll = status_of(self, table, ranges, request).map(poll_of);
        let Some(limit) = limit else { return poll.await };
        tokio::time::timeout(limit, poll).await.map_err(|_| Error::unavailable(format!("a tablet of '{}' does not answer", table.name)))?
    }

    /// Polls with one request for each server. Also returns the tables of which some tablet has not answered.
    async fn poll_servers<'t>(&self, tables: &[Part<'t>], request: StatusRequest) -> (Poll, Vec<Part<'t>>) {
        let (view, mut by_server) = (self.view(), BTreeMap::<_, Vec<Target>>::new());
        let mut tablets: Vec<(&[Tablet], &[KeyRange])> = Vec::with_capacity(tables.len());
        for &(table, ranges) in tables {
            let all = view.tablets(table).unwrap_or_default();
            for tablet in all.iter().filter(|tablet| meets(tablet, ranges)) {
                by_server.entry(tablet.server).or_default().push(Target::new(tablet.table, tablet.id));
            }
            tablets.push((all, ranges));
        }
        if self.relaxed.is_some() || by_server.values().all(|targets| targets.len() == 1) {
            return (Poll::new(), tables.to_vec());
        }
        let (servers, mut poll): (Vec<_>, _) =
            (by_server.keys().copied().collect(), Poll::with_capacity(by_server.values().map(Vec::len).sum()));
        let calls: Vec<_> = by_server.into_values().map(|targets| self.poll_server(targets, request).boxed()).collect();
        let replies = join_all(calls).await;
        let mut replies: Replies =
            servers.into_iter().zip(replies).map(|(server, reply)| (server, reply.unwrap_or_default().into_iter().peekable())).collect();
        let mut rest = Vec::new();
        for (table, (all, ranges)) in tables.iter().zip(tablets) {
            if !take_answers(all.iter().filter(|tablet| meets(tablet, ranges)), &mut replies, &mut poll) {
                rest.push(*table);
            }
        }
        (poll, rest)
    }

    async fn poll_server(&self, targets: Vec<Target>, request: StatusRequest) -> Option<Vec<PolledTablet>> {
        let (mut client, route) = targets.iter().find_map(|target| self.client(target.table_id(), target.tablet_id()).ok())?;
        let request = PollRequest { targets, commits_within_us: request.commits_within_us, pause_commits_us: request.pause_commits_us };
        Some(self.answered_within(SERVER_POLL_TIMEOUT, route, client.poll(request)).await.ok()?.into_inner().tablets)
    }
}

fn poll_of(statuses: Result<Vec<(Tablet, StatusResponse)>>) -> Result<Poll> {
    Ok(statuses?.into_iter().map(Answer::of_status).collect())
}

fn meets(tablet: &Tablet, ranges: &[KeyRange]) -> bool {
    // `covers` clones no keys.
    ranges.iter().any(|range| range.covers(&tablet.range) || range.intersect(&tablet.range).is_some())
}

/// Moves the answers of one table's tablets into `poll` if all of them have answered, and returns whether they have.
fn take_answers<'t>(tablets: impl Iterator<Item = &'t Tablet>, replies: &mut Replies, poll: &mut Poll) -> bool {
    let (start, mut is_complete) = (poll.len(), true);
    for tablet in tablets {
        match replies.get_mut(&tablet.server).and_then(|reply| reply.next_if(|polled| polled.tablet == tablet.id.0)) {
            Some(PolledTablet { visible_seq, commits, .. }) => {
                poll.push(Answer { table: tablet.table, tablet: tablet.id, range: tablet.range.clone(), visible_seq, commits });
            }
            None => is_complete = false,
        }
    }
    if !is_complete {
        poll.truncate(start);
    }
    poll.len() > start
}

fn snapshots_of(tables: &[Part<'_>], poll: Poll, seqs: Vec<u64>) -> Snapshots {
    let mut parts: BTreeMap<_, _> = tables.iter().map(|(table, _)| (table.id, (Vec::with_capacity(1), Duration::MAX))).collect();
    for (answer, seq) in poll.into_iter().zip(seqs) {
        let Some((entries, quiet)) = parts.get_mut(&answer.table) else { continue };
        entries.push((answer.range, Seq(seq)));
        *quiet = answer.commits.as_ref().map_or(Duration::MAX, RecentCommits::quiet).min(*quiet);
    }
    parts.into_iter().map(|(table, (entries, quiet))| (table, Ok(Snapshot { version: VersionMap::from_ranges(entries), quiet }))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Epoch;
    use protocol::rpc::tablet::RecentCommit;

    #[test]
    fn a_table_with_a_missing_answer_leaves_the_answers_of_later_tables_in_place() {
        let tablet = |id| Tablet { id: TabletId(id), table: TableId(1), range: KeyRange::ALL, epoch: Epoch(1), server: None, open: true };
        let reply = Vec::from([1, 3, 4].map(|tablet| PolledTablet { tablet, visible_seq: 10 * tablet, commits: None }));
        let (mut replies, mut poll) = (Replies::from([(None, reply.into_iter().peekable())]), Poll::new());
        assert!(!take_answers([1, 2, 3].map(tablet).iter(), &mut replies, &mut poll));
        assert!(!take_answers(std::iter::empty(), &mut replies, &mut poll));
        assert!(take_answers([tablet(4)].iter(), &mut replies, &mut poll));
        assert_eq!(Vec::from_iter(poll.iter().map(|answer| answer.visible_seq)), [40]);
    }

    #[test]
    fn only_a_first_poll_without_commits_is_taken_as_it_is() {
        let answer = |tablet: u64, visible_seq: u64, list: Vec<RecentCommit>| {
            let commits = Some(RecentCommits { list, complete_us: u64::MAX });
            Answer { table: TableId(tablet), tablet: TabletId(tablet), range: KeyRange::ALL, visible_seq, commits }
        };
        let commit = |seq| vec![RecentCommit { id: 9, seq, age_us: 0 }];
        assert_eq!(Search::new().add(&vec![answer(1, 5, Vec::new()), answer(2, 7, Vec::new())]), Some(vec![5, 7]));
        let mut search = Search::new();
        assert_eq!(search.add(&vec![answer(1, 5, commit(5)), answer(2, 7, Vec::new())]), None);
        assert_eq!(search.add(&vec![answer(1, 6, commit(5)), answer(2, 9, commit(8))]), Some(vec![5, 8]));
    }
}
