//! PostgreSQL's system catalogs: `pg_catalog`, `information_schema` and the system information functions.
//!
//! A query that reads only catalogs goes in, with a [`Snapshot`] of the tables that the caller may see. Rows come out.
//! `docs/design/pg-catalog.md` explains why these queries have their own evaluator.
//!
//! - `syntax` parses a statement and decides whether it is a catalog query.
//! - `bind` resolves names and types and orders joins. The result is a `plan`, which `exec` evaluates row by row.
//! - `catalog` assigns OIDs and builds the rows of each catalog relation.
//! - `functions` holds the operators, casts and functions.
//! - `types`, `value`, `table` and `identifier` are the data model, and `limits` bounds time and memory.

mod bind;
mod catalog;
mod error;
mod exec;
mod functions;
mod identifier;
mod limits;
mod plan;
mod session;
mod statement;
mod syntax;
mod table;
#[cfg(test)]
mod tests;
mod types;
mod value;

pub use catalog::{Check, Column, Identity, Index, IndexKind, Relation, Schema, Snapshot};
pub use error::Error;
pub use session::{
    Activity, Delivery, SERVER_VERSION, SERVER_VERSION_NUM, Session, Sessions, SettingChange, Signal, TEMPORARY_SCHEMA, version,
};
pub use statement::{Field, Output, Parameter, Statement, prepare};
pub use value::Value;
