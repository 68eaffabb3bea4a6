//! Speed of delta steps: rounds of new events from random users, with the state in memory.
//!
//! `cargo bench -p delta -- [users] [events in a round] [rounds]`. The first half of the rounds fills the state, and is not timed.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch};
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider, MemorySchemaProvider, SchemaProvider};
use datafusion::common::config::Dialect;
use datafusion::datasource::MemTable;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::prelude::SessionConfig;
use delta::{Abandoned, Access, AccessPaths, Budget, ClockMove, DeltaPlan, Inputs, Layout, Lookup, Path, Weighted};
use futures::future::{BoxFuture, ready};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::time::{Duration, Instant};

const VIEWS: [(&str, &str); 4] = [
    ("filter", "select id, user_id, cents * 2 as cents from d.events where cents > 500"),
    ("sums by user", "select user_id, count(*) as events, sum(cents) as cents from d.events group by 1"),
    ("extremes by user", "select user_id, min(id) as first, max(cents) as most from d.events group by 1"),
    ("users by price", "select cents, count(distinct user_id) as users from d.events group by 1"),
];

/// The new events of one round. The views need no lookup of earlier ones.
struct Round(RecordBatch);

impl Round {
    fn new(random: &mut StdRng, users: i64, ids: std::ops::Range<i64>) -> Self {
        let mut draw = |limit: i64| Arc::new(Int64Array::from_iter_values(ids.clone().map(|_| random.random_range(0..limit)))) as ArrayRef;
        let (user_ids, cents) = (draw(users), draw(1000));
        let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(ids));
        Self(RecordBatch::try_from_iter([("id", ids), ("user_id", user_ids), ("cents", cents)]).unwrap())
    }
}

impl AccessPaths for Round {
    fn access(&self, _: &str, _: &[String]) -> Access {
        Access { path: Path::Scan, rows_per_key: 1.0, table_rows: u64::from(u32::MAX) }
    }
}

impl Inputs for Round {
    fn clock(&self) -> ClockMove {
        ClockMove::default()
    }

    fn changes<'a>(&'a self, _: &'a str, columns: &'a [String]) -> BoxFuture<'a, Result<Weighted, Abandoned>> {
        let positions: Vec<usize> = columns.iter().map(|column| self.0.schema_ref().index_of(column).unwrap()).collect();
        Box::pin(ready(Ok(Weighted::uniform(self.0.project(&positions).unwrap(), 1))))
    }

    fn lookup<'a>(&'a self, _: Lookup<'a>) -> BoxFuture<'a, Result<Option<Vec<RecordBatch>>, Abandoned>> {
        Box::pin(ready(Ok(None)))
    }
}

/// A session with the empty table `d.events`.
fn session(random: &mut StdRng) -> SessionState {
    let mut config = SessionConfig::new().with_target_partitions(1);
    config.options_mut().sql_parser.dialect = Dialect::PostgreSQL;
    let builder = sql_dialect::parse::with_rules(SessionStateBuilder::new().with_config(config).with_default_features());
    let (session, dataset, catalog) = (sql_dialect::install(builder).build(), MemorySchemaProvider::new(), MemoryCatalogProvider::new());
    let events = MemTable::try_new(Round::new(random, 1, 0..0).0.schema(), vec![Vec::new()]).unwrap();
    dataset.register_table("events".to_owned(), Arc::new(events)).unwrap();
    catalog.register_schema("d", Arc::new(dataset)).unwrap();
    session.catalog_list().register_catalog(session.config_options().catalog.default_catalog.clone(), Arc::new(catalog));
    session
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench").map(|argument| argument.parse::<i64>().unwrap());
    let [users, events, rounds] = [400_000, 25_000, 40].map(|default| arguments.next().unwrap_or(default));
    for (name, sql) in VIEWS {
        let mut random = StdRng::seed_from_u64(1);
        let session = session(&mut random);
        let planned = sql_dialect::resolve::plan(&session, sql_dialect::parse::parse(&session, sql).unwrap(), &[]).await.unwrap();
        let plan = DeltaPlan::of(&session.optimize(&planned.plan).unwrap(), &session, Layout::Full).unwrap();
        let (_, mut state) = plan.rebuild_in_memory(&session, None, usize::MAX).await.unwrap();
        let (mut elapsed, mut timed, mut changes) = (Duration::ZERO, 0, 0);
        for number in 0..rounds {
            let (round, begun) = (Round::new(&mut random, users, number * events..(number + 1) * events), Instant::now());
            let step = plan.step(&session, &round, &state, Budget { rows: u64::MAX, bytes: usize::MAX }).await.unwrap();
            if number >= rounds / 2 {
                (elapsed, timed, changes) = (elapsed + begun.elapsed(), timed + events, changes + step.rows.len());
            }
            state.apply(step.state);
        }
        let for_each_event = |total: f64| total / timed as f64;
        let (micros, changes) = (for_each_event(elapsed.as_secs_f64() * 1e6), for_each_event(changes as f64));
        println!("{name:>20}: {micros:>8.2} µs and {changes:.2} changed rows for each event");
    }
}
