//! Tests of sessions without tables.

use super::*;
use common::ErrorKind;
use datafusion::arrow::util::display::array_value_to_string;
use futures::TryStreamExt;

async fn value(sql: &str) -> Result<String> {
    let batches = run(session_without_tables()?.state(), sql, Vec::new()).await?;
    let batches: Vec<_> = batches.try_collect().await.map_err(|e| from_datafusion(&e))?;
    Ok(array_value_to_string(batches[0].column(0), 0).unwrap())
}

#[tokio::test]
async fn an_overflow_is_an_error() {
    let sql = "select n + 1 from (values (9223372036854775807)) v(n)";
    assert_eq!(value(sql).await.unwrap_err().kind, ErrorKind::InvalidArgument);
}

#[tokio::test]
async fn mistakes_in_a_query_are_invalid_arguments_with_plain_messages() {
    for (sql, says) in [
        ("select 1 / n from (values (0)) v(n)", "division by zero"),
        ("select cast(s as bigint) from (values ('abc')) v(s)", "abc"),
        ("select sqrt(true, 1)", "sqrt"),
        ("select cast(1 as no_such_type)", "no_such_type"),
        ("select coalese(1, 2)", "did you mean 'coalesce'"),
        ("select frobnicate(1)", "no function has this name"),
    ] {
        let error = value(sql).await.unwrap_err();
        let is_plain = !error.message.contains("error: ") && !error.message.contains("DataFusion");
        assert!(error.kind == ErrorKind::InvalidArgument && error.message.contains(says) && is_plain, "{sql}: {error}");
    }
}

#[tokio::test]
async fn a_long_chain_on_the_right_of_a_union_is_rejected() {
    let sql = format!("select 1 union {}", vec!["select 1"; 2001].join(" intersect "));
    assert!(value(&sql).await.unwrap_err().message.contains("more than 2000 queries"));
}

#[tokio::test]
async fn queries_of_hundreds_of_parts_fit_on_a_thread() {
    let session = session_without_tables().unwrap();
    let union = vec!["select 1 as n"; 500].join(" union all ");
    let sum = format!("select {} as n", vec!["1"; 200].join(" + "));
    for (sql, rows) in [(union, 500), (sum, 1)] {
        let planned = plan(&session.state(), &sql).await.unwrap();
        let batches = session.execute_logical_plan(planned).await.unwrap().collect().await.unwrap();
        assert_eq!(batches.iter().map(|b| b.num_rows()).sum::<usize>(), rows);
    }
}
