//! The row routes: write ordering, exact keys, deletes and limits.

mod documents;
mod keys;
mod limits;
mod ordering;
mod salt;
mod server;
