//! Stored data and the API surface of earlier releases, checked by the scripts in `tests/compat`.

use crate::support::{Finished, cpu, skipped, stele};
use std::path::Path;
use std::process::Command;

/// Runs a script once for each release that has stored state.
fn check_releases(script: &str) {
    if Command::new("python3").arg("--version").output().is_err() {
        return skipped(&format!("compatibility::{script}"), "python3 is not installed");
    }
    cpu::normal();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/compat");
    let names: Vec<_> = std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let releases: Vec<_> = names.iter().filter_map(|name| name.strip_prefix("up-")?.strip_suffix(".tar.gz")).collect();
    assert!(releases.contains(&"1374b53"), "{names:?}");
    for release in releases {
        Finished::of(Command::new("python3").arg(folder.join(script)).arg(release).env("STELE", stele().get_program())).ok();
    }
}

#[test]
fn stored_state_of_every_release_opens_whole() {
    check_releases("check");
}

#[test]
fn the_surface_of_every_release_is_kept() {
    check_releases("surface");
}
