//! Webhook notices: an alert is delivered once when it is raised and once when it is resolved.

mod table_states;

use super::harness::start_runner;
use super::harness::{COUNTS, DEADLINE, World, days};
use crate::api;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use runner::Webhook;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// Receives notices; the first attempt of all fails.
struct Receiver {
    url: String,
    told: mpsc::UnboundedReceiver<Value>,
    _server: AbortOnDropHandle<()>,
}

impl Receiver {
    async fn new() -> Self {
        let (send, told) = mpsc::unbounded_channel();
        let is_up = Arc::new(AtomicBool::new(false));
        let receive = async move |body: String| {
            if !is_up.swap(true, Ordering::Relaxed) {
                return StatusCode::SERVICE_UNAVAILABLE;
            }
            send.send(serde_json::from_str(&body).unwrap()).unwrap();
            StatusCode::OK
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hook", listener.local_addr().unwrap());
        let router = Router::new().route("/hook", post(receive));
        let server = AbortOnDropHandle::new(tokio::spawn(async move { axum::serve(listener, router).await.unwrap() }));
        Self { url, told, _server: server }
    }

    /// `event table` of the next notice.
    async fn next(&mut self) -> String {
        let notice = tokio::time::timeout(DEADLINE, self.told.recv()).await.unwrap().unwrap();
        let word = |name: &str| notice[name].as_str().unwrap().to_owned();
        format!("{} {} {}", word("event"), word("trouble"), word("table"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_is_told_once_of_failure_staleness_and_recovery() {
    let (world, mut receiver) = (World::new().await, Receiver::new().await);
    // Two gateways with the same webhook.
    let other = start_runner(world.cluster.clone(), world.sql.clone(), "other".into());
    for runner in [world.runner(), &other] {
        runner.start_alerts(Webhook::new(&receiver.url).unwrap());
    }
    let strict = COUNTS.replace("sql:", "retries: 0\ncolumns:\n  events: {tests: [{range: {max: 1}}]}\nsql:");
    world.put(&days(3)).await;
    world.put(&[("u9".into(), 0, 99, 1)]).await;
    world.apply(&[("counts.yaml", &strict)]).await;
    assert_eq!(receiver.next().await, "failed failed test.counts");
    world.delete(&[("u9".into(), 0, 99, 1)]).await;
    assert_eq!(receiver.next().await, "recovered failed test.counts");
    world.fresh().await;

    // A table that rests shows nothing new.
    world.apply(&[("counts.yaml", &strict.replace("retries: 0", "retries: 0\nfreshness: 1s"))]).await;
    world.fresh().await;
    api::pause(&world.cluster, None, "test.counts", true).await.unwrap();
    world.put(&[("u9".into(), 30 * 24, 100, 1)]).await;
    assert_eq!(receiver.next().await, "stale stale test.counts");
    api::pause(&world.cluster, None, "test.counts", false).await.unwrap();
    assert_eq!(receiver.next().await, "recovered stale test.counts");
    // Nothing else is on its way.
    assert!(world.cluster.catalog().notices.len() <= 1);
    assert!(receiver.told.try_recv().is_err());
}

/// A source like `raw.events` that promises a row a second, and a table that reads it.
const TICKS: [(&str, &str); 2] = [
    (
        "sources/ticks.yaml",
        "name: raw.ticks\nkey: [user: string, at: timestamp desc, id: int64]\ncolumns: {n: int64}\ntime_column: at\nundeclared: none\nfreshness: 1s\n",
    ),
    (
        "ticks.yaml",
        "name: test.ticks\nkey: {partition: [user], unique: [user]}\nsql: select user, count(*) as n from raw.ticks group by 1\n",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_is_told_of_a_source_that_is_silent_for_too_long() {
    let (world, mut receiver) = (World::new().await, Receiver::new().await);
    world.runner().start_alerts(Webhook::new(&receiver.url).unwrap());
    world.apply(&TICKS).await;
    assert_eq!(receiver.next().await, "stale stale raw.ticks");
    world.put_into("raw.ticks", &days(1)).await;
    assert_eq!(receiver.next().await, "recovered stale raw.ticks");
}
