//! Restore points: the state and the version of every table, recorded between backups. They hold no rows.
//!
//! The next backup has the rows of a point if its SSTables still have those versions. The object's name says when it was taken, which
//! point it is compressed against, and which point it follows without a gap: `points/{cluster}/{at}-{base}-{previous}`, with 0 for none.

use super::repository::{POINTS, Point, Repository, from_json, stored_state, to_json};
use crate::state::{ClusterState, Versions};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use protocol::catalog::backups::RestorableTimes;
use std::sync::Arc;
use std::time::Duration;

/// The time between two points of a cluster that changes.
const INTERVAL: Duration = Duration::from_secs(10);
/// The time between two points of an idle cluster. It bounds the gap that a change of the leader leaves.
const IDLE_INTERVAL: Duration = Duration::from_secs(300);
/// A point that comes later than this after a change begins a new range of restorable times.
const MAX_DELAY: Duration = Duration::from_secs(30);
/// The versions of a point are at most this much older than its time.
pub const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// A point with the time of its predecessor.
struct Listed {
    point: Point,
    previous: Micros,
}

fn folder(cluster: &str) -> String {
    format!("{POINTS}/{cluster}")
}

/// The points of a cluster, oldest first.
async fn listed(repository: &Repository, cluster: &str) -> Result<Vec<Listed>> {
    let parse = |path: String| {
        let numbers: Vec<i64> = path.rsplit('/').next()?.split('-').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let [at, base, previous] = <[i64; 3]>::try_from(numbers).ok()?.map(Micros);
        Some((at, base, previous, path))
    };
    let found: Vec<_> = repository.sizes(&folder(cluster)).await?.into_keys().filter_map(parse).collect();
    let path_of = |at: Micros| found.binary_search_by_key(&at, |point| point.0).ok().map(|index| found[index].3.clone());
    let with_base = |(at, base, previous, path): &(Micros, Micros, Micros, String)| {
        let base = if base.0 == 0 { None } else { Some(path_of(*base)?) };
        Some(Listed { point: Point { at: *at, path: path.clone(), base }, previous: *previous })
    };
    Ok(found.iter().filter_map(with_base).collect())
}

/// The points that the backup after one of `since` may cover: the last one up to that time, and all later ones.
async fn listed_since(repository: &Repository, cluster: &str, since: Micros) -> Result<Vec<Listed>> {
    let mut all = listed(repository, cluster).await?;
    all.drain(..all.partition_point(|listed| listed.point.at <= since).saturating_sub(1));
    Ok(all)
}

/// The paths of the points that a backup after one of `since` may need.
pub(super) async fn pending_paths(repository: &Repository, cluster: &str, since: Micros) -> Result<Vec<String>> {
    let points = listed_since(repository, cluster, since).await?.into_iter();
    Ok(points.flat_map(|Listed { point, .. }| point.base.into_iter().chain([point.path])).collect())
}

/// The points that a backup names.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub points: Vec<Point>,
    pub times: Vec<RestorableTimes>,
    /// The times of which it has only some tables.
    pub partial_times: Vec<RestorableTimes>,
    /// Whether there are points that it cannot restore.
    pub has_unused: bool,
}

/// The points from `since` to `until`. `has` says whether the backup has all versions of one.
pub(super) async fn coverage(
    repository: &Repository,
    cluster: &str,
    (since, until): (Micros, Micros),
    has: &(dyn Fn(&Versions) -> bool + Sync),
) -> Result<Coverage> {
    let mut candidates = listed_since(repository, cluster, since).await?;
    candidates.retain(|listed| listed.point.at <= until);
    let (mut reader, mut covered) = (PointReader::new(repository), Coverage::default());
    for (index, Listed { point, .. }) in candidates.iter().enumerate() {
        // The next backup begins with the last point.
        let Some(next) = candidates.get(index + 1) else { break };
        let versions = match reader.versions(point).await {
            Err(e) if e.kind == ErrorKind::Corrupt => None,
            read => Some(read?),
        };
        if let Some(versions) = versions.filter(|_| next.previous == point.at) {
            let times = if has(&versions) { &mut covered.times } else { &mut covered.partial_times };
            times.push(RestorableTimes { from: point.at, to: Micros(next.point.at.0 - 1) });
            covered.points.push(point.clone());
        } else {
            covered.has_unused = true;
        }
    }
    covered.times = RestorableTimes::merged(std::mem::take(&mut covered.times));
    covered.partial_times = RestorableTimes::merged(std::mem::take(&mut covered.partial_times));
    Ok(covered)
}

