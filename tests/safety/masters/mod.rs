//! Commands that Raft must be able to read back, and backup locations.

mod backups;
mod specs;
