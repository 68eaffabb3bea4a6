//! Histories of `d.events`, in which the clock moves and rows arrive late, change and expire.

use super::database::Database;
use super::view::{NO_LIMIT, View};
use crate::{ClockMove, DeltaPlan, Layout, Weighted, only_copies_clock};
use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use futures::TryStreamExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

const HOUR: i64 = 3_600_000_000;

#[derive(Clone, Copy)]
struct Event {
    id: i64,
    user: i64,
    at: i64,
    v: Option<i64>,
}

struct World {
    database: Database,
    events: Vec<Event>,
    random: StdRng,
    next_id: i64,
}

impl World {
    /// One event an hour up to a day before Europe's change to summer time, and shortly before a month's end. Most are of user 0.
    async fn new(rows: i64, seed: u64) -> Self {
        let now = Micros::parse("2026-03-28T00:00:00Z").unwrap();
        let mut world = Self { database: Database::new(), events: Vec::new(), random: StdRng::seed_from_u64(seed), next_id: 0 };
        world.database.clock = ClockMove { from: now, to: now, output: None };
        (0..rows).rev().for_each(|age| world.insert(age));
        world.database.add("events", &["u", "at", "id"], world.batch());
        world.database.create("users", &["u"], "select g as u, 'M' || g as mail, g % 2 as c from generate_series(0, 5) t(g)").await;
        world
    }

    fn insert(&mut self, age_hours: i64) {
        let (user, v) = (*[0, 0, 0, 0, 0, 0, 1, 1, 2, 3].choose(&mut self.random).unwrap(), self.value());
        self.next_id += 1;
        self.events.push(Event { id: self.next_id, user, at: self.database.clock.to.0 - age_hours * HOUR, v });
    }

    fn value(&mut self) -> Option<i64> {
        self.random.random_ratio(7, 8).then(|| self.random.random_range(-20..40))
    }

    fn batch(&self) -> RecordBatch {
        let all = || self.events.iter();
        let columns: [(&str, ArrayRef); 7] = [
            ("id", Arc::new(all().map(|e| e.id).collect::<Int64Array>())),
            ("u", Arc::new(all().map(|e| e.user).collect::<Int64Array>())),
            ("at", Arc::new(TimestampMicrosecondArray::from_iter_values(all().map(|e| e.at)))),
            ("until", Arc::new(all().map(|e| Some(e.at + e.v? * HOUR)).collect::<TimestampMicrosecondArray>())),
            ("v", Arc::new(all().map(|e| e.v).collect::<Int64Array>())),
            ("f", Arc::new(all().map(|e| Some(1e9 + e.v? as f64 / 7.0)).collect::<Float64Array>())),
            ("mail", Arc::new(all().map(|e| Some(format!("m{}", e.v?))).collect::<StringArray>())),
        ];
        RecordBatch::try_from_iter(columns).unwrap()
    }

    fn advance(&mut self, micros: i64, change: impl FnOnce(&mut Self)) {
        self.database.commit();
        let from = self.database.clock.to;
        self.database.clock = ClockMove { from, to: Micros(from.0 + micros), output: None };
        change(self);
        self.database.set("events", &self.batch());
    }

    fn change_at_random(&mut self) {
        for _ in 0..self.random.random_range(0..5) {
            let (any, age) = (self.random.random_range(0..self.events.len()), self.random.random_range(-3..120));
            match self.random.random_range(0..8) {
                0 => self.insert(age),
                1 => self.events[any].v = self.value(),
                2 => self.events[any].at += age * HOUR / 4,
                3 => _ = self.events.remove(any),
                4 => _ = self.events.remove(0),
                5 => self.events.truncate(self.events.len() - any % 7),
                _ => (0..3).for_each(|age| self.insert(age / 2)),
            }
        }
    }
}

async fn follow(queries: &[&str]) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("PROPTEST_RNG_SEED={seed}");
    let (mut world, mut views) = (World::new(150, seed).await, Vec::new());
    world.database.mark_stream("events", Some("at"));
    for sql in queries {
        views.push(View::build(&world.database, sql, true).await);
    }
    for step in 0..16 {
        let hours = if step == 13 { 700 } else { *[0, 1, 1, 2, 7, 24].choose(&mut world.random).unwrap() };
        world.advance(hours * HOUR, World::change_at_random);
        for view in &mut views {
            view.step(&world.database).await;
            if step % 6 == 5 {
                view.check_meaning(&world.database).await;
            }
        }
    }
}

