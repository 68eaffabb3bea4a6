//! The masters: table specs that Raft must be able to read back, backup locations, recovery of lost volumes, and the life cycle of a
//! StatefulSet (bootstrap, membership changes and graceful shutdown).

mod backup_locations;
mod bootstrap;
mod membership;
mod restore;
mod shutdown;
mod specs;
mod stateful_set;
