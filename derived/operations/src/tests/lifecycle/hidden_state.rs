//! The hidden state of deltas: no reader sees it, its size is recorded, and it is built, repaired and deleted with the result.

use crate::api::{self, Repair, VerifyState};
use crate::tests::harness::{DEADLINE, Event, World};
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::version::RangeSet;
use delta::{StateEntry, StateReader};
use futures::TryStreamExt;
use protocol::catalog::{DeltaState, RunRecord, STATE_PREFIX};
use protocol::rpc::master::{Command, Procedure, Publish};
use query::distributed::Tasks;
use runner::publish::claims::Claims;
use runner::queries::window_plan;
use runner::table::snapshot::TargetSnapshot;
use runner::table::state::{StateWriter, StoredState};
use std::collections::HashMap;
use std::num::NonZeroUsize;

const TABLE: &str = "test.busy";
/// Stores 7 groups and their values, and shows none until a group grows.
const BUSY: &str = "select n, count(distinct \"user\") as users, avg(id) as mean, sum(id * 0.5::float8) as halves, max(id) as last \
                    from raw.events group by 1 having count(*) > 10";

fn events(ids: std::ops::Range<i64>) -> Vec<Event> {
    ids.map(|id| (format!("u{}", id % 5), 0, id, id % 7)).collect()
}

impl World {
    async fn define(&self, refresh: &str, sql: &str) {
        self.apply(&[("busy.yaml", &format!("name: {TABLE}\nrefresh: {refresh}\nsql: |\n  {sql}\n"))]).await;
        self.fresh().await;
    }

    fn delta_state(&self) -> DeltaState {
        self.cluster.catalog().published(self.cluster.table(TABLE).unwrap().id).unwrap().delta.clone().unwrap()
    }

    /// The stored entries, whose size must be that of the catalog.
    async fn state_entries(&self) -> Vec<StateEntry> {
        let table = self.cluster.table(TABLE).unwrap();
        let base = TargetSnapshot { cluster: &self.cluster, table: &table, version: Seq(self.version(TABLE)) };
        let entries: Vec<StateEntry> = StoredState::new(&base).scan(vec![Bytes::new()]).try_concat().await.unwrap();
        let (bytes, recorded) = (entries.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>(), self.delta_state());
        assert_eq!((entries.len() as u64, bytes as u64), (recorded.state_rows, recorded.state_bytes));
        entries
    }

