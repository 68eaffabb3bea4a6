//! Loading: `stele ingest`, `stele table infer`, and the formats of REST ingest.

mod bulk;
mod command;
mod rest;

use crate::support::{Cluster, Finished};
use std::fs;
use std::io::Write;
use tempfile::TempDir;

/// A cluster, and the working directory of its commands.
struct Loader {
    cluster: Cluster,
    dir: TempDir,
}

impl Loader {
    /// With the empty table `raw.t`.
    fn new() -> Self {
        let loader = Self { cluster: Cluster::up(), dir: tempfile::tempdir().unwrap() };
        loader.create("{name: raw.t, key: [id: int64], columns: {name: string, n: int64}}");
        loader
    }

    fn create(&self, spec: &str) {
        self.write("spec.yaml", spec);
        self.run("table create spec.yaml").ok();
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Runs a command whose arguments have no spaces.
    fn run(&self, command: &str) -> Finished {
        Finished::of(self.cluster.stele(&command.split(' ').collect::<Vec<_>>()).current_dir(self.dir.path()))
    }

    /// The rows of a query, as `a,b;c,d`.
    fn rows(&self, query: &str) -> String {
        Finished::of(&mut self.cluster.stele(&["sql", "--format", "csv", query])).ok().lines().skip(1).collect::<Vec<_>>().join(";")
    }
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}
