use super::harness::{World, changes, collect, key, mark, read, scan, set, table, target, write, write_request};
use common::ErrorKind;
use common::ids::{FamilyId, Seq};
use common::predicate::{Predicate, Test};
use common::row::columnar::ColumnarRows;
use common::row::packed::PackedBuilder;
use common::row::{Columns, Mutation, ReadSpec, RowMutation};
use common::schema::TableKind;
use common::value::Value;
use protocol::rpc::master::TabletState;
use protocol::rpc::tablet::{ReadAt, ScanRequest, StatusRequest, WriteRequest};

#[tokio::test]
async fn rows_are_written_read_scanned_and_followed() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    let results = write(&mut c, &t, vec![set(&t, "b", 2), set(&t, "a", 1), mark(&t, "c")]).await.unwrap();
    assert!(results.iter().all(|r| r.error().is_none() && r.seq > 0));
    let before = c.status(StatusRequest { target: target(&t), ..StatusRequest::default() }).await.unwrap().into_inner().visible_seq;

    let rows = read(&mut c, &t, ReadSpec::row(&key(&t, "a")), ReadAt::newest()).await.unwrap();
    assert_eq!((rows.len(), rows[0].cells.len()), (1, 1));
    assert_eq!(scan(&mut c, &t, &["k", "n", "attrs"], ReadAt::newest()).await.unwrap(), ["a 1 ", "b 2 ", "c  "]);
    assert_eq!(scan(&mut c, &t, &["s", "k"], ReadAt::newest()).await.unwrap(), [" a", " b", " c"], "rows without a wanted cell show");
    assert_eq!(scan(&mut c, &t, &[], ReadAt::newest()).await.unwrap().len(), 3);

    write(&mut c, &t, vec![set(&t, "a", 10), set(&t, "b", 2)]).await.unwrap();
    let delete = RowMutation { key: key(&t, "c"), mutations: vec![Mutation::DeleteRow] };
    write(&mut c, &t, vec![delete, set(&t, "d", 4)]).await.unwrap();
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::seq(Seq(before))).await.unwrap(), ["a 1", "b 2", "c "], "a snapshot stays");
    let changed = changes(&mut c, &t, &["k", "n"], Seq(before), ReadAt::newest()).await.unwrap();
    assert_eq!(changed, ["a 1 0", "a 10 1", "c  0", "d 4 1"], "b was rewritten as it was");
    assert_eq!(changes(&mut c, &t, &["k"], Seq(before), ReadAt::seq(Seq(before))).await.unwrap(), Vec::<String>::new());
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn readers_of_the_same_changes_each_get_those_of_their_own_columns() {
    const ROWS: i64 = 6000;
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    let mut versions = Vec::new();
    for (rows, added) in [(ROWS, 0), (ROWS + 1, 1)] {
        let results = write(&mut c, &t, (0..rows).map(|n| set(&t, &format!("{n:04}"), n + added)).collect()).await.unwrap();
        versions.push(Seq(results.iter().map(|result| result.seq).max().unwrap()));
    }
    let of_n: Vec<_> = (0..ROWS).flat_map(|n| [format!("{n} 0"), format!("{} 1", n + 1)]).chain([format!("{} 1", ROWS + 1)]).collect();
    let (of_key, of_none) = (vec![format!(" {ROWS} 1")], vec!["1".to_owned()]);
    let readers: [(&[&str], _); 4] = [(&["n"], &of_n), (&["s", "k"], &of_key), (&["n"], &of_n), (&[], &of_none)];
    for (columns, expected) in readers {
        assert!(changes(&mut c, &t, columns, versions[0], ReadAt::seq(versions[1])).await.unwrap() == *expected, "{columns:?}");
    }
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn packed_rows_are_written_and_damaged_ones_are_refused() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    let mut builder = PackedBuilder::default();
    [set(&t, "b", 2), set(&t, "a", 1), mark(&t, "c")].iter().for_each(|row| builder.push(row).unwrap());
    let packed = builder.finish().encode();
    let damaged = WriteRequest { packed: packed.slice(..packed.len() - 1), ..write_request(&t, Vec::new()) };
    let both = WriteRequest { packed: packed.clone(), ..write_request(&t, vec![set(&t, "d", 4)]) };
    for request in [damaged, both] {
        assert_eq!(common::Error::from(c.write(request).await.unwrap_err()).kind, ErrorKind::InvalidArgument);
    }
    let results = c.write(WriteRequest { packed, ..write_request(&t, Vec::new()) }).await.unwrap().into_inner().results;
    assert_eq!(results.iter().filter(|r| r.error().is_none()).count(), 3);
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap(), ["a 1", "b 2", "c "]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_load_is_attached_unless_it_is_damaged_or_was_checked_before_the_fence() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    let batch = ColumnarRows::of_mutations(&t, &[mark(&t, "b"), mark(&t, "a")]).unwrap().encoded().clone();
    let load = |checked_version: u64| WriteRequest { columnar: vec![batch.clone()], checked_version, ..write_request(&t, Vec::new()) };
    let damaged = WriteRequest { columnar: vec![batch.slice(..batch.len() - 1)], ..load(9) };
    let both = WriteRequest { rows: vec![set(&t, "d", 4).into()], ..load(9) };
    for request in [damaged, both] {
        assert_eq!(common::Error::from(c.write(request).await.unwrap_err()).kind, ErrorKind::InvalidArgument);
    }
    c.write(WriteRequest { load_fence: 9, internal: true, ..write_request(&t, Vec::new()) }).await.unwrap();
    assert!(c.write(load(8)).await.unwrap().into_inner().results.is_empty());
    assert!(read(&mut c, &t, ReadSpec::default(), ReadAt::newest()).await.unwrap().is_empty());
    assert_eq!(c.write(load(9)).await.unwrap().into_inner().results.len(), 1);
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), ["a", "b"]);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_wrong_row_is_refused_alone_and_a_wrong_request_whole() {
    let world = World::new().await;
    let mut appended = table(8, "raw.log", TableKind::Raw);
    appended.spec.append_only = true;
    let (t, system, derived) =
        (table(7, "raw.t", TableKind::Raw), table(9, "system.s", TableKind::System), table(10, "d.d", TableKind::Derived));
    let (server, mut c) = world.serve(&[&t, &appended, &system, &derived], 1).await;

    let mut unknown = set(&t, "b", 2);
    if let Mutation::Set { family, .. } = &mut unknown.mutations[0] {
        *family = FamilyId(99);
    }
    let empty = RowMutation { key: key(&t, "c"), mutations: Vec::new() };
    let results = write(&mut c, &t, vec![set(&t, "a", 1), unknown, empty, set(&t, "d", 4)]).await.unwrap();
    let kinds: Vec<_> = results.iter().map(|r| r.error().map(|e| e.kind)).collect();
    assert_eq!(kinds, [None, Some(ErrorKind::InvalidArgument), Some(ErrorKind::InvalidArgument), None]);
    assert_eq!(scan(&mut c, &t, &["k"], ReadAt::newest()).await.unwrap(), ["a", "d"]);

    let delete = RowMutation { key: key(&appended, "a"), mutations: vec![Mutation::DeleteRow] };
    let results = write(&mut c, &appended, vec![delete]).await.unwrap();
    assert!(results[0].error().unwrap().message.contains("append-only"));
    for closed in [&system, &derived] {
        let e = write(&mut c, closed, vec![set(closed, "a", 1)]).await.unwrap_err();
        assert_eq!(e.kind, ErrorKind::FailedPrecondition, "{}", closed.name);
    }
    let mut internal = write_request(&system, vec![set(&system, "a", 1)]);
    internal.internal = true;
    assert!(c.write(internal).await.is_ok());
    let mut short = write_request(&t, vec![set(&t, "a", 1)]);
    short.request_id = bytes::Bytes::from_static(b"short");
    assert_eq!(c.write(short).await.unwrap_err().code(), tonic::Code::InvalidArgument);
    let e = scan(&mut c, &t, &["nope"], ReadAt::newest()).await.unwrap_err();
    assert!(e.message.contains("nope"), "{e}");
    let other = table(11, "raw.other", TableKind::Raw);
    assert_eq!(scan(&mut c, &other, &["k"], ReadAt::newest()).await.unwrap_err().kind, ErrorKind::NotMine);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_repeated_write_gets_its_first_result() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    let mut request = write_request(&t, vec![set(&t, "a", 1)]);
    request.request_id = bytes::Bytes::from_static(&[7; 16]);
    let first = c.write(request.clone()).await.unwrap().into_inner();
    assert_eq!(c.write(request).await.unwrap().into_inner(), first);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn large_scans_come_in_many_messages_and_stop_with_their_reader() {
    let world = World::new().await;
    let t = table(7, "raw.t", TableKind::Raw);
    let (server, mut c) = world.serve(&[&t], 1).await;
    for block in 0..20 {
        let rows = (0..500).map(|i| set(&t, &format!("{:05}", block * 500 + i), i)).collect();
        write(&mut c, &t, rows).await.unwrap();
    }
    let test = Test::In(vec![Value::Int64(7), Value::Int64(8)]);
    let conditions = ScanRequest::conditions_of(&[Predicate { column: "n".into(), test }]).unwrap();
    let (target_of, spec) = (target(&t), Some(ReadSpec::default().into()));
    let request = ScanRequest { target: target_of, spec, columns: vec!["k".into()], any_order: true, conditions, ..ScanRequest::default() };
    let found = collect(c.scan(request).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(found.iter().map(|batch| batch.num_rows()).sum::<usize>(), 40);
    let all = scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap();
    assert_eq!((all.len(), all[0].as_str(), all[9999].as_str()), (10_000, "00000 0", "09999 499"));
    // More unread scans than there are permits: each holds its own messages and nobody else's turn.
    let mut unread = Vec::new();
    for _ in 0..24 {
        let (target, spec) = (target(&t), Some(ReadSpec::default().into()));
        let request = ScanRequest { target, spec, columns: vec!["k".into()], batch_rows: 16, ..ScanRequest::default() };
        unread.push(c.scan(request).await.unwrap());
    }
    let spec = ReadSpec { columns: Columns::Some(Vec::new()), keep_empty_rows: true, ..ReadSpec::default() };
    assert_eq!(read(&mut c, &t, spec, ReadAt::newest()).await.unwrap().len(), 10_000);
    assert_eq!(scan(&mut c, &t, &[], ReadAt::newest()).await.unwrap().len(), 10_000);
    drop(unread);
    server.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_surplus_tablet_is_closed_and_reported_closed() {
    let world = World::new().await;
    let (t, u) = (table(7, "raw.t", TableKind::Raw), table(8, "raw.u", TableKind::Raw));
    let (server, mut c) = world.serve(&[&t, &u], 1).await;
    write(&mut c, &t, vec![set(&t, "a", 1)]).await.unwrap();
    world.order(|said| said.desired.retain(|d| d.table == u.id));
    let report = world.until_tablet(7, |_, state| *state == TabletState::Closed).await;
    assert_eq!(report.tablets.iter().find(|r| r.tablet.0 == 7).unwrap().visible_seq, Seq(1));
    assert_eq!(read(&mut c, &t, ReadSpec::default(), ReadAt::newest()).await.unwrap_err().kind, ErrorKind::NotMine);
    assert_eq!(scan(&mut c, &u, &["k"], ReadAt::newest()).await.unwrap(), Vec::<String>::new());
    world.order(|said| said.desired.push(super::harness::desired(&t, 2)));
    world.until_tablet(7, |epoch, state| epoch == 2 && *state == TabletState::Open).await;
    assert_eq!(scan(&mut c, &t, &["k", "n"], ReadAt::newest()).await.unwrap(), ["a 1"]);
    server.shutdown().await.unwrap();
}
