//! Runs the `sqllogictest` files in `slt/`, which are queries with fixed answers. An edit of these files needs no compilation.
//!
//! The values of a row are joined by `|`, and compared exactly. A `statement` is a `WITH` clause for all later queries of its file.

use datafusion::error::{DataFusionError, Result};
use sqllogictest::{DB, DBOutput, DefaultColumnType, Record, Runner};
use std::path::Path;
use tokio::runtime::{Builder, Runtime};

struct Database(Runtime);

impl DB for Database {
    type Error = DataFusionError;
    type ColumnType = DefaultColumnType;

    fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>> {
        let lines = self.0.block_on(crate::testing::run(sql))?.into_iter().map(|row| row.join("|"));
        let rows = lines.map(|line| vec![if line.is_empty() { "(empty)".to_owned() } else { line }]).collect();
        Ok(DBOutput::Rows { types: Vec::new(), rows })
    }
}

fn failures_of(file: &Path) -> Vec<String> {
    let mut runner = Runner::new(|| async { Ok::<_, DataFusionError>(Database(Builder::new_current_thread().enable_all().build()?)) });
    runner.with_normalizer(String::clone);
    let (mut with, mut failures) = (String::new(), Vec::new());
    for mut record in sqllogictest::parse_file(file).unwrap() {
        match &mut record {
            Record::Statement { sql, .. } => {
                with = format!("{sql}\n");
                continue;
            }
            Record::Query { sql, .. } => sql.insert_str(0, &with),
            _ => {}
        }
        failures.extend(runner.run(record).err().map(|error| error.to_string()));
    }
    failures
}

#[test]
fn queries_give_the_answers_of_their_files() {
    let wanted = std::env::var("STELE_TEST_SLT").unwrap_or_default();
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/slt")).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name().to_string_lossy().contains(&wanted));
    let threads = Vec::from_iter(files.map(|file| std::thread::spawn(move || failures_of(&file.path()))));
    assert!(!threads.is_empty(), "no file name has '{wanted}'");
    let failures = Vec::from_iter(threads.into_iter().flat_map(|thread| thread.join().unwrap()));
    assert!(failures.is_empty(), "{} queries failed:\n{}", failures.len(), failures.join("\n"));
}
