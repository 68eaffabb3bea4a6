//! Failover tests: requests whose tablet changes owner, and commands whose master is unreachable.

use super::fake::scans::{KEYS, ROWS, TABLE, setup_scans};
use super::fake::{Fault, Setup, setup};
use super::{keys, set};
use crate::channels::Channels;
use crate::master::MasterClient;
use crate::{TabletScan, is_interrupted_scan};
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use common::ids::{Seq, ServerId};
use common::row::ReadSpec;
use common::version::VersionMap;
use common::{ErrorKind, Result};
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use protocol::catalog::Tablet;
use protocol::rpc::master::Command;
use protocol::rpc::net::{Io, Listening, Net, Tcp};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

async fn scanned((setup, tablet): &(Setup, Tablet), spec: ReadSpec, any_order: bool, at: VersionMap) -> Result<Vec<i64>> {
    let wanted = TabletScan { columns: vec!["k".into()], spec, any_order, ..TabletScan::default() };
    let batches: Vec<_> = setup.cluster.scan_tablet(&TABLE, tablet, wanted, Some(at)).try_collect().await?;
    Ok(batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect())
}

fn version() -> VersionMap {
    VersionMap::whole(Seq(5))
}

/// Once the stuck request has arrived, its server is declared dead and another one, at the same address, gets all tablets.
async fn fail_over(setup: &Setup) {
    while !setup.fake.state.lock().faults.is_empty() {
        tokio::task::yield_now().await;
    }
    setup.catalog.send_modify(|catalog| {
        let (id, old) = (ServerId(2), catalog.servers.remove(&ServerId(1)).unwrap());
        catalog.servers.insert(id, Arc::new(protocol::catalog::Server { id, address: old.address.clone() }));
        let moved = |tablet: &Tablet| Tablet { epoch: tablet.epoch.next(), server: Some(id), ..tablet.clone() };
        catalog.tablets = Arc::new(catalog.tablets.iter().map(moved).collect::<Vec<_>>().into());
        catalog.version += 1;
    });
}

#[tokio::test]
async fn an_ordered_scan_resumes_at_the_same_version() {
    for (reverse, row_limit) in [(false, 0), (true, 0), (false, 50_000)] {
        let scan = setup_scans(&[Fault::BrokenAndSplit, Fault::Truncated, Fault::Broken]).await;
        let mut expected: Vec<_> = if reverse { (0..ROWS).rev().collect() } else { (0..ROWS).collect() };
        expected.truncate(if row_limit == 0 { usize::MAX } else { row_limit as usize });
        let rows = scanned(&scan, ReadSpec { reverse, row_limit, ..ReadSpec::default() }, false, version()).await.unwrap();
        assert!(rows == expected, "{} rows, reverse: {reverse}", rows.len());
        assert!(scan.0.fake.state.lock().scans.iter().all(|seq| *seq == 5));
    }
}

#[tokio::test]
async fn an_unordered_scan_starts_over_only_if_it_has_returned_nothing() {
    let scan = setup_scans(&[Fault::Truncated, Fault::Broken]).await;
    assert!(scanned(&scan, ReadSpec::default(), true, version()).await.unwrap().into_iter().eq(0..ROWS));
    let scan = setup_scans(&[Fault::BrokenLate]).await;
    assert!(is_interrupted_scan(&scanned(&scan, ReadSpec::default(), true, version()).await.unwrap_err()));
}

#[tokio::test]
async fn a_merged_tablet_is_scanned_at_the_seq_of_each_parent() {
    let scan = setup_scans(&[]).await;
    let parents = common::version::cut(&[KEYS[10].clone()]).into_iter().zip([Seq(3), Seq(9)]).collect();
    assert!(scanned(&scan, ReadSpec::default(), false, VersionMap::from_ranges(parents)).await.unwrap().into_iter().eq(0..ROWS));
    assert_eq!(scan.0.fake.state.lock().scans, [3, 9]);
}

#[tokio::test]
async fn requests_to_a_frozen_server_follow_their_tablet() {
    let scan = setup_scans(&[Fault::Stuck]).await;
    let (rows, ()) = tokio::join!(scanned(&scan, ReadSpec::default(), false, version()), fail_over(&scan.0));
    assert!(rows.unwrap().into_iter().eq(0..ROWS));

    let setup = setup().await;
    setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap();
    setup.fake.state.lock().faults = vec![Fault::Stuck];
    // Without the failover the read would wait for its attempt to time out, which takes longer than this.
    let read = tokio::time::timeout(std::time::Duration::from_secs(25), keys(&setup, ReadSpec::default()));
    assert_eq!(tokio::join!(read, fail_over(&setup)).0.unwrap(), ["a"]);
}

#[tokio::test]
async fn a_combined_write_to_a_frozen_server_follows_its_tablets() {
    let setup = setup().await;
    setup.fake.state.lock().faults = vec![Fault::Stuck];
    let write = setup.cluster.write(&setup.table, vec![set("a", "1"), set("z", "1")]);
    let (results, ()) = tokio::join!(tokio::time::timeout(std::time::Duration::from_secs(25), write), fail_over(&setup));
    assert!(results.unwrap().unwrap().iter().all(Result::is_ok));
    assert_eq!(Vec::from_iter(setup.fake.state.lock().rows.values().map(Vec::as_slice)), [b"1"; 2]);
}

/// Loopback TCP, and two hosts that are never dialled: one has no address, the other never answers.
#[derive(Debug)]
struct LostHosts;

impl Net for LostHosts {
    fn listen(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        Tcp.listen(at)
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        match address.as_str() {
            "unresolved:1" => std::future::ready(Err(io::Error::other("failed to lookup address information"))).boxed(),
            "silent:1" => std::future::pending().boxed(),
            _ => Tcp.dial(address),
        }
    }
}

#[tokio::test]
async fn a_command_that_was_never_sent_goes_to_the_next_master() {
    let setup = setup().await;
    let masters = [vec!["unresolved:1".to_owned(), "silent:1".to_owned()], setup.cluster.masters()].concat();
    let client = MasterClient::new(&masters, &Channels::new(Arc::new(LostHosts))).unwrap();
    let error = client.submit(&Command::DropTable { name: "raw.t".into() }).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unimplemented, "only the fake master answers so: {error}");
}
