//! Writes whose checks need a row from the store.

use super::{LATENCY, by_user, event, load, world};
use common::schema::ColumnConstraints;
use tokio::time::{sleep, timeout};

#[tokio::test(start_paused = true)]
async fn a_write_holds_no_lock_while_it_waits_for_its_row() {
    for append_only in [false, true] {
        let (mut world, store) = world(by_user(), true);
        world.spec.append_only = append_only;
        world.spec.constraints.insert("a".into(), ColumnConstraints { not_null: true, ..ColumnConstraints::default() });
        load(&mut world, (0..2_000).map(|user| (user, 1))).await;
        let ((_engine, tablet), table) = (world.start().await, world.table());
        let mut partial = event(&table, 1_000, 1);
        partial.mutations.truncate(1);
        store.enable(true);
        let other = async {
            sleep(LATENCY / 8).await;
            store.enable(false);
            timeout(LATENCY / 2, tablet.write(vec![event(&table, 5_000, 2)], None)).await
        };
        let (cold, other) = tokio::join!(tablet.write(vec![partial], None), other);
        assert!(cold.unwrap()[0].is_ok() && other.unwrap().unwrap()[0].is_ok());
    }
}
