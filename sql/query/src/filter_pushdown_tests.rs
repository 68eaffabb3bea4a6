//! Tests that compare pushed-down filters with the same query over all rows.

use crate::filter_pushdown::PushedFilters;
use async_trait::async_trait;
use common::ids::TableId;
use common::predicate::Test;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::value::{Value, ValueType, to_array};
use datafusion::arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::util::pretty::pretty_format_batches;
use datafusion::catalog::{MemTable, Session, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionContext;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const USERS: [&str; 3] = ["a", "ab", "b"];
const PRICE: ValueType = ValueType::Decimal { precision: 4, scale: 2 };
const NUMBERS: [Option<i64>; 4] = [Some(-1), Some(0), Some(7), None];

/// A table that gives out the rows within its pushed ranges, as tablets do.
#[derive(Debug)]
struct Ranged {
    table: Table,
    rows: RecordBatch,
    keys: Vec<(bytes::Bytes, Micros)>,
    read: Arc<AtomicUsize>,
    /// One entry a call.
    support: Arc<Mutex<Vec<Vec<TableProviderFilterPushDown>>>>,
}

#[async_trait]
impl TableProvider for Ranged {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = PushedFilters::of(&self.table, filters).support();
        self.support.lock().push(support.clone());
        Ok(support)
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let pushed = PushedFilters::of(&self.table, &filters.iter().collect::<Vec<_>>());
        let ranges = pushed.ranges(&self.table).unwrap();
        let inside = |(key, at): &(bytes::Bytes, Micros)| {
            ranges.iter().any(|r| r.contains(key)) && pushed.event_time().is_none_or(|times| times.contains(*at))
        };
        let predicates = pushed.predicates();
        let passes = |row: usize| predicates.iter().all(|p| holds(&p.test, value(self.rows.column_by_name(&p.column).unwrap(), row)));
        let given = self.keys.iter().enumerate().map(|(row, key)| Some(inside(key) && passes(row)));
        let rows = filter_record_batch(&self.rows, &given.collect::<BooleanArray>())?;
        self.read.store(rows.num_rows(), Ordering::SeqCst);
        MemTable::try_new(self.schema(), vec![vec![rows]])?.scan(state, projection, &[], limit).await
    }
}

fn value(column: &ArrayRef, row: usize) -> Option<Value> {
    let literal = ScalarValue::try_from_array(column, row).unwrap();
    let types = [ValueType::Int64, ValueType::Uuid, ValueType::String, ValueType::Timestamp, PRICE];
    types.into_iter().find_map(|ty| crate::row_predicates::value(&literal, ty))
}

/// What a test means, value by value.
fn holds(test: &Test, value: Option<Value>) -> bool {
    let order = |a: &Value, b: &Value| match (a, b) {
        (Value::Int64(a), Value::Int64(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Timestamp(a), Value::Timestamp(b)) => a.cmp(b),
        (Value::Decimal { units: a, .. }, Value::Decimal { units: b, .. }) => a.cmp(b),
        (Value::Uuid(a), Value::Uuid(b)) => a.cmp(b),
        _ => panic!("{a:?} against {b:?}"),
    };
    match (test, value) {
        (Test::Text(test), value) => test.passes(value.map(|value| value.to_text()).as_deref()),
        (Test::IsNull, value) => value.is_none(),
        (_, None) => false,
        (Test::IsNotNull, _) => true,
        (Test::Compare(comparison, with), Some(value)) => comparison.accepts(order(&value, with)),
        (Test::In(list), Some(value)) => list.contains(&value),
    }
}

fn table(order: &str) -> Table {
    let spec = format!(
        r#"{{"name": "raw.e", "key": [{{"user": "string"}}, {{"at": "timestamp {order}"}}, {{"n": "int64 nullable {order}"}}],
            "columns": {{"x": "int64"}}, "time_column": "at", "undeclared": "none"}}"#
    );
    Table::create(TableId(1), TableKind::Derived, serde_json::from_str(&spec).unwrap()).unwrap()
}

fn ranged(order: &str) -> Ranged {
    let table = table(order);
    let all = || USERS.iter().flat_map(|u| (0..5i64).flat_map(move |t| NUMBERS.iter().map(move |n| (*u, t * 1_000_000, *n))));
    let key = |(u, t, n): (&str, i64, Option<i64>)| {
        let values = [Some(Value::String(u.into())), Some(Value::Timestamp(Micros(t))), n.map(Value::Int64)];
        (table.key_schema().encode(&values).unwrap(), Micros(t))
    };
    let columns: Vec<ArrayRef> = vec![
        Arc::new(all().map(|r| Some(r.0)).collect::<StringArray>()),
        Arc::new(all().map(|r| Some(r.1)).collect::<TimestampMicrosecondArray>()),
        Arc::new(all().map(|r| r.2).collect::<Int64Array>()),
        Arc::new(all().map(|r| Some(r.1 % 3)).collect::<Int64Array>()),
    ];
    let rows = RecordBatch::try_new(table.arrow_schema(), columns).unwrap();
    Ranged { keys: all().map(key).collect(), rows, table, read: Arc::default(), support: Arc::default() }
}

