//! Bare DuckDB, in processes of Python.

use super::tables::{TABLES, Table};
use crate::machine;
use crate::workloads::statements::{self, Done, Sum, text};
use anyhow::Result;
use std::path::{Path, PathBuf};

/// A database of its own in a folder of its own.
pub struct Duckdb<'a> {
    python: &'a Path,
    folder: PathBuf,
}

impl<'a> Duckdb<'a> {
    /// An empty database with the lookup table.
    ///
    /// # Errors
    /// If this Python has no DuckDB.
    pub fn new(python: &'a Path, folder: PathBuf, items: &Path) -> Result<Self> {
        std::fs::create_dir_all(&folder)?;
        let new = Self { python, folder };
        let events = "create table raw.events (user_id bigint, ts timestamp, event_id bigint, kind varchar, country varchar, device varchar, \
                      item_id bigint, amount bigint)";
        let lookup = format!(
            "create table raw.items as select * from read_csv({}, header = true, columns = {{'item_id': 'BIGINT', 'category': 'VARCHAR'}})",
            text(items)
        );
        new.run(&["create schema raw".into(), "create schema shop".into(), events.into(), lookup], "")?;
        Ok(new)
    }

    /// Loads a day of events.
    ///
    /// # Errors
    /// If that fails.
    pub fn load(&self, file: &Path) -> Result<()> {
        let columns = "{'user_id': 'BIGINT', 'ts': 'VARCHAR', 'event_id': 'BIGINT', 'kind': 'VARCHAR', 'country': 'VARCHAR', 'device': 'VARCHAR', \
                       'item_id': 'BIGINT', 'amount': 'BIGINT'}";
        // A time without a zone ends without its letter.
        let insert = format!(
            "insert into raw.events select user_id, cast(replace(ts, 'Z', '') as timestamp), event_id, kind, country, device, item_id, amount \
             from read_csv({}, header = true, columns = {columns})",
            text(file)
        );
        self.run(&[insert], "").map(drop)
    }

    /// Makes all derived tables by a new process, with nothing cached.
    ///
    /// # Errors
    /// If a statement fails.
    pub fn build(&self) -> Result<Done> {
        machine::forget_cached(&self.folder)?;
        self.run(&TABLES.iter().map(Table::statement).collect::<Vec<_>>(), "")
    }

    /// What the derived tables hold.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn sums(&self) -> Result<Vec<Sum>> {
        Ok(self.run(&[], &TABLES.iter().map(Table::sum).collect::<Vec<_>>().join("\nunion all\n"))?.rows)
    }

    fn run(&self, statements: &[String], query: &str) -> Result<Done> {
        statements::run(self.python, &self.folder, statements, query)
    }
}
