//! Every public data set loads with `--create` alone.

use crate::support::{Cluster, Finished, cpu, data_dir};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// The number of records by an independent reader, or `None` if the file is neither CSV nor NDJSON.
fn records(path: &Path) -> Option<u64> {
    let (name, mut text) = (path.to_str().unwrap(), String::new());
    let format = name.trim_end_matches(".gz").rsplit('.').next().filter(|format| ["csv", "jsonl"].contains(format))?;
    let file = File::open(path).unwrap();
    let mut stream: Box<dyn Read> = if name.ends_with(".gz") { Box::new(flate2::read::MultiGzDecoder::new(file)) } else { Box::new(file) };
    stream.read_to_string(&mut text).unwrap();
    let count = match format {
        "csv" => csv::Reader::from_reader(text.as_bytes()).records().count(),
        _ => text.lines().filter(|line| !line.trim().is_empty()).count(),
    };
    Some(count as u64)
}

#[test]
#[ignore = "long: run by .ci/long"]
fn every_data_set_loads_into_an_inferred_table() {
    let Some(data) = data_dir("every_data_set_loads_into_an_inferred_table") else { return };
    cpu::heavy();
    let (cluster, mut failures, mut tables) = (Cluster::up(), Vec::new(), 0);
    for path in entries(&data).iter().filter(|set| set.is_dir()).flat_map(|set| entries(set)) {
        let Some(expected) = records(&path) else { continue };
        tables += 1;
        let table = format!("raw.t{tables}");
        let done = Finished::of(cluster.stele(&["ingest", &table, "--create"]).arg(&path));
        if done.code != Some(0) || cluster.http().number(&format!("select count(*) from {table}")) != expected {
            failures.push(format!("{} has {expected} records:\n{}{}", path.display(), done.out, done.err));
        }
    }
    assert!(tables > 0 && failures.is_empty(), "{}", failures.join("\n"));
}