async fn answer(session: &SessionContext, sql: &str) -> String {
    let batches = session.sql(sql).await.unwrap().collect().await.unwrap();
    pretty_format_batches(&batches).unwrap().to_string()
}

/// A condition, and how many rows are read for it at most.
const CONDITIONS: [(&str, usize); 40] = [
    ("\"user\" = 'ab'", 20),
    ("\"user\" = 'ab' and at >= timestamp '1970-01-01T00:00:02'", 12),
    ("\"user\" = 'ab' and at > timestamp '1970-01-01T00:00:02' and at <= timestamp '1970-01-01T00:00:03'", 4),
    ("\"user\" = 'ab' and at between timestamp '1970-01-01T00:00:01' and timestamp '1970-01-01T00:00:02'", 8),
    ("\"user\" in ('a', 'b', 'zz') and at < timestamp '1970-01-01T00:00:01'", 8),
    ("\"user\" in ('a', 'b', 'c', 'd', 'e') and at = timestamp '1970-01-01T00:00:01'", 8),
    ("\"user\" = 'a' or \"user\" = 'b'", 40),
    ("\"user\" = 'a' or at = timestamp '1970-01-01T00:00:01'", 60),
    ("\"user\" = 'a' and \"user\" = 'b'", 0),
    ("\"user\" > 'a' and \"user\" < 'b'", 20),
    ("\"user\" >= 'ab'", 40),
    ("'ab' <= \"user\"", 40),
    ("at >= timestamp '1970-01-01T00:00:03'", 24),
    ("at = timestamp '1970-01-01T00:00:03' and n = 7", 12),
    ("\"user\" = 'a' and at = timestamp '1970-01-01T00:00:03' and n is null", 1),
    ("\"user\" = 'a' and at = timestamp '1970-01-01T00:00:03' and n >= 0", 2),
    ("\"user\" = 'a' and at = timestamp '1970-01-01T00:00:03' and n in (0, 7) and n > 0", 1),
    ("\"user\" = 'a' and at = timestamp '1970-01-01T00:00:03' and n < 7 and x = 0", 2),
    ("\"user\" = 'a' and n = 7", 20),
    ("\"user\" <> 'a'", 60),
    ("\"user\" not in ('a', 'b')", 60),
    ("\"user\" like 'a%'", 40),
    ("\"user\" like '%b'", 40),
    ("\"user\" not like '%%a%%'", 20),
    ("\"user\" like '_%_'", 20),
    ("\"user\" like 'a\\%'", 0),
    ("\"user\" ilike 'A_'", 20),
    ("\"user\" like '%a' or \"user\" = 'b'", 40),
    ("\"user\" ~ 'a.+'", 20),
    ("\"user\" not in ('a', 'b', 'c', 'd')", 20),
    ("n not in (0, 1, 2, 3)", 30),
    ("x = 1 and \"user\" = 'b'", 20),
    ("not (at >= timestamp '1970-01-01T00:00:03') and \"user\" = 'b'", 12),
    ("\"user\" = 'ab' and date_trunc('second', at) = timestamp '1970-01-01T00:00:02'", 4),
    ("date_trunc('second', at) in (timestamp '1970-01-01T00:00:01', timestamp '1970-01-01T00:00:03')", 36),
    ("date_trunc('minute', at) = timestamp '1970-01-01T00:00:00' or date_trunc('minute', at) = timestamp '1970-01-01T00:01:00'", 60),
    ("date_bin(interval '2 seconds', at) >= timestamp '1970-01-01T00:00:02'", 36),
    ("date_bin(interval '2 seconds', at) <= timestamp '1970-01-01T00:00:02' and \"user\" = 'b'", 16),
    ("at::date < date '1970-01-01'", 0),
    ("at::date <> date '1970-01-02' and \"user\" = 'b'", 20),
];

