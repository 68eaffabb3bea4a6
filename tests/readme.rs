//! The README's tour does what it says, as it is written there.

#![allow(clippy::unwrap_used, reason = "a test panics where something fails")]

mod support;

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use support::{Cluster, Finished, skipped};
use tempfile::TempDir;

/// The n-th block of code of a kind, from 0, in a section of the README.
fn block(heading: &str, kind: &str, n: usize) -> String {
    let readme = fs::read_to_string(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../README.md")).unwrap();
    let section = readme.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let rest = section.split(&format!("```{kind}\n")).nth(n + 1).unwrap();
    rest.split("```").next().unwrap().to_owned()
}

/// A reader who types what the README says.
struct Reader {
    cluster: Cluster,
    folder: TempDir,
}

impl Reader {
    fn types(&self, commands: &str) -> String {
        let url = self.cluster.url();
        let address = url.trim_start_matches("http://");
        let script = format!("stele() {{ \"$BINARY\" \"$@\"; }}\n{}", commands.replace("localhost:8080", address));
        let binary = self.cluster.stele(&[]).get_program().to_owned();
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(script).current_dir(self.folder.path()).stdin(Stdio::null());
        Finished::of(shell.env("BINARY", binary).env("STELE_URL", &url)).ok()
    }

    fn writes(&self, path: &str, text: &str) {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

#[test]
fn the_tour_leads_from_events_to_rows_of_a_derived_table() {
    if Command::new("curl").arg("--version").output().is_err() {
        skipped("the_tour_leads_from_events_to_rows_of_a_derived_table", "there is no curl");
        return;
    }
    let reader = Reader { cluster: Cluster::up(), folder: tempfile::tempdir().unwrap() };
    let said = reader.types(&block("A tour with curl", "sh", 0));
    for word in ["\"failed\":1", "'yesterday'", "hat", "\"parts\":1"] {
        assert!(said.contains(word), "no {word} in\n{said}");
    }
    reader.writes("my/derived/daily_users.yaml", &block("A derived table", "yaml", 0));
    let said = reader.types(&block("A derived table", "sh", 0));
    assert!(said.contains("app.daily_users: valid"), "{said}");
    assert!(said.lines().any(|line| line.contains("ann") && line.contains("2026-01-15")), "{said}");
    let said = reader.types(&block("A derived table", "sh", 1));
    assert!(said.contains("\"events\":1"), "{said}");
}
