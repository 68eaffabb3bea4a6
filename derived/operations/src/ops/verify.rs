//! Verification and repair: checks that a derived table still holds the rows that its runs published.
//!
//! Every run records the row count and the checksum sum of its windows. Windows whose rows do not match are recomputed.
//!
//! A table with a lost or corrupt object is unreadable, so no run could compute a delta against it. It is rebuilt as a second table,
//! which then replaces it.

use super::recompute;
use boxed::boxed;
use cluster_client::{Cluster, is_corruption};
use common::ids::FamilyId;
use common::key::KeyRange;
use common::row::Row;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use derived::artifact::{Artifact, Input, OutputWindow, Strategy};
use derived::definition::fold::Part;
use derived::due::TableClock;
use derived::due::{frozen, frozen_until};
use futures::TryStreamExt;
use protocol::catalog::{Catalog, Definition, DeltaState};
use protocol::environment::{NEXT, name_in};
use protocol::rpc::master::{Command, PutDefinition};
use runner::Runner;
use runner::report::outbox::windows_json;
use runner::report::string_enums::VerifyState;
use runner::table::row_digests::row_digests;
use runner::table::snapshot::TargetSnapshot;
use runner::table::state::{self, Size};
use runner::table::window_records::WindowRecord;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

const BUILT_ANEW: &str = "it is built anew beside this table, and takes its place when it has caught up";
const WOULD_LOSE: &str = "none: built anew, it would lose its frozen windows, the sound ones too; verify --repair --drop-frozen does that";

/// The result of verifying a derived table.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Verified {
    /// `dataset.name`.
    pub table: String,
    /// The version that was verified.
    pub version: u64,
    /// `sound`, `altered` (the rows do not match the published checksums, or the recomputed SQL) or `unreadable`.
    #[schema(value_type = String)]
    pub state: VerifyState,
    /// Rows (merge: parts) that were read.
    pub rows: u64,
    /// Windows that are altered, as pairs of times; an open end is null.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub windows: serde_json::Value,
    /// Frozen windows that are altered, or that a rebuild would lose. No run can recompute them.
    #[serde(default)]
    #[schema(value_type = Vec<Vec<Option<String>>>, required = true)]
    pub lost: serde_json::Value,
    /// What is wrong.
    pub error: Option<String>,
    /// The repair that was started, or the reason why none was.
    pub repair: Option<String>,
}

/// What is done about a table that is not sound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Nothing.
    No,
    /// What is wrong is computed anew, unless rows of frozen windows would go by that.
    Yes,
    /// Also then.
    DropFrozen,
}

/// Verifies the stored objects of a table, reads all of it and adds its rows up; has computed anew what is wrong, as `repair` says.
///
/// # Errors
/// `Unavailable` and the like, where it could not be read for now; the master's refusals of a repair.
#[boxed]
pub async fn verify(cluster: &Arc<Cluster>, definition: &Definition, repair: Repair) -> Result<Verified> {
    let artifact = Artifact::from_document(&definition.document)?.placed(&definition.name, str::to_owned)?;
    let (table, catalog, now) = (cluster.table(&definition.name)?, cluster.catalog(), cluster.clock().now());
    let published = catalog.published(definition.table).cloned().unwrap_or_default();
    let frozen = irreplaceable(&artifact, &catalog, now).intersect(&published.windows);
    let mut found = Verified::sound(&definition.name, published.version.0);
    let base = TargetSnapshot { cluster, table: &table, version: published.version };
    match futures::future::try_join(add_up(&base, &artifact), damaged_state(&base, &artifact, published.delta.as_ref())).await {
        Ok((sums, damaged_state)) => {
            found.rows = sums.rows;
            // Not all that was published is there of what has begun to go by its age, nor of parts that were folded.
            let kept = artifact.window.as_ref().and_then(|w| w.kept_from(now));
            let folded = matches!(artifact.strategy, Strategy::Merge(_)).then(|| frozen_until(&artifact, &catalog, now));
            // Without windows all is computed anew or nothing, so consent decides.
            let is_scd2 = matches!(artifact.strategy, Strategy::Scd2(_));
            let frozen = if repair == Repair::DropFrozen && artifact.window.is_none() && !is_scd2 { RangeSet::empty() } else { frozen };
            let altered = sums.altered(kept.max(folded).unwrap_or(Micros::MIN));
            found.altered(cluster, &altered.union(&damaged_state.subtract(&frozen)), &frozen, repair).await?;
            if altered.is_empty() && found.error.is_some() {
                found.error = Some("the hidden state does not match the size and checksums that runs published".into());
            }
            // A run keeps the stored versions, so only a new table repairs them.
            if is_scd2 && repair == Repair::DropFrozen && !altered.is_empty() {
                found.repair = Some(rebuild(cluster, definition, repair).await?.into());
            }
        }
        Err(e) if is_corruption(&e) => {
            (found.state, found.error, found.lost) = (VerifyState::Unreadable, Some(e.message), windows_json(&frozen));
            found.repair = match repair {
                Repair::No => None,
                Repair::Yes if !frozen.is_empty() => Some(WOULD_LOSE.into()),
                Repair::Yes | Repair::DropFrozen => Some(rebuild(cluster, definition, repair).await?.into()),
            };
        }
        Err(e) => return Err(e),
    }
    Ok(found)
}

