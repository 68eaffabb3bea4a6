//! Integration tests that run the built `stele` binary, with one module per topic. See `docs/testing.md`.

#![allow(clippy::unwrap_used, reason = "a test panics where something fails")]

#[path = "../support/mod.rs"]
mod support;

mod auth;
mod backups;
mod cli;
mod cluster;
mod compatibility;
mod consistency;
mod console;
mod derived_tables;
mod distributed;
mod docs;
mod engine_metrics;
mod faulty_store;
mod import_dbt;
mod ingest;
mod masters;
mod observability;
mod policies;
mod privacy;
mod queries;
mod reads;
mod real_data;
mod requests;
mod rows;
mod tls;
mod types;
