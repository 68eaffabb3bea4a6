//! What is tested of a merge, and what it keeps of old windows.

use super::world::World;

const SPENT: &str = "
name: a.spent
strategy: {merge: {key: [user], columns: {n: sum}}}
window: {every: day}
time_column: at
retries: 0
columns: {n: {tests: [{range: {min: 0, max: 100}}]}}
sql: select \"user\", at, n from raw.events
";

#[tokio::test(flavor = "multi_thread")]
async fn the_tests_of_a_merge_are_held_against_what_it_folds() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 70), ("u1".into(), 2, 2, -10)]).await;
    world.apply(&[("spent.yaml", SPENT)]).await;
    world.fresh().await;
    world.put(&[("u1".into(), 25, 3, 60)]).await;
    let status = world.settled().await;
    assert!(status.tables[0].failures[0].error.contains("does not hold for 1 row: (user = 'u1')"), "{status:?}");
    assert_eq!(world.rows("select n from a.spent").await, ["60"]);
}
