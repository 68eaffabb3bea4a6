//! The row routes: write ordering, exact keys, deletes and limits.

mod keys;
mod limits;
mod ordering;
mod server;
