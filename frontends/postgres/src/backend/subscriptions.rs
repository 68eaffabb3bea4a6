//! `SUBSCRIBE`: the pages of a subscription as rows, with five columns before those of the table.

use super::client::Backend;
use crate::error::{PgError, Result};
use crate::rows::{Rows, columns_of};
use crate::settings::Values;
use crate::syntax::Subscribe;
use common::schema::Table;
use common::time::Micros;
use common::value::ValueType;
use datafusion::arrow::array::{ArrayRef, Int64Array, StringArray, TimestampMicrosecondArray, new_null_array};
use datafusion::arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use futures::{StreamExt, TryStreamExt, stream};
use gateway::frontend::{DEFAULT_PAGE_ROWS, Interest, Page};
use query::client::Scalar;
use query::lookup::columns_of_rows;
use sql_dialect::client::SessionZone;
use sql_dml::values::Datum;
use std::sync::Arc;

impl Backend {
    /// The columns of a subscription.
    pub(crate) fn describe_subscription(&self, subscribe: &Subscribe, search_path: &[String]) -> Result<Schema> {
        Ok(schema_of(self.readable(&subscribe.table, search_path)?.as_ref()))
    }

    /// Opens a subscription. Its rows end only with an error.
    pub(crate) async fn subscribe(&self, subscribe: &Subscribe, settings: &Values) -> Result<Rows> {
        let table = self.readable(&subscribe.table, &settings.search_path)?;
        columns_of_rows(&table, &[]).ok_or_else(|| unreadable(&table))?;
        let interest = Interest {
            table: table.name.clone(),
            keys: keys(subscribe, &table, settings.zone)?,
            cursor: subscribe.cursor.clone(),
            limit: DEFAULT_PAGE_ROWS,
        };
        let (opened, schema) = (self.client.subscribe(&self.frontend, interest).await?, schema_of(&table));
        let pages = stream::unfold(opened, async |(mut subscription, permit)| Some((subscription.next().await, (subscription, permit))));
        let columns = columns_of(&schema)?;
        let batches = pages.map(move |page| page?.map_or(Ok(Vec::new()), |page| batches(page, &schema)));
        Ok(Rows::endless(columns, batches.map_ok(|batches| stream::iter(batches).map(Ok)).try_flatten().boxed()))
    }
}

fn schema_of(table: &Table) -> Schema {
    let time = DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
    let own = [("op", DataType::Utf8), ("id", DataType::Utf8), ("cursor", DataType::Utf8), ("cut", DataType::Int64), ("time", time)];
    let own = own.into_iter().map(|(name, ty)| Arc::new(Field::new(format!("stele_{name}"), ty, true)));
    Schema::new(own.chain(table.arrow_schema().fields().iter().map(|field| Arc::new(table.spec.typed_field(field)))).collect::<Vec<_>>())
}

fn unreadable(table: &Table) -> PgError {
    PgError::unsupported(format!("SUBSCRIBE needs typed keys and columns: read the feed of '{}' as server-sent events", table.name))
}

/// The conditions as the query string of a read of rows.
fn keys(subscribe: &Subscribe, table: &Table, zone: SessionZone) -> Result<String> {
    let in_utc = |name: &str, value: &str| match (table.spec.type_of(name), Datum::parse(Scalar::Timestamptz.into(), value, zone)) {
        (Some(ValueType::Timestamp), Ok(Datum::Instant(micros))) => Micros(micros).to_rfc3339(),
        _ => value.to_owned(),
    };
    let escaped = |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat();
    let pair = |(name, value): &(String, Option<String>)| match value {
        Some(value) => format!("key.{}={}", escaped(name), escaped(&in_utc(name, value))),
        None => format!("null.{}=true", escaped(name)),
    };
    let mut pairs: Vec<String> = subscribe.parts.iter().map(pair).collect();
    if let Some((name, prefix)) = &subscribe.prefix {
        if table.key.iter().filter(|part| !part.hidden).nth(pairs.len()).is_none_or(|next| next.name != *name) {
            return Err(PgError::unsupported("LIKE must be on the declared key part after those that are compared with ="));
        }
        pairs.push(format!("option.prefix={}", escaped(prefix)));
    }
    Ok(pairs.join("&"))
}

/// The changes, and the progress row. The first change has the cursor that repeats the page, so a client can resume after any row.
fn batches(page: Page, schema: &Schema) -> Result<Vec<Vec<ArrayRef>>> {
    let table = page.rows.table();
    if schema_of(table) != *schema {
        return Err(PgError::unsupported(format!("the columns of '{}' have changed: subscribe again with the last cursor", table.name)));
    }
    let nulls = |at: usize, rows: usize| new_null_array(schema.field(at).data_type(), rows);
    let (ops, rows): (Vec<_>, Vec<_>) = page.changes.into_iter().unzip();
    let mut changes: Vec<ArrayRef> = vec![
        Arc::new(StringArray::from(ops)),
        Arc::new(StringArray::from_iter_values(rows.iter().map(Page::id_of))),
        Arc::new(StringArray::from_iter((0..rows.len()).map(|at| (at == 0).then_some(&page.retry_cursor)))),
        nulls(3, rows.len()),
        nulls(4, rows.len()),
    ];
    changes.extend(columns_of_rows(table, &rows).ok_or_else(|| unreadable(table))?);
    let Some(progress) = page.progress else { return Ok(vec![changes]) };
    let mut mark: Vec<ArrayRef> = vec![
        Arc::new(StringArray::from(vec!["progress"])),
        nulls(1, 1),
        Arc::new(StringArray::from(vec![page.cursor])),
        Arc::new(Int64Array::from(vec![progress.cut.map(u64::cast_signed)])),
        Arc::new(TimestampMicrosecondArray::from(vec![progress.time.map(|time| time.0)]).with_timezone("UTC")),
    ];
    mark.extend((mark.len()..changes.len()).map(|at| nulls(at, 1)));
    Ok(vec![changes, mark])
}
