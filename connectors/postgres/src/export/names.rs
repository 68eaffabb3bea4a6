//! The names of a target table, and of the two tables that Stele keeps beside it.

use super::queries::query_one;
use crate::connect::Client;
use connector_api::{Failure, Result};
use postgres_protocol::escape::escape_identifier;

/// PostgreSQL silently truncates longer identifiers.
pub(super) const MAX_NAME_BYTES: usize = 63;
const RESERVED_PREFIX: &str = "_stele_";

/// Quoted names.
pub(super) struct Names {
    pub schema: String,
    pub table: String,
    /// The table of all markers in the schema.
    pub markers: String,
    /// The table that collects a pass of several batches.
    pub stage: String,
}

impl Names {
    pub async fn resolve(client: &Client, name: &str) -> Result<Self> {
        let (schema, table) = split(name).map_err(Failure::incompatible)?;
        let sql = "select coalesce(current_schema(), 'public')::text, left(encode(sha256(convert_to($1, 'UTF8')), 'hex'), 24)";
        let found = query_one(client, sql, &[table]).await?;
        let (schema, hash): (_, &str) = (escape_identifier(schema.unwrap_or(found.get(0))), found.get(1));
        Ok(Self {
            table: format!("{schema}.{}", escape_identifier(table)),
            markers: format!("{schema}.{RESERVED_PREFIX}exports"),
            stage: format!("{schema}.{RESERVED_PREFIX}stage_{hash}"),
            schema,
        })
    }
}

/// The schema and the table of an export's `to`.
pub(super) fn split(name: &str) -> Result<(Option<&str>, &str), String> {
    let (schema, table) = name.split_once('.').map_or((None, name), |(schema, table)| (Some(schema), table));
    let is_valid = |part: &str| (1..=MAX_NAME_BYTES).contains(&part.len()) && !part.contains(['.', '\0']);
    if !is_valid(table) || !schema.is_none_or(is_valid) {
        return Err(format!("to: '{name}' is invalid: write TABLE or SCHEMA.TABLE, with at most {MAX_NAME_BYTES} bytes in each part"));
    }
    if table.starts_with(RESERVED_PREFIX) {
        return Err(format!("to: names that start with {RESERVED_PREFIX} are reserved: choose another"));
    }
    Ok((schema, table))
}

/// Renders each column from its index and its quoted name, and joins the results.
pub(super) fn list<T>(columns: &[(String, T)], separator: &str, render: impl Fn(usize, String) -> String) -> String {
    columns.iter().enumerate().map(|(at, (name, _))| render(at, escape_identifier(name))).collect::<Vec<_>>().join(separator)
}
