//! A runner that polls an input later than the runner that computes its reader.

use super::harness::{World, days};
use crate::detect::input_tracker::InputTracker;
use derived::due::Decider;
use protocol::catalog::RecordWrite;
use protocol::connectors::captured::{Owner, Versions};
use protocol::rpc::master::Command;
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
