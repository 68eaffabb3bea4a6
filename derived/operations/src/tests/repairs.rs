//! Repeated recomputation of one day leaves only run log entries behind. Recomputing several days does not read the days between them.

mod outdated;
mod prefixes;
mod window_deltas;

use super::harness::{COUNTS, DEADLINE, World, days, size};
use common::ids::TabletId;
use common::version::RangeSet;
use runner::table::snapshot::TargetSnapshot;

/// So small that the rows of some dozen repairs are flushed.
const MEMTABLE_BYTES: usize = 100_000;
/// One for each of four days at rest; for the repaired day and for the window records, four that are being merged and what that makes.
const MAX_SSTABLES: usize = 4 + 2 * (4 + 1);

/// What is kept of `test.counts`, without the numbers that grow: a digit stands for any number.
#[derive(Debug, PartialEq)]
struct Kept {
    refresh_state: String,
    window_records: usize,
    others: (usize, usize),
}

impl Kept {
    async fn of(world: &World) -> Self {
        let table = world.cluster.table("test.counts").unwrap();
        // Tablets tell soon which runs they have applied.
        let applied = async {
            loop {
                let catalog = world.cluster.catalog();
                let published = catalog.published(table.id).unwrap();
                if published.runs.is_empty() && published.claimed.is_empty() && catalog.run_records.is_empty() {
                    return catalog;
                }
                world.cluster.catalog_after(catalog.version).await;
            }
        };
        let catalog = tokio::time::timeout(DEADLINE, applied).await.unwrap();
        let published = catalog.published(table.id).unwrap();
        let base = TargetSnapshot { cluster: &world.cluster, table: &table, version: published.version };
        let mut refresh_state = serde_json::to_string(published).unwrap();
        refresh_state.retain(|c| !c.is_ascii_digit());
        let window_records = base.records(&RangeSet::all()).await.unwrap().len();
        Self { refresh_state, window_records, others: (catalog.change_records.len(), catalog.notices.len()) }
    }
}

async fn repair(world: &World, ids: std::ops::Range<i64>) {
    for id in ids {
        world.put(&[("u7".into(), 2 * 24, id, 1)]).await;
        world.fresh().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repairing_one_day_again_and_again_leaves_only_runs_in_the_log() {
    // `STELE_TEST_REPAIRS` overrides the count. 1,000 repairs take minutes.
    let repairs: i64 = std::env::var("STELE_TEST_REPAIRS").map_or(size(8, 25), |n| n.parse().unwrap());
    let world = World::with_memtable(MEMTABLE_BYTES).await;
    world.put(&days(5)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    repair(&world, 100..103).await;
    let (before, runs, objects) = (Kept::of(&world).await, world.runs().await.len(), objects(&world));
    repair(&world, 103..103 + repairs).await;
    let after = Kept::of(&world).await;
    println!("{repairs} repairs: {after:?}, SSTables {objects} before, {} after", self::objects(&world));
    assert_eq!(after, before);
    assert_eq!(world.runs().await.len(), runs + usize::try_from(repairs).unwrap());
    assert_eq!(world.rows("select events from test.counts where day = '2026-01-03'").await, [(repairs + 4).to_string()]);
    assert!(self::objects(&world) <= MAX_SSTABLES, "compaction keeps few, however many were flushed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_that_are_repaired_together_read_no_day_between_them() {
    let world = World::new().await;
    world.put(&days(20)).await;
    world.apply(&[("counts.yaml", COUNTS)]).await;
    world.fresh().await;
    world.put(&[2, 9, 17].map(|day| ("u7".to_owned(), day * 24, 100, 1))).await;
    world.fresh().await;
    assert_eq!(world.runs().await.last().unwrap().windows.ranges().len(), 3);
    assert_eq!(world.rows("select rows_in, rows_changed from system.runs order by run desc limit 1").await, ["6 | 3"]);
    assert_eq!(world.rows("select count(*), sum(events) from test.counts").await, ["20 | 23"]);
}

/// SSTables of the derived table.
fn objects(world: &World) -> usize {
    let catalog = world.cluster.catalog();
    let table = catalog.table("test.counts").unwrap();
    let of = |tablet: TabletId| world.stored(&format!("tablets/{tablet}/sst")).len();
    catalog.tablets_of(table.id).iter().map(|t| of(t.id)).sum()
}
