//! Scan hints: a top N, attribute names and compact batches lose nothing that the query needs.

use super::arrow::{Op, Run, lines, op, order, rising, scan_spec, table};
use crate::arrow::ScanSpec;
use arrow_array::cast::AsArray;
use arrow_array::{Array, BooleanArray, RecordBatch};
use arrow_schema::{DataType, SchemaRef};
use arrow_select::concat::concat_batches;
use arrow_select::filter::filter_record_batch;
use bytes::Bytes;
use common::ids::Seq;
use common::predicate::TopN;
use common::row::{Mutation, RowMutation, compact};
use common::schema::StoredQualifier;
use common::value::{Value, ValueType, value_at};
use futures::TryStreamExt;
use proptest::prelude::*;
use std::cmp::Ordering;

async fn batches(run: &Run, spec: &ScanSpec) -> Vec<RecordBatch> {
    run.tablet.scan(spec.clone(), Seq::MAX).unwrap().try_collect().await.unwrap()
}

/// The rows of a scan as a client decodes them.
async fn received(run: &Run, spec: &ScanSpec, schema: &SchemaRef) -> RecordBatch {
    let wire = compact::compact_schema(schema);
    let sent = |batch: &RecordBatch| compact::decode(schema, &compact::encode(&wire, batch).unwrap()).unwrap().0;
    concat_batches(schema, &batches(run, spec).await.iter().map(sent).collect::<Vec<_>>()).unwrap()
}

fn sortable_columns() -> Vec<(String, ValueType)> {
    let table = table();
    let parts = table.key.iter().map(|part| (part.name.clone(), part.codec.ty));
    parts.chain(table.columns.iter().map(|column| (column.name.clone(), column.ty))).filter(|(_, ty)| ty.is_comparable()).collect()
}

fn top_n() -> impl Strategy<Value = TopN> {
    let hints = (prop::sample::select(sortable_columns()), any::<bool>(), any::<bool>(), 1u32..9);
    hints.prop_map(|((column, _), descending, nulls_first, limit)| TopN { column, descending, nulls_first, limit })
}

/// The first rows in the order of the hint, with all that tie with the last of them.
fn first_rows(rows: &RecordBatch, hint: &TopN) -> RecordBatch {
    let (_, ty) = sortable_columns().into_iter().find(|(name, _)| *name == hint.column).unwrap();
    let keys: Vec<Option<Value>> =
        (0..rows.num_rows()).map(|row| value_at(ty, rows[hint.column.as_str()].as_ref(), row).unwrap()).collect();
    let compare = |a: &Option<Value>, b: &Option<Value>| match (a, b) {
        (Some(a), Some(b)) if hint.descending => order(b, a),
        (Some(a), Some(b)) => order(a, b),
        _ if hint.nulls_first => a.is_some().cmp(&b.is_some()),
        _ => a.is_none().cmp(&b.is_none()),
    };
    let mut sorted = keys.clone();
    sorted.sort_by(compare);
    let last = sorted.get(hint.limit as usize - 1);
    let is_first: Vec<bool> = keys.iter().map(|key| last.is_none_or(|last| compare(key, last) != Ordering::Greater)).collect();
    filter_record_batch(rows, &BooleanArray::from(is_first)).unwrap()
}

/// Checks a scan with a top N, and returns how many rows it has given.
async fn compare_top(run: &Run, spec: &ScanSpec, hint: &TopN) -> usize {
    let mut spec = ScanSpec { row_limit: 0, reverse: false, top_n: Some(hint.clone()), ..spec.clone() };
    spec.columns.retain(|column| *column != hint.column);
    spec.columns.push(hint.column.clone());
    let all = run.expected(&spec, Seq::MAX).await;
    let got = received(run, &spec, &all.schema()).await;
    assert_eq!(lines(&first_rows(&got, hint)), lines(&first_rows(&all, hint)), "{spec:?}");
    got.num_rows()
}

