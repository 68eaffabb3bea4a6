//! Discovery: the tables of a database, with the types that a source file should declare.

use super::catalog::Wanted;
use super::checks;
use super::server::Server;
use super::table::{Column, Table};
use crate::connect::{Client, failure};
use common::value::ValueType;
use connector_api::{DiscoveredTable, Result};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::types::Type;

const NAMES: &str = "
    select convert_to(n.nspname, $1::text::name), convert_to(c.relname, $1::text::name)
    from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where c.relkind in ('r', 'p') and not c.relispartition and n.nspname !~ '^(pg_|information_schema$)'
    order by n.nspname || '.' || c.relname";
const SAMPLE_LIMITS: &str = "set lock_timeout = '200ms'; set statement_timeout = '5s'";
const SAMPLE_ROWS: usize = 10_000;
const PRECISION: u8 = 38;
/// A larger scale leaves less room for products. PostgreSQL's quotients have up to 20 places, unless they are tiny.
const SCALES: (u8, u8) = (9, 20);
/// The digits that are left free above the largest sampled value, for larger values and for sums.
const SPARE_DIGITS: i32 = 6;

pub(super) async fn run(server: &Server) -> Result<Vec<DiscoveredTable>> {
    let encoding = server.catalog.encoding;
    let rows = server.client.query(NAMES, &[&encoding.wire_name()]).await.map_err(failure)?;
    let names: Vec<_> = rows.iter().map(|row| (encoding.lossy(row.get(0)), encoding.lossy(row.get(1)))).collect();
    let wanted: Vec<_> =
        names.iter().map(|(schema, name)| Wanted { candidates: vec![(&**schema, &**name)], mentioned: None, known: None }).collect();
    let readings = server.catalog.read(&server.client, server.statement().await?, &wanted).await?;
    let (sampler, mut found) = (server.session().await?, Vec::new());
    sampler.run(SAMPLE_LIMITS).await?;
    for ((schema, name), reading) in names.iter().zip(readings) {
        found.push(match reading.table {
            Some(table) => propose(&sampler, &table).await,
            None => DiscoveredTable {
                name: format!("{schema}.{name}"),
                obstacle: Some("it was just dropped, or its name is not valid text".into()),
                ..DiscoveredTable::default()
            },
        });
    }
    Ok(found)
}

async fn propose(sampler: &Client, table: &Table) -> DiscoveredTable {
    let (name, key, obstacle) = (table.name.clone(), table.key_names().to_vec(), checks::obstacle(table));
    let mut proposal = DiscoveredTable { name, key, obstacle, ..DiscoveredTable::default() };
    for column in table.captured() {
        let mut ty = column.base.value_type();
        let is_unbounded = column.base.oid == Type::NUMERIC.oid() && ty == ValueType::String;
        if is_unbounded
            && proposal.obstacle.is_none()
            && !proposal.key.contains(&column.name)
            && let Some(decimal) = decimal_type(sampler, table, column).await
        {
            ty = decimal;
            proposal.rounded.push(column.name.clone());
        }
        proposal.columns.push((column.name.clone(), ty));
    }
    proposal
}

/// A decimal for a `numeric` that no decimal holds entirely. `None` if a sampled value is too large or not a number.
async fn decimal_type(sampler: &Client, table: &Table, column: &Column) -> Option<ValueType> {
    let sample = format!(
        "select coalesce(max(min_scale(n)), 0), coalesce(max(length(trunc(abs(n))::text)), 0), count(n) = count(scale(n))
         from (select {} from {} limit {SAMPLE_ROWS}) as sample(n)",
        escape_identifier(&column.name),
        table.own_rows()
    );
    // A locked table counts as empty.
    let sampled = sampler.query_one(&sample, &[]).await;
    let (places, digits, is_finite): (i32, i32, bool) = sampled.map_or((0, 0, true), |row| (row.get(0), row.get(1), row.get(2)));
    let scale = u8::try_from(places).unwrap_or(u8::MAX).clamp(SCALES.0, SCALES.1);
    ValueType::decimal(PRECISION, scale).ok().filter(|_| is_finite && digits + SPARE_DIGITS <= i32::from(PRECISION - scale))
}