    /// Waits for the table, and asserts that it equals `sql`, that it is sound, and how its last run has refreshed it.
    async fn assert_refreshed(&self, sql: &str, path: &str) {
        self.fresh().await;
        let last = self.runs().await.pop().unwrap().path;
        assert!(last.starts_with(path), "{last}");
        let (session, stored) = (self.sql.session(HashMap::new()).unwrap(), format!("select * from {TABLE}"));
        let plan = query::plan(&session, &format!("(({sql}) except all {stored}) union all ({stored} except all ({sql}))")).await;
        let differing = window_plan::run(&session, plan.unwrap()).await.unwrap().batches;
        assert!(differing.iter().all(|batch| batch.num_rows() == 0), "{differing:?}");
        assert_eq!(api::verify(&self.cluster, TABLE, Repair::No).await.unwrap().state, VerifyState::Sound);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_is_invisible_survives_a_split_and_goes_when_deltas_end() {
    let world = World::new().await;
    world.put(&events(0..70)).await;
    world.define("incremental", BUSY).await;
    world.assert_refreshed(BUSY, "whole").await;
    let (entries, table) = (world.state_entries().await, world.cluster.table(TABLE).unwrap());
    assert_eq!(entries.len(), 7 + 35);
    assert_eq!(world.rows("select count(*) from test.busy").await, ["0"]);
    let estimate: u64 = world.cluster.status(&table).await.unwrap().iter().map(|(_, status)| status.row_estimate).sum();
    assert!(estimate <= 1, "{estimate} rows are more than the window record");

    let (tablet, at) = (world.cluster.catalog().tablets_of(table.id)[0].id, [&STATE_PREFIX[..], &entries[20].0].concat());
    world.cluster.submit(Command::Begin { procedure: Procedure::Split { tablet, at: Some(at.into()) } }).await.unwrap();
    let split = async {
        let mut catalog = world.cluster.catalog();
        while catalog.tablets_of(table.id).iter().filter(|tablet| tablet.open).count() < 2 {
            catalog = world.cluster.catalog_after(catalog.version).await;
        }
    };
    tokio::time::timeout(DEADLINE, split).await.unwrap();
    world.put(&events(70..76)).await;
    world.assert_refreshed(BUSY, "delta").await;
    assert_eq!(world.rows("select count(*) from test.busy").await, ["6"]);
    world.delete(&events(0..76).into_iter().filter(|event| event.3 > 1 || event.2 == 70).collect::<Vec<_>>()).await;
    world.assert_refreshed(BUSY, "delta").await;
    assert_eq!(world.state_entries().await.len(), 2 + 10, "an empty group leaves nothing");

    world.define("full", BUSY).await;
    world.put(&events(100..101)).await;
    world.assert_refreshed(BUSY, "whole").await;
    assert_eq!(world.state_entries().await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_rebuild_gives_the_state_of_a_local_one() {
    let sql = format!("select * from ({BUSY}) where last > (select min(id) from raw.events) order by mean desc limit 3");
    let world = World::new().await;
    world.put(&events(0..100)).await;
    world.sql.set_distribution(Tasks::Forced(NonZeroUsize::new(3).unwrap()));
    world.define("incremental", &sql).await;
    world.assert_refreshed(&sql, "whole").await;
    assert_eq!(world.rows("select count(*) > 0 from system.run_stages where stage like 'query stage%'").await, ["true"]);
    let partitioned = world.state_entries().await;

    world.sql.set_distribution(Tasks::Local);
    world.cluster.submit(Command::MarkDirty { name: TABLE.into(), windows: RangeSet::all() }).await.unwrap();
    world.assert_refreshed(&sql, "whole").await;
    assert_eq!(world.state_entries().await, partitioned);
    assert_eq!(world.rows("select state_rows_changed from system.runs order by run desc limit 1").await, ["0"]);
    world.delete(&events(98..100)).await;
    world.assert_refreshed(&sql, "delta").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_stage_a_large_state_and_replace_the_stored_one() {
    let sql = format!("select * from ({BUSY}) order by mean desc limit 3");
    let mut world = World::new().await;
    world.run_within(0).await;
    world.sql.set_distribution(Tasks::Forced(NonZeroUsize::new(3).unwrap()));
    world.put(&events(0..100)).await;
    world.define("incremental", &sql).await;
    // No delta fits, so this is a rebuild too. It deletes the state of one group.
    world.delete(&events(0..100).into_iter().filter(|event| event.3 == 2 || event.2 > 95).collect::<Vec<_>>()).await;
    world.assert_refreshed(&sql, "whole").await;
    let partitioned = world.state_entries().await;
    assert!(!partitioned.is_empty());

    world.run_within(1 << 30).await;
    world.sql.set_distribution(Tasks::Local);
    world.cluster.submit(Command::MarkDirty { name: TABLE.into(), windows: RangeSet::all() }).await.unwrap();
    world.assert_refreshed(&sql, "whole").await;
    assert_eq!(world.state_entries().await, partitioned);
    assert_eq!(world.rows("select state_rows_changed from system.runs order by run desc limit 1").await, ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verify_finds_a_missing_or_damaged_state_row_and_repairs_it() {
    let world = World::new().await;
    world.put(&events(0..80)).await;
    world.define("incremental", BUSY).await;
    let (entries, table) = (world.state_entries().await, world.cluster.table(TABLE).unwrap());
    let (key, value) = &entries[3];
    for replacement in [None, Some(vec![1; value.len()])] {
        let (fingerprint, all) = (world.cluster.catalog().definition(TABLE).unwrap().fingerprint.clone(), RangeSet::all());
        let (windows, runner) = (all.clone(), "test".into());
        let claim =
            Command::Claim { table: table.id, fingerprint: fingerprint.clone(), windows, whole: true, runner, short_ttl: false, cut: None };
        let claim = Claims::new(world.cluster.clone()).claim(table.id, claim).await.unwrap();
        let base = TargetSnapshot { cluster: &world.cluster, table: &table, version: claim.base };
        let mut writer = StateWriter::new(&base, &[KeyRange::single(key)], claim.run, world.cluster.clock().now());
        if let Some(replacement) = &replacement {
            writer.push(key, replacement).await.unwrap();
        }
        assert_eq!(writer.finish().await.unwrap().rows_changed, 1);
        let record = Box::new(RunRecord { table: TABLE.into(), delta: Some(world.delta_state()), ..RunRecord::default() });
        let (windows, complete, inputs) = (all.clone(), all, Vec::new());
        let publish = Publish { claim: claim.id, fingerprint, changed: true, windows, complete, inputs, resumed: None, record };
        world.cluster.submit(Command::Publish(Box::new(publish))).await.unwrap();
        claim.settle();

        let found = api::verify(&world.cluster, TABLE, Repair::Yes).await.unwrap();
        assert!(found.state == VerifyState::Altered && found.error.as_ref().unwrap().contains("hidden state"), "{found:?}");
        world.assert_refreshed(BUSY, "whole").await;
        assert_eq!(world.state_entries().await, entries);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_whose_state_cannot_be_built_does_without() {
    let sql = "select id, length(text) as size from (select id, repeat('x', n::int) as text from raw.events order by id, 2 limit 1)";
    let (world, wide) = (World::new().await, |id| ("u".to_owned(), 0, id, 1 << 20));
    world.put(&[wide(0)]).await;
    world.define("incremental", sql).await;
    assert_eq!(world.state_entries().await.len(), 1);
    world.put(&(1..20).map(wide).collect::<Vec<_>>()).await;
    world.assert_refreshed(sql, "whole: its state cannot be built").await;
    assert_eq!((world.delta_state().stamp, world.state_entries().await), (0, vec![]));
}