#[tokio::test]
async fn an_aggregate_below_a_join_follows_the_clock() {
    follow(&[
        "select c, date_trunc('hour', at), count(*), max(id) from d.events e join d.users s on s.u = e.v
            where at > now() - interval '2 days' group by 1, 2",
        "select c, at::date, sum(v) from d.events e left join d.users s on s.u = e.v group by 1, 2",
    ])
    .await;
}

/// Each finds its crossing rows by a range.
const THRESHOLDS: [&str; 11] = [
    "select u, count(*), sum(v) from d.events where at > now() - interval '2 days' group by 1",
    "select id from d.events where now() - at <= interval '30 hours' and at <= now()",
    "select id from d.events where at::date >= current_date - 1",
    "select id from d.events where date_trunc('day', at) = current_date or until >= now()",
    "select id from d.events where now() between at and until",
    "select id from d.events where at + interval '1 month' > now() + interval '29 days'",
    "select id from d.events where (at at time zone 'Europe/Berlin')::date = (now() at time zone 'Europe/Berlin')::date",
    "select id from d.events where extract(epoch from now() - at) / 3600 < 20",
    "select u, count(*) filter (where at > now() - interval '1 hour') as a, sum(v) filter (where at > now() - interval '1 hour') as b,
        sum(case when at >= now() - interval '1 day' then v else 0 end) as c from d.events group by 1",
    "select c, count(*) filter (where at > now() - interval '1 day') from d.users left join d.events using (u) group by 1",
    "select at > now() - interval '1 day' as is_new, count(distinct u) from d.events group by 1",
];

/// Each takes a new row from stored state.
const APPENDS: [&str; 14] = [
    "select distinct on (u) u, v from d.events order by u, at desc, id",
    "select * from (select id, row_number() over (partition by u order by v desc, id) as r from d.events) q where r <= 3",
    "select id, c from (select id, u, rank() over (partition by u order by at desc) r from d.events) q join d.users using (u) where r < 3",
    "select id, v - lag(v) over (partition by u order by at, id) from d.events",
    "select id, lag(v, 2, 0) over w as a, lead(id, 3) over w as b from d.events window w as (partition by u order by at, id)",
    "select id, lead(v) over (partition by u order by at desc, id) from d.events",
    "select id, sum(v) over (partition by u order by at, id rows between 2 preceding and 1 following) from d.events",
    "select id, sum(v) over w a, avg(v) over w b, max(f) over w c, rank() over w r from d.events window w as (partition by u order by at)",
    "select id, first_value(v) over w as a, first_value(mail) over w as b from d.events window w as (partition by u order by at, id)",
    "select id, row_number() over w as a, sum(f) over w as b from d.events window w as (order by at, id rows unbounded preceding)",
    "select u, s, count(*) from (select u, sum(n) over (partition by u order by at, id) as s from (select u, at, id,
        case when at > lag(at) over (partition by u order by at, id) + interval '2 h' then 1 else 0 end as n from d.events) a) b group by 1, 2",
    "select u, (array_agg(v order by at, id))[1] a, last_value(f order by at, id) b, max_by(mail, id) c, sum(v) from d.events group by 1",
    "select u, round(stddev(v)::numeric, 6) as a, round(var_pop(f)::numeric, 2) as b from d.events group by 1",
    "select u, sum(until - at) from d.events group by 1",
];

const COMPUTED_KEYS: [&str; 3] = [
    "select date_trunc('day', at) as day, percentile_disc(0.9) within group (order by v) from d.events group by 1",
    "select u, at::date, min(id) from d.events group by 1, 2",
    "select upper(mail), median(id) from d.events where v is not null group by 1",
];

#[tokio::test]
async fn the_clock_is_an_input() {
    let others = [
        "select u, current_date - max(at)::date as idle from d.events group by 1 having max(at) > now() - interval '9 hours'",
        "select u, max(v), now() - min(at) as age from d.events where at > now() - interval '1 day' group by 1",
        "select id from d.events where extract(hour from at) = extract(hour from now())",
        "select id from d.events e join d.users s on e.u = s.u and at + c * interval '1 day' > now() - interval '1 day'",
        "with p as (select now() - interval '1 day' as since) select count(*) from d.events, p where at > since",
        "select u from d.users s where not exists (select 1 from d.events e where e.u = s.u and at > now() - interval '5 hours')",
        "select id, count(nullif(at > now(), false)) over (partition by u order by at, id) from d.events",
        "select * from (select distinct on (u) u, id, at from d.events order by u, at desc, id) q where at < now() - interval '3 hours'",
        "select id from d.events order by abs(extract(epoch from at - now())), id limit 3",
    ];
    follow(&[&THRESHOLDS[..], &others].concat()).await;
}

