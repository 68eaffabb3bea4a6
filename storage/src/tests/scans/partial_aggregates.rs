//! Compares partial aggregates with the same aggregates computed value by value from the rows of a scan.

use super::arrow::{Op, Run, key_of, op, rising, scan_spec, table};
use crate::arrow::ScanSpec;
use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{ArrayRef, RecordBatch};
use common::ErrorKind;
use common::ids::Seq;
use common::partial_aggregate::{Function, GroupKey, Grouping, Measure, is_groupable};
use common::row::{Mutation, RowMutation};
use common::value::Value;
use futures::TryStreamExt;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// By keys as text: the measures, then the rows.
type Totals = BTreeMap<Vec<String>, Vec<Option<i128>>>;

fn number(array: &ArrayRef, row: usize) -> Option<i64> {
    let time = array.as_primitive_opt::<TimestampMicrosecondType>().map(|times| times.value(row));
    let day = array.as_primitive_opt::<Date32Type>().map(|days| days.value(row).into());
    let units = array.as_primitive_opt::<Decimal128Type>().map(|decimals| decimals.value(row) as i64);
    array.as_primitive_opt::<Int64Type>().map(|numbers| numbers.value(row)).or(time).or(day).or(units).filter(|_| array.is_valid(row))
}

/// A measured value as an integer with the same order and sums. The floats of these tests are multiples of 1/2, infinity or NaN.
fn measured(array: &ArrayRef, row: usize) -> Option<i64> {
    let Some(floats) = array.as_primitive_opt::<Float64Type>() else { return number(array, row) };
    floats.is_valid(row).then(|| floats.value(row)).map(|float| if float.is_nan() { 1 << 60 } else { (float * 2.0).min(1e12) as i64 })
}

/// Of groups, or of rows as groups of one.
fn totals(grouping: &Grouping, batches: &[RecordBatch], grouped: bool) -> Totals {
    let mut totals = Totals::new();
    for (batch, row) in batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row))) {
        let key = |key: &GroupKey| match number(&batch[&key.column], row) {
            Some(n) => if grouped { n } else { n - n.rem_euclid(key.grain) }.to_string(),
            None => format!("{:?}", batch[&key.column].slice(row, 1)),
        };
        let value = |measure: &Measure| match measure.function {
            _ if grouped => measured(&batch[&measure.to_string()], row),
            Function::Count => Some(batch[&measure.column].is_valid(row).into()),
            _ => measured(&batch[&measure.column], row),
        };
        let rows = if grouped { number(&batch[Grouping::ROWS], row) } else { Some(1) };
        let values = grouping.measures.iter().map(|measure| (measure.function, value(measure))).chain([(Function::Count, rows)]);
        let so_far = totals.entry(grouping.keys.iter().map(key).collect()).or_insert(vec![None; grouping.measures.len() + 1]);
        for (total, (function, value)) in so_far.iter_mut().zip(values) {
            *total = total.iter().copied().chain(value.map(i128::from)).reduce(|a, b| match function {
                Function::Count | Function::Sum => a + b,
                Function::Min => a.min(b),
                Function::Max => a.max(b),
                Function::Rollup => unreachable!("roll-ups need a metrics table"),
            });
        }
    }
    totals
}

/// How many groups came.
async fn compare(run: &Run, spec: &ScanSpec, grouping: &Grouping) -> usize {
    let rows = run.expected(&ScanSpec { columns: grouping.columns(), ..spec.clone() }, Seq::MAX).await;
    let groups: Vec<_> = run.tablet.scan_groups(spec.clone(), grouping.clone(), Seq::MAX).unwrap().try_collect().await.unwrap();
    assert_eq!(totals(grouping, &groups, true), totals(grouping, &[rows], false), "{grouping:?} of {spec:?}");
    groups.iter().map(RecordBatch::num_rows).sum()
}

fn grouping() -> impl Strategy<Value = Grouping> {
    let schema = table().full_arrow_schema();
    let fields = || schema.fields().iter().filter(|field| is_groupable(field.data_type()));
    let measures = [Function::Count, Function::Sum, Function::Min, Function::Max].into_iter().flat_map(|function| {
        fields().filter(move |field| function.takes(field.data_type())).map(move |field| Measure { function, column: field.name().clone() })
    });
    let keys = prop::sample::subsequence(fields().map(|field| field.name().clone()).collect::<Vec<_>>(), 0..5).prop_shuffle();
    (keys, 1i64..200, prop::sample::subsequence(measures.collect::<Vec<_>>(), 0..4)).prop_map(|(keys, grain, measures)| {
        let key = |column: String| GroupKey { grain: if column == "at" || column == "t" { grain } else { 1 }, column };
        Grouping { keys: keys.into_iter().map(key).collect(), measures }
    })
}

