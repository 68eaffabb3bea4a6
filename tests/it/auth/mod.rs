//! Authentication, the access rules of routes, the audit log and quotas.

mod audit;
pub mod harness;
mod oidc;
mod prepared_reads;
mod provider;
mod quotas;
mod routes;
mod shop;
mod tokens;
