//! The command line: input errors, output escaping, network behaviour, memory defaults, `stele up`, `stele demo` and `stele cluster local`.

mod bad_input;
mod demo;
mod local_cluster;
mod memory;
mod network;
mod output;
mod up;
mod walkthrough;
