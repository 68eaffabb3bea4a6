//! The inside of a worker.

use super::wire::{Made, Message, Order};
use crate::compute::pipeline::Maker;
use cluster_client::{CatalogFeed, Cluster};
use common::time::SystemClock;
use common::{Error, Result};
use protocol::runtime::RuntimeEnv;
use query::Sql;
use query::process::pipe::{self, decode, encode};
use query::process::{held_bytes, introduce, limit};
use std::io::{stdin, stdout};
use std::sync::Arc;
use std::time::Duration;
use thread_priority::{ThreadPriority, ThreadPriorityValue};
use tokio::sync::mpsc;

/// How much threads give way to others, as the priorities of [`ThreadPriority::Crossplatform`]: from 0 to 99, where most have 50.
#[derive(Clone, Copy, Debug)]
pub enum WorkerPriority {
    /// To requests. For Linux, a nice value of 9.
    Behind = 25,
    /// To all else: runs. For Linux, 15.
    Last = 10,
}

/// A worker that nothing was asked of for so long ends.
const IDLE: Duration = Duration::from_secs(60);
/// One that holds more bytes than this after its work, or half of what it may, ends too: what was taken and given back in pieces is never
/// whole again.
const KEPT_BYTES: u64 = 512 << 20;
/// After so many runs of few rows it looks how much it holds.
const LOOK_EVERY: u32 = 16;

/// Lets others go first from now on: this thread, and those that it starts. Of a processor that others want too it gets a tenth of what they
/// do, or less, and a read need not wait until it has had its turn: with 1,000 derived tables being built on two processors, the 99th
/// percentile of small reads is half as high.
pub fn step_back(to: WorkerPriority) {
    let lower = ThreadPriorityValue::try_from(to as u8).map(ThreadPriority::Crossplatform);
    // Where the system does not let it, it is one among others.
    let _ = lower.map(thread_priority::set_current_thread_priority);
}

/// Makes what the gateway that has started this process asks for, until either has no more to do.
///
/// # Errors
/// If the gateway cannot be answered.
pub async fn serve() -> Result<()> {
    introduce("stele-worker");
    let (cluster, shown) = Cluster::shown(&RuntimeEnv::machine(SystemClock::shared()));
    let mut orders = listen(shown)?;
    let (mut maker, mut made): (Option<(u64, Maker)>, u32) = (None, 0);
    while let Ok(Some(order)) = tokio::time::timeout(IDLE, orders.recv()).await {
        let Order { memory, cgroup, work, base, mut record, .. } = *order;
        let (_, maker) = match maker.take().filter(|(bytes, _)| *bytes == memory) {
            Some(same) => maker.insert(same),
            None => {
                limit(memory, cgroup.as_ref())?;
                maker.insert((memory, within(memory, &cluster)?))
            }
        };
        let result = maker.make(&work, base, &mut record).await;
        let small = work.small;
        drop(work);
        answer(&Made { record, result })?;
        made += 1;
        // To ask the system takes as long as a part of a small run.
        if (!small || made.is_multiple_of(LOOK_EVERY)) && held_bytes() > KEPT_BYTES.min(memory / 2) {
            break;
        }
    }
    Ok(())
}

/// Sorts, joins and groups spill to disk at half of the memory: the rest is for the rows that come and go.
fn within(memory: u64, cluster: &Arc<Cluster>) -> Result<Maker> {
    let sql = Sql::within(cluster.clone(), usize::try_from(memory / 2).unwrap_or(usize::MAX))?;
    Ok(Maker { cluster: cluster.clone(), sql })
}

/// Takes what the gateway says, on a thread of its own: whatever the others do, the process ends when the gateway does.
fn listen(shown: CatalogFeed) -> Result<mpsc::Receiver<Box<Order>>> {
    let (orders, taken) = mpsc::channel(1);
    let listen = move || {
        while let Some(message) = pipe::read(&mut stdin().lock()) {
            match decode(&message) {
                Ok(Message::Make(mut order)) => {
                    shown.show(order.take_catalog());
                    if orders.blocking_send(order).is_err() {
                        break;
                    }
                }
                Ok(Message::Moved(catalog)) => shown.show(*catalog),
                Err(e) => {
                    eprintln!("{e}");
                    std::process::exit(1);
                }
            }
        }
        std::process::exit(0);
    };
    let started = std::thread::Builder::new().name("orders".into()).spawn(listen);
    started.map_err(|e| Error::unavailable(format!("cannot start a thread: {e}")))?;
    Ok(taken)
}

fn answer(made: &Made) -> Result<()> {
    let mut out = stdout().lock();
    pipe::write(&mut out, &encode(made)?)?;
    pipe::flush(&mut out)
}
