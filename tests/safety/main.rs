//! Regression tests through the built binary for faults that lose data, crash a server or mislead its users.

#![allow(clippy::unwrap_used, reason = "a test panics where something fails")]

#[path = "../support/mod.rs"]
mod support;

mod cluster;
mod commands;
mod compatibility;
mod masters;
mod queries;
mod reads;
mod requests;
mod rows;