/// As [`verify`]. A table that passes is then compared with a recomputation of its SQL.
///
/// # Errors
/// As [`verify`] and [`recompute::mismatch`].
#[boxed]
pub async fn verify_by_recomputing(cluster: &Arc<Cluster>, runner: &Runner, definition: &Definition, repair: Repair) -> Result<Verified> {
    let mut found = verify(cluster, definition, repair).await?;
    if found.state == VerifyState::Sound {
        let mismatch = recompute::mismatch(cluster, runner, &definition.name).await?;
        found.altered(cluster, &mismatch.windows, &RangeSet::empty(), repair).await?;
        found.error = found.error.map(|_| format!("rows differ from a recomputation of the SQL: {}", mismatch.rows));
    }
    Ok(found)
}

/// Windows with rows that no run would give again: frozen ones, and those of an earlier definition. A table without windows that follows
/// the rows of an input has kept what came of those that have gone by their age. No run can recompute an `scd2` history.
fn irreplaceable(artifact: &Artifact, catalog: &Catalog, now: Micros) -> RangeSet {
    let keeps_expired = !artifact.follows_expiry() || TableClock::of(artifact, catalog).is_undecided();
    let ages = |input: &Input| keeps_expired && catalog.table(&input.name).is_some_and(|table| table.max_age().is_some());
    if matches!(artifact.strategy, Strategy::Scd2(_)) || (artifact.follows_rows() && artifact.inputs.iter().any(ages)) {
        return RangeSet::all();
    }
    frozen(artifact, catalog, now).union(&artifact.kept(&RangeSet::all()))
}

impl Verified {
    fn sound(table: &str, version: u64) -> Self {
        let none = || windows_json(&RangeSet::empty());
        Self { table: table.into(), version, state: VerifyState::Sound, rows: 0, windows: none(), lost: none(), error: None, repair: None }
    }

    /// Takes in that these windows are altered, if there are any.
    async fn altered(&mut self, cluster: &Cluster, altered: &RangeSet, frozen: &RangeSet, repair: Repair) -> Result<()> {
        if altered.is_empty() {
            return Ok(());
        }
        (self.state, self.windows, self.lost) = (VerifyState::Altered, windows_json(altered), windows_json(&altered.intersect(frozen)));
        self.error = Some("rows do not match the counts and checksums that runs published".into());
        let windows = altered.subtract(frozen);
        if repair != Repair::No && !windows.is_empty() {
            let which = if windows == *altered { "these windows" } else { "those that are not frozen" };
            cluster.submit(Command::MarkDirty { name: self.table.clone(), windows }).await?;
            self.repair = Some(format!("{which} are computed anew"));
        }
        Ok(())
    }
}