proptest! {
    #![proptest_config(super::arrow::config())]
    #[test]
    fn groups_add_up_to_the_rows(steps in prop::collection::vec((op(), scan_spec(), grouping()), 1..30)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut run = Run::new().await;
            for (op, spec, grouping) in steps {
                run.step(op).await;
                compare(&run, &spec, &grouping).await;
                compare(&run, &ScanSpec::default(), &grouping).await;
            }
        });
    }
}

fn by(column: &str, grain: i64) -> Grouping {
    Grouping { keys: vec![GroupKey { column: column.into(), grain }], measures: Vec::new() }
}

#[tokio::test]
async fn groups_that_fill_their_memory_go_out_and_come_again() {
    let (run, column) = (Run::new().await, table().column("s").unwrap().clone());
    for at in 0..80 {
        let value = format!("{:02}", at % 40).repeat(1 << 19).into();
        let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value };
        run.tablet.write(vec![RowMutation { key: key_of("ann", at, None), mutations: vec![set] }], None).await.unwrap();
        if at % 8 == 0 {
            run.tablet.flush().await.unwrap();
        }
    }
    assert!(compare(&run, &ScanSpec::default(), &by("s", 1)).await > 40);
}

/// The first rows are all different, which starts the bypass. The later ones are all in one group.
#[tokio::test]
async fn rows_bypass_grouping_where_it_has_merged_few() {
    let run = Run::tuned(|config| config.block_rows = 512).await;
    let set = |name: &str, value: Value| {
        let column = table().column(name).unwrap().clone();
        Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: value.to_cell() }
    };
    let row = |user: String, at: i64| {
        let mut mutations = vec![set("n", Value::Int64(at))];
        mutations.extend((at % 3 == 0).then(|| set("p", Value::Decimal { units: i128::from(-at), precision: 18, scale: 2 })));
        RowMutation { key: key_of(&user, at, None), mutations }
    };
    let rows = (0..2600).map(|n| row(format!("a{n}"), n)).chain((1..=200).map(|at| row("z".into(), -at)));
    run.tablet.write(rows.collect(), None).await.unwrap();
    run.tablet.flush().await.unwrap();
    let measure = |(function, column): (Function, &str)| Measure { function, column: column.into() };
    let measures = [(Function::Sum, "n"), (Function::Sum, "p"), (Function::Count, "p"), (Function::Count, "n"), (Function::Max, "at")];
    let keys = vec![GroupKey { column: "user".into(), grain: 1 }, GroupKey { column: "at".into(), grain: 1000 }];
    assert_eq!(compare(&run, &ScanSpec::default(), &Grouping { keys, measures: measures.map(measure).to_vec() }).await, 2800);
    assert_eq!(compare(&run, &ScanSpec::default(), &by("at", 1000)).await, 4);
}

/// Block statistics still hold the lowest and the highest value after those are overwritten, deleted or expired.
#[tokio::test]
async fn statistics_and_dense_masks_count_only_visible_values() {
    let (mut run, column) = (Run::new().await, table().column("y").unwrap().clone());
    let set =
        |n: i64| Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: Value::Int64(n).to_cell() };
    let mut rows = rising(300);
    rows.iter_mut().zip(0..).filter(|(_, n)| n % 7 != 3).for_each(|(row, n)| row.mutations.push(set(n)));
    let change = |at: i64, mutation: Mutation| RowMutation { key: key_of("ann", -at, None), mutations: vec![mutation] };
    let cleared = Mutation::DeleteFamily { family: column.family };
    let changes = vec![change(0, set(100)), change(299, Mutation::DeleteRow), change(298, cleared), change(150, Mutation::DeleteRow)];
    let measure = |(function, column): (Function, &str)| Measure { function, column: column.into() };
    let measures = [(Function::Count, "y"), (Function::Min, "y"), (Function::Max, "y"), (Function::Count, "s"), (Function::Sum, "n")];
    let total = Grouping { keys: Vec::new(), measures: measures.map(measure).to_vec() };
    for op in [Op::Write(rows), Op::Flush, Op::Write(changes), Op::Flush, Op::CompactSome(0, 99), Op::Advance(150)] {
        run.step(op).await;
        compare(&run, &ScanSpec::default(), &total).await;
        compare(&run, &ScanSpec::default(), &Grouping { keys: by("s", 1).keys, ..total.clone() }).await;
    }
}

#[tokio::test]
async fn what_cannot_be_grouped_is_refused() {
    let run = Run::new().await;
    let texts = Grouping { keys: Vec::new(), measures: vec![Measure { function: Function::Sum, column: "s".into() }] };
    for grouping in [by("at", 0), by("n", 2), by("attrs", 1), by("m", 1), by("i", 1), by("none", 1), texts] {
        assert_eq!(run.tablet.scan_groups(ScanSpec::default(), grouping, Seq::MAX).err().unwrap().kind, ErrorKind::InvalidArgument);
    }
}
