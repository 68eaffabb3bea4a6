//! The command line: input errors, output escaping, network behaviour, `stele demo` and `stele cluster local`.

mod bad_input;
mod demo;
mod local_cluster;
mod network;
mod output;
mod walkthrough;