/// Reads points, and keeps the last base.
pub(super) struct PointReader {
    repository: Repository,
    base: Option<(String, Arc<Vec<u8>>)>,
}

impl PointReader {
    pub(super) fn new(repository: &Repository) -> Self {
        Self { repository: repository.clone(), base: None }
    }

    pub(super) async fn versions(&mut self, point: &Point) -> Result<Versions> {
        self.read(point, |plain| from_json(lines(&plain)?.0)).await
    }

    pub(super) async fn whole(&mut self, point: &Point) -> Result<(Versions, ClusterState)> {
        let parse = |plain: Vec<u8>| {
            let (versions, stored) = lines(&plain)?;
            let mut found: ClusterState = from_json(stored)?;
            crate::upgrade::repair_state(&mut found);
            Ok((from_json(versions)?, found))
        };
        self.read(point, parse).await
    }

    async fn read<T: Send + 'static>(&mut self, point: &Point, parse: impl FnOnce(Vec<u8>) -> Result<T> + Send + 'static) -> Result<T> {
        let repository = self.repository.clone();
        let base = match (&point.base, self.base.clone()) {
            (None, _) => Arc::default(),
            (Some(path), Some((known, base))) if *path == known => base,
            (Some(path), _) => {
                let base = Arc::new(repository.unseal(path, repository.read(path).await?, Arc::default(), Ok).await?);
                self.base = Some((path.clone(), base.clone()));
                base
            }
        };
        repository.unseal(&point.path, repository.read(&point.path).await?, base, parse).await
    }
}

fn lines(plain: &[u8]) -> Result<(&[u8], &[u8])> {
    let at = plain.iter().position(|byte| *byte == b'\n').ok_or_else(|| Error::corrupt("it has no second line"))?;
    Ok((&plain[..at], &plain[at + 1..]))
}

/// Records the points of one leader in one repository.
pub struct Recorder {
    repository: Repository,
    cluster: String,
    last: Option<Recorded>,
    /// The point that later ones are compressed against: its time, its content, and its stored size.
    base: Option<(Micros, Arc<Vec<u8>>, usize)>,
}

struct Recorded {
    at: Micros,
    state: ClusterState,
    versions: Versions,
    /// The last time at which the cluster was as recorded.
    current_at: Micros,
}

impl Recorder {
    /// A recorder whose first point follows no other.
    #[must_use]
    pub fn new(repository: Repository, cluster: &str) -> Self {
        Self { repository, cluster: cluster.to_owned(), last: None, base: None }
    }

    /// The repository's URL.
    #[must_use]
    pub fn location(&self) -> &str {
        &self.repository.location
    }

    /// Whether [`Self::offer`] could record a point now. A change of tables or definitions does not wait for the interval.
    #[must_use]
    pub fn is_ready(&self, state: &ClusterState, now: Micros) -> bool {
        self.last.as_ref().is_none_or(|last| {
            last.at.after(INTERVAL) <= now
                || last.state.definitions_version != state.definitions_version
                || last.state.tables != state.tables
        })
    }

    /// Whether the last point has these versions, and the tables of this state.
    #[must_use]
    pub fn has(&self, state: &ClusterState, versions: &Versions) -> bool {
        self.last.as_ref().is_some_and(|last| last.state.version == state.version && last.versions == *versions)
    }

