//! Changes that cause no run.

use super::world::{COUNTS, World, days};

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_row_counts_only_if_one_of_its_images_passes_the_constant_conditions() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("raw.events", "raw.events where n > 0 and n % 10 <> 5"))]).await;
    // The value of one late event, with the runs and the events that there are afterwards.
    for (n, runs, events) in [(0, 1, "2"), (5, 1, "2"), (7, 2, "3"), (15, 3, "2"), (-1, 3, "2")] {
        world.fresh().await;
        world.put(&[("late".into(), 30, 99, n)]).await;
        world.fresh().await;
        assert_eq!(
            (world.runs().await.len(), world.rows("select sum(events) from test.counts").await),
            (runs, vec![events.to_owned()]),
            "{n}"
        );
    }
}
