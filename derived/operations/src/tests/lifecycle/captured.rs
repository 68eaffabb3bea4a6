//! Readers of a captured table. The tests write the records of its source.

use crate::tests::harness::{World, days};
use cluster_client::FilteredRead;
use common::cell_filter::Filter;
use common::key::KeyRange;
use common::value::Value;
use derived::due::Decider;
use protocol::catalog::RecordWrite;
use protocol::connectors::captured::{Behind, Owner, Versions};
use protocol::rpc::master::{Command, Procedure};
use runner::detect::input_tracker::InputTracker;
use std::collections::BTreeSet;

const TOTALS: &str = "
name: test.totals
key: {unique: [n]}
sql: select n, count(*) as events from raw.events group by n
";

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_pending_once_the_first_checkpoint_is_found_at_the_cursor() {
    let mut world = World::new().await;
    world.put(&days(3)).await;
    world.apply(&[("totals.yaml", TOTALS)]).await;
    world.fresh().await;
    world.runner.take().unwrap().stop().await;
    let (reader, input) = (world.cluster.table("test.totals").unwrap().id, world.events.id);
    let cursor = world.cluster.catalog().published(reader).unwrap().inputs[0].cursor.clone();

    let owner = RecordWrite::put(Owner::key("raw.events"), &Owner { source: "crm".into(), epoch: 1 });
    let checkpoint = RecordWrite::put(Versions::key("raw.events"), &Versions { published: Some(cursor.clone()), ..Versions::default() });
    let mut tracker = InputTracker::new(world.cluster.clone(), world.sql.clone(), false);
    for write in [owner, checkpoint] {
        world.cluster.submit(Command::write_records(vec![write.unwrap()])).await.unwrap();
        tracker.collect(&BTreeSet::new(), true, &Decider::default()).await;
        assert!(tracker.pending()[&(reader, input)].is_empty());
        assert_eq!(tracker.pin(reader, input), Some(&cursor));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filtered_read_of_a_stopped_table_returns_the_rows_of_both_merged_tablets() {
    let world = World::new().await;
    let tablets = || world.cluster.catalog().tablets_of(world.events.id).iter().map(|tablet| tablet.id).collect::<Vec<_>>();
    world.put(&[("a".into(), 0, 0, 0)]).await;
    let at = world.events.key_schema().encode_prefix(&[Some(Value::String("m".into()))]).unwrap();
    world.recut_events(Procedure::Split { tablet: tablets()[0], at: Some(at.into()) }, 2).await;
    world.put(&[("z".into(), 0, 0, 0)]).await;
    let versions = Versions { published: Some(world.cluster.snapshot(&world.events).await.unwrap()), ..Versions::default() };
    let writes =
        [RecordWrite::put(Versions::key("raw.events"), &versions), RecordWrite::put(Behind::key("raw.events"), &Behind::default())];
    world.cluster.submit(Command::write_records(writes.map(Result::unwrap).into())).await.unwrap();
    world.recut_events(Procedure::Merge { tablets: tablets().try_into().unwrap() }, 1).await;

    for reverse in [false, true] {
        let (mut read, mut rows) = (FilteredRead::new(world.events.clone(), vec![KeyRange::ALL], reverse, Filter::PassAll, 10), 0);
        while !read.is_done() {
            rows += read.next_page(&world.cluster).await.unwrap().rows.len();
        }
        assert_eq!(rows, 2);
    }
}