#[tokio::test]
async fn pushed_filters_change_no_answer() {
    for order in ["asc", "desc"] {
        let ranged = ranged(order);
        let session = SessionContext::new();
        let all = MemTable::try_new(ranged.schema(), vec![vec![ranged.rows.clone()]]).unwrap();
        session.register_table("all_rows", Arc::new(all)).unwrap();
        let read = ranged.read.clone();
        session.register_table("ranged", Arc::new(ranged)).unwrap();
        for (condition, most) in CONDITIONS {
            let sql = |table: &str| format!("select * from {table} where {condition} order by \"user\", at, n");
            read.store(0, Ordering::SeqCst);
            assert_eq!(answer(&session, &sql("ranged")).await, answer(&session, &sql("all_rows")).await, "{order}: {condition}");
            assert!(read.load(Ordering::SeqCst) <= most, "{order}: {condition}: {} rows read", read.load(Ordering::SeqCst));
        }
    }
}

#[tokio::test]
async fn what_tablets_do_is_not_done_again() {
    use TableProviderFilterPushDown::{Exact, Inexact, Unsupported};
    let ranged = ranged("desc");
    let support = ranged.support.clone();
    let session = SessionContext::new();
    session.register_table("ranged", Arc::new(ranged)).unwrap();
    for (condition, want) in [
        ("\"user\" = 'a' and at >= timestamp '1970-01-01T00:00:03'", vec![Exact, Exact]),
        ("at >= timestamp '1970-01-01T00:00:03'", vec![Exact]),
        ("\"user\" = 'a' and n = 7 and x <> 1", vec![Exact, Exact, Exact]),
        ("date_trunc('minute', at) > timestamp '1970-01-01T00:00:00' and x % 2 = 1", vec![Unsupported, Inexact]),
    ] {
        support.lock().clear();
        answer(&session, &format!("select count(*) from ranged where {condition}")).await;
        assert_eq!(support.lock()[0], want, "{condition}");
    }
}

/// Five rows: `price` from -0.02 to 0.02 in the key, `n` from -2 to 2, and `id` from `0a0a…` to `0e0e…`.
fn priced() -> Ranged {
    let spec = r#"{"name": "raw.p", "key": [{"price": "decimal(4,2)"}], "columns": {"n": "int64", "id": "uuid"}, "undeclared": "none"}"#;
    let table = Table::create(TableId(1), TableKind::Derived, serde_json::from_str(spec).unwrap()).unwrap();
    let prices: Vec<_> = (-2..=2).map(|units| Some(Value::Decimal { units, precision: 4, scale: 2 })).collect();
    let ids: Vec<_> = (10..15).map(|byte| Some(Value::Uuid([byte; 16]))).collect();
    let column = |field: &datafusion::arrow::datatypes::FieldRef| match field.name().as_str() {
        "price" => to_array(PRICE, &prices).unwrap(),
        "id" => to_array(ValueType::Uuid, &ids).unwrap(),
        _ => Arc::new(Int64Array::from_iter_values(-2..=2)) as ArrayRef,
    };
    let rows = RecordBatch::try_new(table.arrow_schema(), table.arrow_schema().fields().iter().map(column).collect()).unwrap();
    let keys = prices.chunks(1).map(|price| (table.key_schema().encode(price).unwrap(), Micros(0))).collect();
    Ranged { keys, rows, table, read: Arc::default(), support: Arc::default() }
}

#[tokio::test]
async fn decimal_and_uuid_literals_are_pushed_down_without_rounding() {
    let config = datafusion::prelude::SessionConfig::new().set_bool("datafusion.sql_parser.parse_float_as_decimal", true);
    let (ranged, session) = (priced(), SessionContext::new_with_config(config));
    let (all, read) = (MemTable::try_new(ranged.schema(), vec![vec![ranged.rows.clone()]]).unwrap(), ranged.read.clone());
    session.register_table("all_rows", Arc::new(all)).unwrap();
    session.register_table("ranged", Arc::new(ranged)).unwrap();
    for (condition, most) in [
        ("price = 0.01", 1),
        ("price in (0.01, -0.02)", 2),
        ("price > -0.02 and price > 0", 2),
        ("price >= 0.005", 2),
        ("price < -0.005", 2),
        ("-0.015 < price", 4),
        ("price = 0.005", 5),
        ("price < 1000.001", 5),
        ("n >= -0.5", 3),
        ("n < 0.5", 3),
        ("n = 1.0", 1),
        ("id = '0a0a0a0a-0a0a-0a0a-0a0a-0a0a0a0a0a0a'", 1),
        ("id > '0c000000-0000-0000-0000-000000000000'", 3),
        ("id > '0C000000-0000-0000-0000-000000000000'", 5),
        ("id > '0c'", 5),
    ] {
        let sql = |table: &str| format!("select * from {table} where {condition} order by price");
        read.store(0, Ordering::SeqCst);
        assert_eq!(answer(&session, &sql("ranged")).await, answer(&session, &sql("all_rows")).await, "{condition}");
        assert!(read.load(Ordering::SeqCst) <= most, "{condition}: {} rows read", read.load(Ordering::SeqCst));
    }
}
