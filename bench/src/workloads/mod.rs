//! The benchmarks. Each public module implements a subcommand, and the private modules hold shared fixtures and helpers.

pub mod amplification;
pub mod build;
pub mod changes;
mod clicks;
pub mod cold_reads;
pub mod compare;
mod dag;
pub mod definitions;
pub mod history;
pub mod increments;
pub mod large;
pub mod latency;
pub mod live;
pub mod reopen;
pub mod repair;
mod requests;
mod served;
pub mod slices;
mod solo;
mod statements;
pub mod updater;