/// The windows for which deltas would use a state that is damaged or incomplete.
async fn damaged_state(base: &TargetSnapshot<'_>, artifact: &Artifact, delta: Option<&DeltaState>) -> Result<RangeSet> {
    let Some(delta) = delta.filter(|delta| delta.stamp != 0 && !delta.windows.is_empty()) else { return Ok(RangeSet::empty()) };
    // With windows the size is an estimate, because runs report it concurrently and rows expire.
    let size = artifact.window.is_none().then(|| Size::of(Some(delta)));
    Ok(if state::is_sound(base, size).await? { RangeSet::empty() } else { delta.windows.clone() })
}

async fn add_up(base: &TargetSnapshot<'_>, artifact: &Artifact) -> Result<Sums> {
    // Rows may come from a cache long after their object is gone.
    for tablet in base.cluster.tablets_in(base.table, &[KeyRange::ALL])? {
        base.cluster.survey(&tablet).await?;
    }
    let parts = base.table.family(Part::FAMILY).filter(|_| matches!(artifact.strategy, Strategy::Merge(_))).map(|f| f.id);
    let window = artifact.window.as_ref();
    let mut sums = Sums::new(base.records(&RangeSet::all()).await?);
    let mut rows = base.rows(None);
    while let Some(some) = rows.try_next().await? {
        for row in some {
            sums.add(base.table, window, parts, row)?;
        }
    }
    Ok(sums)
}

/// Has a table built anew beside itself; what is done, for people. One that is being built, as a clone of a damaged one, begins again.
async fn rebuild(cluster: &Arc<Cluster>, damaged: &Definition, repair: Repair) -> Result<&'static str> {
    if !["", NEXT].contains(&damaged.environment()) {
        return Err(Error::refused(format!("table '{}' is not a production table: drop its environment and apply it again", damaged.name)));
    }
    let catalog = cluster.catalog();
    let definition = match catalog.definition(&name_in(NEXT, &damaged.name)).filter(|_| damaged.environment().is_empty()) {
        None => damaged,
        // It may be about to keep the very rows that are lost.
        Some(next) if repair == Repair::DropFrozen => next,
        Some(_) => return Ok(BUILT_ANEW),
    };
    let (mut artifact, is_next) = (Artifact::from_document(&definition.document)?, definition.environment() == NEXT);
    artifact.check_current(definition.environment())?;
    // Those of one that is being built come from the table that serves.
    artifact.earlier = artifact.earlier.filter(|_| is_next && repair != Repair::DropFrozen);
    let put = PutDefinition {
        renamed_from: None,
        // What is damaged is not to be taken over.
        cloned: false,
        widens: false,
        anew: is_next,
        environment: NEXT.into(),
        spec: artifact.spec.clone(),
        document: artifact.to_document()?,
        fingerprint: definition.fingerprint.clone(),
        inputs: artifact.inputs.iter().map(|i| i.name.clone()).collect(),
    };
    // To read a table takes its time, and the definition may be another one by now.
    if catalog.definition(&definition.name) != Some(definition) {
        return Err(Error::refused(format!("table '{}' was changed meanwhile: verify it again", definition.name)));
    }
    let (put, base) = (vec![put], Some(catalog.definitions_version));
    cluster.submit(Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base, seeds: String::new() }).await?;
    Ok(BUILT_ANEW)
}

/// What records say, less what was read.
struct Sums {
    records: Vec<WindowRecord>,
    /// The records' windows with their places in `records`, rising.
    windows: Vec<(Micros, Micros, usize)>,
    /// Times of rows that no record knows.
    unknown: RangeSet,
    rows: u64,
}

impl Sums {
    fn new(records: Vec<WindowRecord>) -> Self {
        let ranges =
            |(i, r): (usize, &WindowRecord)| r.windows.ranges().iter().map(move |(start, end)| (*start, *end, i)).collect::<Vec<_>>();
        let mut windows: Vec<_> = records.iter().enumerate().flat_map(ranges).collect();
        windows.sort_unstable();
        Self { records, windows, unknown: RangeSet::empty(), rows: 0 }
    }

