//! `CheckAndMutateRow` and `ReadModifyWriteRow`: writes that the tablet decides atomically from the row's cells.

use super::fields::tag;
use super::mutations::{self, Rows};
use super::{counts, filters, tables};
use crate::v2::{self, CheckAndMutateRowRequest, CheckAndMutateRowResponse, ReadModifyWriteRowRequest, ReadModifyWriteRowResponse};
use crate::{grpc, names};
use axum::extract::Request;
use axum::response::Response;
use common::cell_filter::{Filter, NamedCell, NamedRow};
use common::conditional::{CellTest, CheckAndMutate, Predicate, ValueTest};
use common::row::ReadSpec;
use common::schema::Table;
use common::{Error, Result};
use gateway::frontend::Frontend;
use protocol::rpc::tablet::Conditional;

pub async fn check_and_mutate_row(frontend: Frontend, request: Request) -> Result<Response> {
    let (message, _permit) = grpc::receive_write(&frontend, request.into_body(), counts::check_branches).await?;
    let parse_slot = frontend.admission().wait_for_parse_slot().await;
    let filter = filters::parse(&message, tag::PREDICATE_FILTER)?;
    let request: CheckAndMutateRowRequest = grpc::decode(&message)?;
    names::no_view(&request.authorized_view_name)?;
    let (key, mut then, mut otherwise) = (request.row_key, request.true_mutations, request.false_mutations);
    if then.is_empty() && otherwise.is_empty() {
        return Err(mutations::none_provided());
    }
    mutations::truncate_generated_timestamps(&mut then, &message, tag::TRUE_MUTATIONS)?;
    mutations::truncate_generated_timestamps(&mut otherwise, &message, tag::FALSE_MUTATIONS)?;
    let has_families = |table: &Table| mutations::has_families(table, &then) && mutations::has_families(table, &otherwise);
    let table = tables::writable(&frontend, &request.table_name, has_families).await?;
    tables::authorize_conditional(&frontend, &table)?;
    let rows = Rows::of(&table, frontend.cluster().clock().now());
    let (then, otherwise) = (rows.mutations(&key, then)?, rows.mutations(&key, otherwise)?);
    let write = Conditional::Check(CheckAndMutate { key, predicate: predicate(&table, filter), then, otherwise });
    drop(parse_slot);
    let done = frontend.cluster().write_conditionally(&table, &write).await?;
    Ok(grpc::unary(&CheckAndMutateRowResponse { predicate_matched: done.matched }))
}

fn predicate(table: &Table, filter: Filter) -> Predicate {
    // One output cell decides, so that older versions often need not be read.
    let filter = Filter::Chain(vec![filter, Filter::ColumnLimit(1)]);
    let ReadSpec { columns, timestamps, cells_per_column, .. } = filter.read_spec(table, Vec::new());
    Predicate::Filter(CellTest { columns, timestamps, cells_per_column, value: ValueTest::Any }, Box::new(filter))
}

pub async fn read_modify_write_row(frontend: Frontend, request: Request) -> Result<Response> {
    let (message, _permit) = grpc::receive_write(&frontend, request.into_body(), counts::check_rules).await?;
    let parse_slot = frontend.admission().wait_for_parse_slot().await;
    let ReadModifyWriteRowRequest { table_name, authorized_view_name, row_key, rules, .. } = grpc::decode(&message)?;
    names::no_view(&authorized_view_name)?;
    let table =
        tables::writable(&frontend, &table_name, |table| rules.iter().all(|rule| table.family(&rule.family_name).is_some())).await?;
    tables::authorize_conditional(&frontend, &table)?;
    let write = Conditional::Modify(Rows::of(&table, frontend.cluster().clock().now()).read_modify_write(row_key, rules)?);
    drop(parse_slot);
    let done = frontend.cluster().write_conditionally(&table, &write).await?;
    let row = done.row.ok_or_else(|| Error::internal("the response to a read-modify-write has no row"))?;
    Ok(grpc::unary(&ReadModifyWriteRowResponse { row: Some(nested(NamedRow::of(&table, row.into())?)) }))
}

/// The message of a row that has one cell in each column.
fn nested(row: NamedRow) -> v2::Row {
    let column = |cell: &NamedCell| v2::Column {
        qualifier: cell.qualifier.clone(),
        cells: vec![v2::Cell { timestamp_micros: cell.timestamp.0, value: cell.value.clone(), labels: Vec::new() }],
    };
    let family = |cells: &[NamedCell]| v2::Family {
        name: String::from_utf8_lossy(&cells[0].family).into_owned(),
        columns: cells.iter().map(column).collect(),
    };
    v2::Row { families: row.cells.chunk_by(|a, b| a.family == b.family).map(family).collect(), key: row.key }
}
