//! Session settings, for `SET`, `SHOW` and the startup message.
//!
//! `known` lists the settings and checks values. `state` holds the values of one session through its transactions.

mod known;
mod state;

pub(crate) use known::{ISOLATION_LEVELS, spelling};
pub(crate) use state::{Settings, Values};
