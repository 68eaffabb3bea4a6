//! Small queries with text parameters.

use crate::connect::{Client, failure};
use connector_api::{Failure, Result};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

/// Runs a statement with text parameters in one round trip. It is not prepared, so that it passes connection poolers.
pub(super) async fn query(client: &Client, sql: &str, texts: &[&str]) -> Result<Vec<Row>> {
    let parameters: Vec<_> = texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)).collect();
    client.query_typed(sql, &parameters).await.map_err(failure)
}

pub(super) async fn query_one(client: &Client, sql: &str, texts: &[&str]) -> Result<Row> {
    query(client, sql, texts).await?.pop().ok_or_else(|| Failure::transient("PostgreSQL has returned no row"))
}

/// Evaluates a condition that is never null.
pub(super) async fn holds(client: &Client, condition: &str, texts: &[&str]) -> Result<bool> {
    Ok(query_one(client, &format!("select {condition}"), texts).await?.get(0))
}

pub(super) async fn exists(client: &Client, table: &str) -> Result<bool> {
    holds(client, "to_regclass($1) is not null", &[table]).await
}
