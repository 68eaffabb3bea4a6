use super::harness::{Client, World, changes, scan, set, table, target};
use common::ErrorKind;
use common::edit::{EditCell, RowEdit};
use common::ids::{RunId, Seq};
use common::row::{Mutation, RowMutation};
use common::schema::{Table, TableKind};
use protocol::rpc::tablet::{ApplyRequest, ReadAt, RunVersion, StageRequest};

async fn stage(client: &mut Client, table: &Table, run: u64, rows: Vec<RowMutation>) {
    let mut edits = Vec::new();
    for row in rows {
        let [Mutation::Set { family, qualifier, value, .. }] = row.mutations.as_slice() else { panic!("{row:?}") };
        let mut sets = Vec::new();
        EditCell { family: *family, qualifier, value }.pack(&mut sets);
        RowEdit { sets: &sets, ..RowEdit::delete(&row.key) }.pack(&mut edits);
    }
    client.stage(StageRequest { target: target(table), run, edits: edits.into(), ..StageRequest::default() }).await.unwrap();
}

fn at(version: u64, runs: &[(u64, u64)]) -> ReadAt {
    let runs = runs.iter().map(|&(run, version)| RunVersion::new(RunId(run), Seq(version))).collect();
    ReadAt { seq: version, runs, ages: None }
}

#[tokio::test]
async fn a_read_applies_the_runs_that_lead_to_its_version() {
    let world = World::new().await;
    let t = table(7, "d.t", TableKind::Derived);
    let (server, mut c) = world.serve(&[&t], 1).await;
    stage(&mut c, &t, 11, vec![set(&t, "a", 1), set(&t, "b", 1)]).await;
    stage(&mut c, &t, 12, vec![set(&t, "b", 2)]).await;
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), Vec::<String>::new(), "staged rows are invisible");

    assert_eq!(scan(&mut c, &t, &["k", "n"], at(1, &[(11, 1), (12, 2)])).await.unwrap(), ["a 1", "b 1"]);
    world.until(|r| r.tablets.iter().any(|t| t.visible_seq == Seq(1))).await;
    assert_eq!(scan(&mut c, &t, &["k", "n"], at(2, &[(11, 1), (12, 2)])).await.unwrap(), ["a 1", "b 2"]);
    assert_eq!(scan(&mut c, &t, &["k", "n"], at(1, &[])).await.unwrap(), ["a 1", "b 1"], "an older version stays readable");
    assert_eq!(changes(&mut c, &t, &["k", "n"], Seq(1), at(2, &[])).await.unwrap(), ["b 1 0", "b 2 1"]);
    assert_eq!(scan(&mut c, &t, &["k"], at(3, &[])).await.unwrap_err().kind, ErrorKind::Unavailable, "nobody said how to get to 3");
    // A run without rows here only advances the version.
    assert_eq!(scan(&mut c, &t, &["k", "n"], at(3, &[(13, 3)])).await.unwrap(), ["a 1", "b 2"]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn runs_are_applied_and_dropped_by_request_and_by_order() {
    let world = World::new().await;
    let t = table(7, "d.t", TableKind::Derived);
    let (server, mut c) = world.serve(&[&t], 1).await;
    for run in 11..=13 {
        stage(&mut c, &t, run, vec![set(&t, &run.to_string(), 1)]).await;
    }
    let runs = vec![RunVersion::new(RunId(11), Seq(1))];
    c.apply(ApplyRequest { target: target(&t), runs }).await.unwrap();
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), ["11"]);
    world.order(|said| said.desired[0].runs = vec![(RunId(12), Seq(2))]);
    world.until(|r| r.tablets.iter().any(|t| t.visible_seq == Seq(2))).await;
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), ["11", "12"]);
    let taken = world.order(|said| said.desired[0].aborted = vec![RunId(13)]);
    world.until_taken(taken).await;
    assert_eq!(scan(&mut c, &t, &["k"], at(3, &[(13, 3)])).await.unwrap(), ["11", "12"], "what was dropped does not come back");
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_table_takes_runs_of_the_environment_that_owns_it_and_of_no_other() {
    let world = World::new().await;
    let (serving, tried) = (table(7, "d.t", TableKind::Derived), table(8, "d__dev.t", TableKind::Derived));
    let (server, mut c) = world.serve(&[&serving, &tried], 1).await;
    let refused = Some(ErrorKind::FailedPrecondition);
    let cases = [(&serving, "", None), (&serving, "dev", refused), (&tried, "dev", None), (&tried, "ci", refused)];
    for (table, environment, refusal) in cases.into_iter().chain([(&tried, "", Some(ErrorKind::NotMine))]) {
        let request = StageRequest { target: target(table), run: 1, environment: environment.into(), ..StageRequest::default() };
        assert_eq!(c.stage(request).await.err().map(|e| common::Error::from(e).kind), refusal, "'{environment}' at {}", table.name);
    }
    server.shutdown().await.unwrap();
}