    fn add(&mut self, table: &Table, window: Option<&OutputWindow>, parts: Option<FamilyId>, row: Row) -> Result<()> {
        row_digests(table, window, parts, row)?.into_iter().for_each(|digest| self.take(digest.time, digest.checksum));
        Ok(())
    }

    fn take(&mut self, time: Micros, checksum: u64) {
        self.rows += 1;
        let after = self.windows.partition_point(|(start, ..)| *start <= time);
        let found = after.checked_sub(1).and_then(|at| self.windows.get(at)).filter(|(_, end, _)| time < *end);
        let Some(record) = found.and_then(|(.., record)| self.records.get_mut(*record)) else {
            self.unknown.insert(time, Micros(time.0.saturating_add(1)));
            return;
        };
        record.rows = record.rows.wrapping_sub(1);
        record.checksum = record.checksum.map(|sum| sum.wrapping_sub(checksum));
    }

    /// Windows in which there is not what runs have published, of those that lie after a time with all that their run made.
    fn altered(&self, from: Micros) -> RangeSet {
        let is_kept = |r: &&WindowRecord| r.windows.ranges().first().is_none_or(|(start, _)| *start >= from);
        let wrong = self.records.iter().filter(|r| r.rows != 0 || r.checksum.is_some_and(|sum| sum != 0)).filter(is_kept);
        wrong.fold(self.unknown.intersect(&RangeSet::of(from, Micros::MAX)), |all, r| all.union(&r.windows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::RunId;
    use runner::table::window_records::RowDigest;

    fn record(run: u64, from: i64, to: i64, items: &[(i64, u64)]) -> WindowRecord {
        let items: Vec<_> = items.iter().map(|&(at, checksum)| RowDigest { time: Micros(at), checksum }).collect();
        WindowRecord::of(RunId(run), RangeSet::of(Micros(from), Micros(to)), "f", &items)
    }

    fn altered(read: &[(i64, u64)]) -> RangeSet {
        altered_from(read, Micros::MIN)
    }

    fn altered_from(read: &[(i64, u64)], from: Micros) -> RangeSet {
        let mut sums = Sums::new(vec![record(1, 0, 10, &[(1, 5), (9, 6)]), record(2, 20, 30, &[(20, 7)]), record(3, 10, 20, &[])]);
        read.iter().for_each(|&(at, checksum)| sums.take(Micros(at), checksum));
        sums.altered(from)
    }

    #[test]
    fn rows_with_the_checksum_of_an_earlier_build_are_counted() {
        let earlier = serde_json::to_string(&record(1, 0, 10, &[(1, 5)])).unwrap().replace("xxh3", "checksum");
        let mut sums = Sums::new(vec![serde_json::from_str(&earlier).unwrap()]);
        assert!(!sums.altered(Micros::MIN).is_empty(), "its row is missing");
        sums.take(Micros(1), 77);
        assert!(sums.altered(Micros::MIN).is_empty());
    }

    #[test]
    fn rows_add_up_or_their_windows_are_named() {
        let of = |from, to| RangeSet::of(Micros(from), Micros(to));
        assert!(altered(&[(9, 6), (20, 7), (1, 5)]).is_empty());
        assert_eq!(altered(&[(1, 5), (20, 7)]), of(0, 10), "a row is missing");
        assert_eq!(altered(&[(1, 5), (9, 6), (20, 8)]), of(20, 30), "a row is another one");
        assert_eq!(altered(&[(1, 5), (9, 6), (20, 7), (15, 1)]), of(10, 20), "a row too many");
        assert_eq!(altered(&[(1, 5), (9, 6), (20, 7), (40, 1)]), of(40, 41), "a row that no run knows");
        assert_eq!(altered(&[(1, 5), (9, 6), (20, 7), (-1, 1)]), of(-1, 0));
        assert!(altered_from(&[(9, 6), (20, 7), (-1, 1)], Micros(5)).is_empty(), "the row went by its age");
        assert_eq!(altered_from(&[(9, 6)], Micros(5)), of(20, 30));
    }
}
