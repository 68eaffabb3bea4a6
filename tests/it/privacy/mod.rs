//! Opt-outs and erasure, through the command line and the REST API.

mod erasure;
mod files;
mod opt_out;
mod project;
