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

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_come_too_late_are_counted_once() {
    let world = World::new().await;
    world.put(&days(3)).await;
    world.complete_until(3 * 24).await;
    world.apply(&[("counts.yaml", &COUNTS.replace("strategy: replace", "strategy: append\nlate: ignore"))]).await;
    world.fresh().await;
    world.put(&[("late".into(), 1, 97, 0), ("late".into(), 30, 98, 0), ("early".into(), 80, 99, 0)]).await;
    assert_eq!(world.settled().await.tables[0].late_rows, 2);
    // The next run takes them into the books.
    world.complete_until(4 * 24).await;
    assert_eq!(world.settled().await.tables[0].late_rows, 2);
    assert_eq!(world.cluster.catalog().published.values().next().unwrap().late_rows, 2);
}