    /// Records a point if the cluster has changed. Nothing in `state` and `versions` may be later than `now`.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn offer(&mut self, state: &ClusterState, versions: Versions, now: Micros) -> Result<()> {
        let is_same = |last: &&mut Recorded| last.state.version == state.version && last.versions == versions;
        if let Some(last) = self.last.as_mut().filter(is_same) {
            last.current_at = now;
            if now < last.at.after(IDLE_INTERVAL) {
                return Ok(());
            }
        }
        self.record(state, versions, now).await
    }

    /// Records the point of a backup's cut. It needs no earlier point, so that those can expire.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn record_cut(&mut self, state: &ClusterState, versions: Versions, now: Micros) -> Result<()> {
        self.base = None;
        self.record(state, versions, now).await
    }

    async fn record(&mut self, state: &ClusterState, versions: Versions, at: Micros) -> Result<()> {
        if self.last.as_ref().is_some_and(|last| at <= last.at) {
            return Ok(());
        }
        let previous = self.last.as_ref().filter(|last| at <= last.current_at.after(MAX_DELAY)).map_or(0, |last| last.at.0);
        let (base_at, base, base_bytes) = self.base.clone().unwrap_or_default();
        let (header, stored) = (versions.clone(), stored_state(state));
        let plain = move || Ok([to_json(&header)?, to_json(&stored)?].join(&b'\n'));
        let (plain, sealed) = self.repository.seal(plain, base).await?;
        let bytes = sealed.len();
        self.repository.write(&format!("{}/{:020}-{}-{previous}", folder(&self.cluster), at.0, base_at.0), sealed).await?;
        if self.base.is_none() {
            self.base = Some((at, Arc::new(plain), bytes));
        } else if 2 * bytes > base_bytes {
            self.base = None;
        }
        self.last = Some(Recorded { at, state: state.clone(), versions, current_at: at });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::TableVersion;
    use common::ids::{Seq, TableId};
    use common::version::VersionMap;

    const SECOND: i64 = 1_000_000;

    fn versions(seq: u64) -> Versions {
        Versions([(TableId(1), TableVersion { version: VersionMap::whole(Seq(seq)), history: 0, is_required: true })].into())
    }

    #[tokio::test]
    async fn a_late_point_a_new_leader_and_a_lost_version_each_leave_a_gap() {
        let folder = tempfile::tempdir().unwrap();
        let repository = Repository::open(folder.path().to_str().unwrap(), None).await.unwrap();
        let (state, at) = (ClusterState::default(), |seconds: i64| Micros(seconds * SECOND));
        let mut recorder = Recorder::new(repository.clone(), "c");
        // The cluster is idle from 20 to 100, and is not seen from 110 to 200.
        for (time, seq) in [(10, 1), (20, 2), (100, 2), (110, 3), (200, 4), (210, 5), (220, 6), (230, 7)] {
            recorder.offer(&state, versions(seq), at(time)).await.unwrap();
        }
        let mut successor = Recorder::new(repository.clone(), "c");
        successor.offer(&state, versions(8), at(235)).await.unwrap();
        successor.record_cut(&state, versions(8), at(240)).await.unwrap();

        let covered = coverage(&repository, "c", (at(15), at(240)), &|found: &Versions| *found != versions(5)).await.unwrap();
        let times = |from, to| RestorableTimes { from: at(from), to: Micros(at(to).0 - 1) };
        assert_eq!(covered.times, [times(10, 110), times(200, 210), times(220, 230), times(235, 240)]);
        assert_eq!(covered.partial_times, [times(210, 220)]);
        assert!(covered.has_unused);
        assert_eq!(PointReader::new(&repository).whole(&covered.points[1]).await.unwrap(), (versions(2), state));
        assert_eq!(pending_paths(&repository, "c", at(240)).await.unwrap().len(), 1);
    }
}