proptest! {
    #![proptest_config(super::arrow::config())]
    #[test]
    fn hints_change_no_result(steps in prop::collection::vec((op(), scan_spec(), top_n(), any::<bool>()), 1..20)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut run = Run::new().await;
            for (op, spec, hint, compact) in steps {
                run.step(op).await;
                compare_top(&run, &ScanSpec { compact, ..spec.clone() }, &hint).await;
                compare_top(&run, &ScanSpec { ordered: spec.ordered, ..ScanSpec::columns(["at"]) }, &hint).await;
                let spec = ScanSpec { compact: true, ordered: true, row_limit: 0, ..spec };
                let expected = run.expected(&spec, Seq::MAX).await;
                assert_eq!(received(&run, &spec, &expected.schema()).await, expected, "{spec:?}");
            }
        });
    }
}

async fn flushed(rows: Vec<RowMutation>) -> Run {
    let run = Run::new().await;
    run.tablet.write(rows, None).await.unwrap();
    run.tablet.flush().await.unwrap();
    run
}

#[tokio::test]
async fn a_threshold_drops_rows_and_skips_blocks() {
    let (run, spec) = (flushed(rising(2000)).await, ScanSpec::columns(["s"]));
    let lowest = TopN { column: "n".into(), descending: false, nulls_first: false, limit: 3 };
    assert_eq!(compare_top(&run, &spec, &lowest).await, 3);
    assert!(run.engine.metrics().blocks_skipped > 0);
    // Each block has better rows than those before it, but only three of them are needed.
    assert!(compare_top(&run, &spec, &TopN { descending: true, ..lowest }).await < 1000);
}

#[tokio::test]
async fn overwritten_deleted_and_expired_values_raise_no_threshold() {
    let column = table().column("y").unwrap().clone();
    let set =
        |n: i64| Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: Value::Int64(n).to_cell() };
    let mut rows = rising(300);
    rows.iter_mut().zip(0..).for_each(|(row, n)| row.mutations.push(set(n)));
    let keys: Vec<Bytes> = rows.iter().map(|row| row.key.clone()).collect();
    let change = |at: usize, mutation: Mutation| RowMutation { key: keys[at].clone(), mutations: vec![mutation] };
    let changes = vec![change(0, set(1000)), change(1, Mutation::DeleteRow), change(250, Mutation::DeleteFamily { family: column.family })];
    let mut run = flushed(rows).await;
    // The cells of `y` expire after 100 s, so that only the last write of it remains.
    for op in [Op::Write(changes), Op::Flush, Op::Advance(150), Op::Write(vec![change(200, set(500))]), Op::Flush] {
        run.step(op).await;
        for (descending, nulls_first) in [(false, false), (false, true), (true, false)] {
            compare_top(&run, &ScanSpec::columns(["n"]), &TopN { column: "y".into(), descending, nulls_first, limit: 2 }).await;
        }
    }
}

#[tokio::test]
async fn a_compact_scan_keeps_the_dictionaries_of_pages() {
    let run = Run::tuned(|config| config.block_bytes = 128 << 10).await;
    run.tablet.write(rising(1000), None).await.unwrap();
    run.tablet.flush().await.unwrap();
    let spec = ScanSpec { compact: true, ..ScanSpec::columns(["s"]) };
    assert!(matches!(batches(&run, &spec).await[0].column(0).data_type(), DataType::Dictionary(..)));
    let expected = run.expected(&spec, Seq::MAX).await;
    assert_eq!(received(&run, &spec, &expected.schema()).await, expected);
}

#[tokio::test]
async fn blocks_give_only_the_named_attributes() {
    let family = table().family("attrs").unwrap().id;
    let set = |name: &'static str| {
        let qualifier = StoredQualifier::Named(Bytes::from_static(name.as_bytes())).encode();
        Mutation::Set { family, qualifier, timestamp: None, value: Bytes::from_static(b"1") }
    };
    let mut rows = rising(100);
    rows.iter_mut().for_each(|row| row.mutations.extend([set("kept"), set("other")]));
    rows[50].mutations.extend([set("rare"), set("rare and unwanted")]);
    let spec = ScanSpec { attributes: vec!["kept".into(), "rare".into()], ..ScanSpec::columns(["attrs"]) };
    let mut names: Vec<String> = Vec::new();
    for batch in batches(&flushed(rows).await, &spec).await {
        names.extend(batch.column(0).as_map().keys().as_string::<i32>().iter().flatten().map(str::to_owned));
    }
    names.retain(|name| name != "kept");
    assert_eq!(names, ["rare"]);
}
