//! State transitions of derived tables.
//!
//! - `definitions` creates, replaces and removes definitions.
//! - `initial_clone` starts an environment's table as a clone of production's.
//! - `environments` promotes and drops environments.
//! - `expired_inputs` keeps windows frozen when a retention gets longer.
//! - `resync` moves a table forward to the version that its tablets have.
//! - `retirement` keeps replaced definitions for rollback.
//! - `seeds` manages the seed tables of environments.
//! - `claims` grants runners exclusive rights to windows.
//! - `publishing` commits runs and updates the refresh state.
//! - `cuts` keeps the cuts in step with claims, publishes and definitions.
//! - `commands` applies operator commands such as backfill and pause.
//! - `change_log` records who changed what.

pub(super) mod change_log;
pub(super) mod claims;
pub(super) mod commands;
pub(super) mod cuts;
pub(super) mod definitions;
pub(super) mod environments;
pub(super) mod expired_inputs;
mod initial_clone;
pub(super) mod publishing;
pub(super) mod resync;
pub(super) mod retirement;
pub(super) mod seeds;
