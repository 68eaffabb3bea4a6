//! The batcher on the real state machine, with paused time.

use super::siblings::MAX_PUBLISH_WAIT;
use super::{Batcher, FULL_BYTES, Log, MAX_COMMANDS};
use crate::entry::{Entry, Operation, Outcome};
use crate::raft::{Applied, Disk, Machine, TypeConfig};
use common::envelope::{self, AsJson};
use common::ids::{ClaimId, TableId};
use common::schema::TableSpec;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, ErrorKind, Result};
use futures::future::join_all;
use openraft::storage::RaftStateMachine;
use openraft::{CommittedLeaderId, EntryPayload, LogId};
use parking_lot::Mutex;
use protocol::rpc::master::{Command, Publish, PutDefinition, Reply};
use redb::backends::InMemoryBackend;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const COMMIT_TIME: Duration = Duration::from_millis(2);

struct FakeLog {
    machine: Machine,
    started: Instant,
    is_deposed: AtomicBool,
    /// The number of commands in each entry.
    sizes: Mutex<Vec<usize>>,
}

#[async_trait::async_trait]
impl Log for FakeLog {
    fn now(&self) -> Micros {
        Micros(1_000_000).after(self.started.elapsed())
    }

    fn applied(&self) -> Arc<Applied> {
        self.machine.watch().borrow().clone()
    }

    async fn write(&self, what: Operation) -> Result<(u64, Outcome)> {
        if self.is_deposed.load(Ordering::Relaxed) {
            return Err(Error::unavailable("this master does not lead"));
        }
        let stored = envelope::encode(*b"TEST", 1, &Entry { at: self.now(), what }).unwrap();
        sleep(COMMIT_TIME).await;
        let index = self.applied().index() + 1;
        let payload = EntryPayload::Normal(envelope::decode::<Entry>(*b"TEST", 1, &stored).unwrap());
        let entry = openraft::Entry::<TypeConfig> { log_id: LogId::new(CommittedLeaderId::new(1, 1_u64), index), payload };
        let mut machine = self.machine.clone();
        let outcome = machine.apply([entry]).await.unwrap().remove(0);
        self.sizes.lock().push(outcome.0.len());
        Ok((index, outcome))
    }
}

/// Derived tables that read one raw table.
struct Layer {
    log: Arc<FakeLog>,
    batcher: Batcher,
    tables: Vec<TableId>,
}

impl Layer {
    async fn of(tables: usize) -> Self {
        let machine = Machine::open(Disk::in_memory(InMemoryBackend::new()).unwrap()).unwrap();
        let log = Arc::new(FakeLog { machine, started: Instant::now(), is_deposed: AtomicBool::new(false), sizes: Mutex::default() });
        let batcher = Batcher::start(log.clone());
        let names: Vec<String> = (0..tables).map(|n| format!("core.t{n}")).collect();
        let put = names.iter().map(|name| definition(name)).collect();
        let define = Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base: None, seeds: String::new() };
        batcher.propose(Command::CreateTable { spec: spec("raw.a") }).await.unwrap();
        batcher.propose(define).await.unwrap();
        log.sizes.lock().clear();
        let tables = names.iter().map(|name| log.applied().state.table_named(name).unwrap().id).collect();
        Self { log, batcher, tables }
    }

    async fn propose_all(&self, commands: Vec<Command>) -> Vec<Result<(u64, Reply)>> {
        join_all(commands.into_iter().map(|command| self.batcher.propose(command))).await
    }

    fn claims(&self, runner: &str) -> Vec<Command> {
        self.tables.iter().map(|table| claim(*table, runner)).collect()
    }

    async fn claim_all(&self) -> Vec<ClaimId> {
        let replies = self.propose_all(self.claims("r")).await;
        let id = |reply: Result<(u64, Reply)>| match reply.unwrap().1 {
            Reply::Claimed { claim, .. } => claim,
            other => panic!("{other:?}"),
        };
        replies.into_iter().map(id).collect()
    }

    /// Runs each table for so many milliseconds, and returns how long each publish took.
    async fn round(&self, run_times: &[u64]) -> Vec<Duration> {
        let claims = self.claim_all().await;
        let run = |(claim, millis): (ClaimId, u64)| async move {
            sleep(Duration::from_millis(millis)).await;
            let sent = Instant::now();
            self.batcher.propose(publish(claim, "f1")).await.unwrap();
            sent.elapsed()
        };
        join_all(claims.into_iter().zip(run_times.iter().copied()).map(run)).await
    }

    /// The sizes of the entries since the last call.
    fn entries(&self) -> Vec<usize> {
        std::mem::take(&mut *self.log.sizes.lock())
    }
}

