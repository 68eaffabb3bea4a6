//! The masters: table specs that Raft must be able to read back, backup locations, and recovery of lost volumes.

mod backup_locations;
mod restore;
mod specs;