#[tokio::test]
async fn large_partitions_and_computed_keys_follow_any_change() {
    let others = [
        "select c, count(*) from d.events e join d.users s on lower(e.mail) = lower(s.mail) group by 1",
        "select until::date, max(v) from d.events group by 1",
        "select id, lag(id) over (partition by upper(mail) order by until, id) from d.events",
        "select u, (array_agg(v order by at, id))[2] from d.events group by 1",
    ];
    follow(&[&APPENDS[..], &COMPUTED_KEYS, &others].concat()).await;
}

async fn assert_few_rows(queries: &[&str], limit: u64, micros: i64, change: impl FnOnce(&mut World)) {
    let (mut world, mut views) = (World::new(1500, 1).await, Vec::new());
    for sql in queries {
        views.push(View::build(&world.database, sql, false).await);
    }
    world.advance(micros, change);
    for view in &mut views {
        let (_, rows) = view.step(&world.database).await;
        assert!(rows <= limit, "{rows} rows for {}\n{}", view.sql, view.plan);
    }
}

#[tokio::test]
async fn a_step_reads_no_history() {
    assert_few_rows(&THRESHOLDS, 200, 24 * HOUR, |_| {}).await;
    assert_few_rows(&APPENDS, 40, HOUR, |world| world.insert(0)).await;
    assert_few_rows(&[&APPENDS[..7], &COMPUTED_KEYS].concat(), 120, 0, |world| {
        world.events.remove(0);
        world.insert(700);
    })
    .await;
}

#[tokio::test]
async fn a_tick_waits_for_a_term_to_change_or_a_row_to_cross() {
    let mut world = World::new(100, 1).await;
    world.advance(HOUR / 2, |_| {});
    world.advance(0, |_| {});
    let (database, now) = (&world.database, world.database.clock.to);
    assert_eq!(View::build(database, THRESHOLDS[2], false).await.plan.next_tick(now), Micros::parse("2026-03-29").unwrap());
    let view = View::build(database, THRESHOLDS[0], false).await;
    assert_eq!(view.plan.next_tick(now).0, now.0 + 1_000_000);
    let step = view.plan.open_step(&database.session, database, &view.state, NO_LIMIT).await.unwrap();
    assert_eq!(step.next_tick(now, Micros(now.0 + HOUR)).await.unwrap().to_rfc3339(), "2026-03-28T00:59:00Z");
}

#[tokio::test]
async fn midnight_reads_only_the_stored_groups() {
    let mut world = World::new(100, 1).await;
    let mut view = View::build(&world.database, "select u, current_date - max(at)::date as idle from d.events group by 1", true).await;
    world.advance(25 * HOUR, |world| world.insert(0));
    let ClockMove { from, to, .. } = world.database.clock;
    assert!(view.plan.move_output(&view.state, [from, Micros(from.0 + HOUR)]).is_none());
    let pages: Vec<Weighted> = view.plan.move_output(&view.state, [from, to]).unwrap().try_collect().await.unwrap();
    view.rows = pages.iter().fold(view.rows.clone(), |rows, page| rows.minus(&page.negated()).unwrap());
    world.database.clock.output = Some(to);
    assert_eq!(view.step(&world.database).await.1, 2);
}

#[tokio::test]
async fn a_copied_clock_is_told_from_one_that_decides_anything() {
    let database = World::new(1, 1).await.database;
    for (sql, is_copied) in [
        ("select u, count(*), $run_time as loaded_at from d.events group by 1", true),
        ("select c, t from (select u, $run_time at time zone 'UTC' as t from d.events) e right join d.users using (u)", true),
        ("select id, cast($run_time as date) as today from d.events", false),
        ("select id, $run_time as loaded_at from d.events where at < $run_time", false),
        ("select id from d.events where at < (select $run_time from d.users where u = 1)", false),
    ] {
        let plan = database.optimized(sql).await;
        assert_eq!(
            (only_copies_clock(&plan), DeltaPlan::of(&plan, &database.session, Layout::Full).is_err()),
            (is_copied, is_copied),
            "{sql}"
        );
    }
}