fn spec(name: &str) -> TableSpec {
    serde_json::from_value(serde_json::json!({"name": name, "key": [{"user": "string"}, {"at": "timestamp desc"}]})).unwrap()
}

fn definition(name: &str) -> PutDefinition {
    PutDefinition {
        environment: String::new(),
        spec: spec(name),
        document: "{}".into(),
        fingerprint: "f1".into(),
        inputs: std::iter::once("raw.a".to_owned()).collect(),
        renamed_from: None,
        cloned: false,
        widens: false,
        anew: false,
    }
}

fn claim(table: TableId, runner: &str) -> Command {
    let (fingerprint, runner) = ("f1".into(), runner.into());
    Command::Claim { table, fingerprint, windows: RangeSet::all(), whole: true, runner, short_ttl: false, cut: None }
}

fn publish(claim: ClaimId, fingerprint: &str) -> Command {
    Command::Publish(Box::new(Publish {
        claim,
        fingerprint: fingerprint.into(),
        changed: true,
        windows: RangeSet::all(),
        complete: RangeSet::all(),
        inputs: Vec::new(),
        resumed: None,
        record: Box::default(),
    }))
}

/// Timers are rounded up to a millisecond.
fn is_within(latency: Duration, wait: Duration) -> bool {
    latency <= wait + COMMIT_TIME + Duration::from_millis(2)
}

#[tokio::test(start_paused = true)]
async fn members_of_a_batch_fail_separately_and_leave_the_state_of_single_entries() {
    let layer = Layer::of(3).await;
    let claims = layer.claim_all().await;
    let commands = vec![publish(claims[0], "f1"), publish(claims[1], "other"), publish(claims[2], "f1"), publish(claims[0], "f1")];
    let (mut expected, at) = (layer.log.applied().state.clone(), layer.log.now());
    let alone = |command: &Command| crate::state::apply(&mut expected, &Entry { at, what: Operation::Command(AsJson(command.clone())) });
    let expected_replies: Vec<_> = commands.iter().map(alone).collect();

    let replies: Vec<_> = layer.propose_all(commands).await.into_iter().map(|result| result.map(|(_, reply)| reply)).collect();
    assert_eq!(layer.entries(), [3, 4]);
    assert_eq!(Vec::from_iter(replies.iter().map(Result::is_ok)), [true, false, true, false]);
    assert_eq!(replies, expected_replies);
    assert_eq!(layer.log.applied().state, expected);
}

#[tokio::test(start_paused = true)]
async fn a_layer_publishes_in_one_entry_once_its_run_times_are_known() {
    let layer = Layer::of(4).await;
    layer.round(&[5, 10, 15, 20]).await;
    assert_eq!(layer.entries(), [4, 1, 1, 1, 1]);
    let latencies = layer.round(&[10, 5, 20, 15]).await;
    assert_eq!(layer.entries(), [4, 4]);
    assert!(is_within(latencies[2], Duration::ZERO), "the last publish closes the batch: {latencies:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lone_publish_does_not_wait() {
    let layer = Layer::of(1).await;
    for _ in 0..2 {
        assert!(is_within(layer.round(&[5]).await[0], Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sibling_that_turns_slow_delays_one_publish_briefly() {
    let layer = Layer::of(2).await;
    layer.round(&[5, 10]).await;
    assert!(is_within(layer.round(&[5, 60_000]).await[0], MAX_PUBLISH_WAIT));
    assert!(is_within(layer.round(&[5, 60_000]).await[0], Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn batches_are_bounded_in_commands_and_bytes() {
    let layer = Layer::of(MAX_COMMANDS + 2).await;
    layer.claim_all().await;
    assert_eq!(layer.entries(), [MAX_COMMANDS, 2]);

    let layer = Layer::of(3).await;
    layer.propose_all(layer.claims(&"r".repeat(FULL_BYTES / 2))).await;
    assert_eq!(layer.entries(), [2, 1]);
    layer.propose_all(layer.claims(&"r".repeat(FULL_BYTES))).await;
    assert_eq!(layer.entries(), [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_commit_is_reported_to_every_member() {
    let layer = Layer::of(2).await;
    layer.log.is_deposed.store(true, Ordering::Relaxed);
    for result in layer.propose_all(layer.claims("r")).await {
        let error = result.unwrap_err();
        assert!(error.kind == ErrorKind::Unavailable && error.message.contains("does not lead"), "{error}");
    }
    layer.log.is_deposed.store(false, Ordering::Relaxed);
    assert_eq!(layer.claim_all().await.len(), 2);
}
