//! The routes below `/v1/auth/`, which gateways and masters serve.
//!
//! - `session` describes the caller.
//! - `tokens` and `quotas` manage API tokens and quotas.
//! - `audit` lists recent audit events.

pub(crate) mod audit;
pub(crate) mod quotas;
pub(crate) mod session;
pub(crate) mod tokens;
