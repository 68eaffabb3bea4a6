//! Reads from a remote store. The store is a mock that delays every request, and time is paused, so durations count round trips.

mod disk_cache;
mod history;
mod many_tablets;
mod round_trips;
mod row_cache;
mod segments;
mod writes;

use super::harness::{World, object_log};
use crate::{Engine, EngineConfig, ScanSpec, Tablet};
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, RowMutation};
use common::schema::{ColumnSpec, Table};
use common::store::{Faults, FaultyStore};
use common::threads::Threads;
use common::time::Micros;
use common::value::{Value, ValueType};
use futures::TryStreamExt;
use object_store::memory::InMemory;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

const DAY: i64 = 86_400_000_000;
const LATENCY: Duration = Duration::from_millis(80);
/// A number and two texts that are wide.
const COLUMNS: [(&str, ValueType); 3] = [("n", ValueType::Int64), ("a", ValueType::String), ("b", ValueType::String)];

/// A server with a table of events. `key` names the parts `user` and `at`. The store's faults are off until they are enabled.
fn world(key: serde_json::Value, sliced: bool) -> (World, Arc<FaultyStore>) {
    let mut world = World::new();
    let store = FaultyStore::new(Arc::new(InMemory::new()), Faults { slow: 1.0, delay: LATENCY, ..Faults::default() }, 1);
    store.enable(false);
    world.store = store.clone();
    world.spec.key = serde_json::from_value(key).unwrap();
    world.spec.time_column = sliced.then(|| "at".into());
    world.spec.columns = COLUMNS.map(|(name, ty)| ColumnSpec { name: name.into(), ty, family: "all".into(), qualifier: None }).into();
    world.tune = configure;
    world.clock.advance(Duration::from_secs(400 * 86_400));
    (world, store)
}

fn by_user() -> serde_json::Value {
    serde_json::json!([{"user": "string"}, {"at": "timestamp"}])
}

fn configure(config: &mut EngineConfig) {
    object_log(config);
    config.remote_store = true;
    config.threads = Threads::Callers;
    config.memtable_bytes = 64 << 20;
    config.block_bytes = 4 << 10;
    config.wide_block_bytes = 2 << 10;
}

fn user_name(user: i64) -> Option<Value> {
    Some(Value::String(format!("user{user:04}")))
}

fn key(table: &Table, user: i64, at: i64) -> Bytes {
    let value = |part: &common::schema::KeyPart| match part.codec.ty {
        ValueType::Timestamp => Some(Value::Timestamp(Micros(at))),
        ValueType::Date => Some(Value::Date((at / DAY) as i32)),
        _ => user_name(user),
    };
    table.key_schema().encode(&table.key.iter().map(value).collect::<Vec<_>>()).unwrap()
}

/// An event whose column `n` is its time.
fn event(table: &Table, user: i64, at: i64) -> RowMutation {
    let noise = |column: &str, i: u8| format!("{:016x}", xxh3_64(format!("{column} {user} {at} {i}").as_bytes()));
    let text = |column: &str| Value::String((0..8).map(|i| noise(column, i)).collect());
    let set = |(name, value): (&str, Value)| {
        let column = table.column(name).unwrap();
        Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: value.to_cell() }
    };
    RowMutation { key: key(table, user, at), mutations: [("n", Value::Int64(at)), ("a", text("a")), ("b", text("b"))].map(set).into() }
}

async fn write_all(tablet: &Tablet, rows: Vec<RowMutation>) {
    assert!(tablet.write(rows, None).await.unwrap().iter().all(Result::is_ok));
}

/// Writes and flushes the events of these users and times, and stops the server.
async fn load(world: &mut World, events: impl Iterator<Item = (i64, i64)>) {
    let ((engine, tablet), table) = (world.start().await, world.table());
    let rows: Vec<RowMutation> = events.map(|(user, at)| event(&table, user, at)).collect();
    for batch in rows.chunks(500) {
        write_all(&tablet, batch.to_vec()).await;
    }
    tablet.flush().await.unwrap();
    stop(&engine, &tablet).await;
}

async fn stop(engine: &Engine, tablet: &Tablet) {
    engine.close_tablet(tablet.id()).await.unwrap();
    engine.shutdown().await.unwrap();
}

fn rows_of(table: &Table, user: i64) -> ReadSpec {
    ReadSpec::range(KeyRange::prefix(&table.key_schema().encode_prefix(&[user_name(user)]).unwrap()))
}

/// Reads all columns, as Arrow batches or as rows, and returns the values of `n`.
async fn times(tablet: &Tablet, spec: ReadSpec, arrow: bool) -> Vec<i64> {
    if arrow {
        let spec = ScanSpec::rows_of(spec, COLUMNS.map(|(name, _)| name.to_owned()).into());
        let batches: Vec<_> = tablet.scan(spec, Seq::MAX).unwrap().try_collect().await.unwrap();
        return batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect();
    }
    let rows = super::harness::read(tablet, spec, Seq::MAX).await;
    rows.iter().map(|row| i64::from_be_bytes(row.cells[0].value[..].try_into().unwrap())).collect()
}
