//! An index has exactly the entries of its table, whatever was written, and however the tablets were cut meanwhile.

mod reads;

use super::harness::start_runner;
use super::harness::{DEADLINE, Event, World};
use bytes::Bytes;
use cluster_client::IndexState;
use common::row::{ReadSpec, Row};
use common::schema::{IndexSpec, Table, TableSpec};
use common::value::Value;
use futures::TryStreamExt;
use protocol::rpc::master::{Command, Procedure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SUMS: &str = "name: test.sums\nindexes: [total]\nsql: select user, sum(n)::bigint as total from raw.events group by 1\n";

impl World {
    async fn index_events(&self) {
        let spec = TableSpec { indexes: vec![IndexSpec::on(vec!["n".into()])], ..self.events.spec.clone() };
        self.cluster.submit(Command::ChangeTable { spec }).await.unwrap();
    }

    async fn stored_rows(&self, table: &Arc<Table>) -> Vec<Row> {
        let visible = ReadSpec { ranges: vec![table.key_schema().data_range()], ..ReadSpec::default() };
        self.cluster.read(table, visible, None).try_concat().await.unwrap()
    }

    async fn until<T>(&self, condition: impl AsyncFn() -> Option<T>) -> T {
        let wait = async {
            loop {
                match condition().await {
                    Some(found) => return found,
                    None => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        };
        tokio::time::timeout(DEADLINE, wait).await.unwrap()
    }

    /// Waits for the only index of a table, which is on an integer column, and compares it with the table's cells. Returns the index.
    async fn assert_indexed(&self, table: &str) -> Arc<Table> {
        let table = self.cluster.table(table).unwrap();
        let current = async || self.cluster.index_statuses(&table).await.pop().filter(|index| index.is_current == Some(true));
        let index = self.until(current).await;
        assert_eq!(index.state, IndexState::Ready);
        let column = table.column(&index.columns[0]).unwrap();
        let value = |row: &Row| {
            let cell = row.cells.iter().find(|cell| cell.qualifier == column.stored());
            cell.map(|cell| Value::from_slice(column.ty, &cell.value).unwrap())
        };
        let expected: BTreeMap<Bytes, _> = self.stored_rows(&table).await.iter().map(|row| (row.key.clone(), value(row))).collect();
        let entry = |row: &Row| match &index.stored.key_schema().decode(&row.key).unwrap()[..] {
            [value, Some(Value::Bytes(key))] => (key.clone(), value.clone()),
            other => panic!("{other:?}"),
        };
        let entries = self.stored_rows(&index.stored).await;
        assert_eq!(entries.len(), expected.len());
        assert_eq!(entries.iter().map(entry).collect::<BTreeMap<_, _>>(), expected);
        index.stored
    }

    pub(super) async fn recut_events(&self, procedure: Procedure, tablets: usize) {
        self.cluster.submit(Command::Begin { procedure }).await.unwrap();
        let is_done = async || {
            let catalog = self.cluster.catalog();
            (catalog.tablets_of(self.events.id).iter().filter(|tablet| tablet.open).count() == tablets
                && catalog.tablets_of(self.events.id).len() == tablets)
                .then_some(())
        };
        self.until(is_done).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_of_raw_and_derived_tables_follow_random_writes_under_two_runners() {
    let (world, mut random) = (World::with_memtable(8 << 10).await, StdRng::seed_from_u64(49));
    let _second = start_runner(world.cluster.clone(), world.sql.clone(), "second".into());
    let mut events = |count: usize| -> Vec<Event> {
        (0..count).map(|_| (format!("u{}", random.random_range(0..8)), 0, random.random_range(0..12), random.random_range(0..3))).collect()
    };
    world.put(&events(60)).await;
    world.index_events().await;
    world.apply(&[("sums.yaml", SUMS)]).await;
    let first = world.assert_indexed("raw.events").await;
    for _ in 0..4 {
        world.put(&events(30)).await;
        world.delete(&events(30)).await;
        world.fresh().await;
        assert_eq!(world.assert_indexed("raw.events").await.id, first.id, "changes are applied, without a rebuild");
        world.assert_indexed("test.sums").await;
    }
    assert!(world.runs().await.iter().all(|run| run.table == "test.sums"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_that_returns_to_an_earlier_value_across_a_merge_of_tablets_is_indexed() {
    let mut world = World::new().await;
    let event = |user: &str, n| [(user.to_owned(), 0, 0, n)];
    let tablets = |world: &World| world.cluster.catalog().tablets_of(world.events.id).iter().map(|tablet| tablet.id).collect::<Vec<_>>();
    world.index_events().await;
    world.put(&event("a", 1)).await;
    world.put(&event("z", 1)).await;
    let at = world.events.key_schema().encode_prefix(&[Some(Value::String("m".into()))]).unwrap();
    world.recut_events(Procedure::Split { tablet: tablets(&world)[0], at: Some(at.into()) }, 2).await;
    // The upper tablet's seq passes that of the lower one.
    world.put(&event("z", 2)).await;
    let index = world.assert_indexed("raw.events").await;

    world.runner.take().unwrap().stop().await;
    world.recut_events(Procedure::Merge { tablets: tablets(&world).try_into().unwrap() }, 1).await;
    world.put(&event("z", 1)).await;
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "next".into()));
    assert_eq!(world.assert_indexed("raw.events").await.id, index.id);
}
