//! Roles refuse stores, data folders and peers of other clusters.

use super::{load, split, tablets, wait_for_readiness};
use crate::support::{Cluster, Finished, Many, Role, Running, stele, wait_for};
use std::path::{Path, PathBuf};
use std::process::Command;

fn role(name: &str, listen: &str, data: &Path, store: &Path) -> Command {
    let mut command = stele();
    command.args([name, "--listen", listen, "--data-dir"]).arg(data).arg("--store").arg(store);
    command
}

fn start(name: &str, data: &Path, store: &Path, masters: &str) -> Finished {
    Finished::of(role(name, "127.0.0.1:0", data, store).args(["--masters", masters]))
}

#[test]
fn roles_refuse_what_belongs_to_another_cluster() {
    let (mut a, mut b, dir) = (Many::start(1, 1), Many::start(1, 1), tempfile::tempdir().unwrap());
    let (master_a, master_b) = (a.masters[0].address.clone(), b.masters[0].address.clone());
    let (both, path) = (format!("{master_a},{master_b}"), |name: &str| dir.path().join(name));

    start("tabletserver", &path("t"), &path("absent"), &master_a).fails_with(&["belongs to no cluster", "absent"]);
    std::fs::create_dir(path("empty")).unwrap();
    start("tabletserver", &path("t"), &path("empty"), &master_a).fails_with(&["belongs to no cluster"]);
    assert_eq!(std::fs::read_dir(path("empty")).unwrap().count(), 0);
    start("tabletserver", &path("t"), &b.bucket(), &master_a).fails_with(&[&master_a, "belongs to cluster"]);
    start("tabletserver", &path("t"), &a.bucket(), &both).fails_with(&[&master_b, "belongs to cluster"]);
    start("master", &path("m"), &a.bucket(), &master_b).fails_with(&[&master_b, "belongs to cluster"]);
    Finished::of(stele().args(["gateway", "--listen", "127.0.0.1:0", "--masters", &both])).fails_with(&["mixes clusters"]);
    Finished::of(stele().args(["updater", "--table", "a.b", "--masters", &both])).fails_with(&["mixes clusters"]);
    assert_eq!(a.http().get("/v1/admin/servers")["servers"].as_array().unwrap().len(), 1);
    Finished::of(Command::new("cp").arg("-R").arg(a.bucket().join("cluster")).arg(path("empty")));
    start("tabletserver", &path("t"), &path("empty"), &master_a).fails_with(&["is a copy of the cluster's store"]);

    b.servers[0].kill();
    b.masters[0].kill();
    start("tabletserver", &b.server_folder(0), &a.bucket(), &master_a).fails_with(&["data folder", "belongs to cluster"]);
    Finished::of(&mut role("master", "127.0.0.1:0", &b.master_folder(0), &path("absent"))).fails_with(&["has no `cluster/identity`"]);
    assert!(!path("absent").exists());

    // The master of B takes over the address of A's master.
    a.masters[0].kill();
    let _master = Running::start(&mut role("master", &master_a, &b.master_folder(0), &b.bucket()), &path("master.log"));
    assert_eq!((a.gateway.wait(), a.servers[0].wait()), (Some(1), Some(1)));
    assert!(a.server_log(0).contains("belongs to cluster"), "{}", a.server_log(0));
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn tablets_without_manifests_stay_closed_until_those_are_back() {
    let mut cluster = Cluster::up();
    let (http, objects, aside) = (cluster.http(), cluster.dir().join("data/bucket/tablets"), cluster.dir().join("aside"));
    load(&http, 1000, 10);
    split(&http, &cluster.url(), 500);
    assert_eq!(http.number("select count(*) from raw.t"), 1000);
    let children: Vec<_> = tablets(&http).iter().map(|tablet| tablet["id"].as_u64().unwrap()).collect();
    cluster.end(Role::Gateway);
    let is_child = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().parse().is_ok_and(|id| children.contains(&id));
    let folders: Vec<_> = std::fs::read_dir(&objects).unwrap().map(|entry| entry.unwrap().path()).filter(is_child).collect();
    assert_eq!(folders.len(), 2, "{:?}", files(&objects));
    std::fs::create_dir(&aside).unwrap();
    folders.iter().for_each(|folder| std::fs::rename(folder, aside.join(folder.file_name().unwrap())).unwrap());

    cluster.restart(Role::Gateway);
    wait_for_readiness(&cluster.address(Role::Gateway), 200);
    let http = cluster.http();
    let failed = || tablets(&http).iter().all(|tablet| tablet.to_string().contains("has no manifest"));
    wait_for("both tablets to fail", || failed().then_some(()));
    assert!(folders.iter().all(|folder| !folder.exists()));

    folders.iter().for_each(|folder| std::fs::rename(aside.join(folder.file_name().unwrap()), folder).unwrap());
    assert_eq!(wait_for("the rows", || http.try_sql("select count(v) as n from raw.t").ok())[0]["n"], 1000);
}
