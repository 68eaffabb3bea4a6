//! Tests of the runner with all roles in one process, on real storage. An incrementally maintained table must equal a full recomputation.
//!
//! Seeded tests have a short form by default. `STELE_TEST_LONG=1` selects the long form.

mod added_columns;
mod append;
mod atomic_publish;
mod backfills;
mod data_tests;
mod distributed;
mod environments;
mod equivalence;
mod grammar;
mod harness;
mod indexes;
mod keys;
mod lifecycle;
mod merges;
mod models;
mod notices;
mod partial_aggregates;
mod random_projects;
mod reach;
mod repairs;
mod rules;
mod scans;
mod seeds;
mod self_reference;
mod system;
