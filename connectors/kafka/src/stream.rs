//! The stream: compares the stored offsets with the log, runs the reader on a thread, and tells it the ends of the partitions.

use crate::brokers::{Brokers, blocking};
use crate::heads::{Head, Heads};
use crate::position::{Cursor, LogPosition};
use crate::reader::{Reader, reread};
use crate::rows;
use connector_api::{Event, EventSender, Failure, Result};
use rdkafka::Offset;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// How often the ends of the partitions are read.
const HEAD_INTERVAL: Duration = Duration::from_millis(250);

type Batch = Result<Vec<Event>>;

pub(crate) async fn run(brokers: &Arc<Brokers>, from: &str, events: &mut EventSender) -> Result<()> {
    let (mut position, shared) = (LogPosition::parse(from, &brokers.cluster_id)?, brokers.clone());
    let mut samples = Heads::new(brokers.clone());
    let (starts, head) = (blocking(move || shared.offsets(Offset::Beginning)).await?, samples.next().await?);
    let mut topics = Vec::new();
    for (table, source) in brokers.tables.iter().enumerate() {
        let stored = position.topics.remove(&source.name);
        let Some(mut cursors) = stored.filter(|cursors| are_within(cursors.iter().map(|cursor| cursor.next), &head.ends[table])) else {
            events.send(reread(table, &source.name)).await;
            return Ok(());
        };
        skip_deleted(table, &mut cursors, &starts[table], events).await;
        topics.push(cursors);
    }
    let heads = watch::Sender::new(head);
    let batches = spawn_reader(brokers.clone(), topics, heads.subscribe())?;
    tokio::select! {
        outcome = forward(batches, events) => outcome,
        outcome = watch_heads(samples, heads) => outcome,
    }
}

/// Whether each offset's partition exists, and does not end before it.
fn are_within(offsets: impl Iterator<Item = i64>, ends: &[i64]) -> bool {
    offsets.enumerate().all(|(partition, offset)| ends.get(partition).is_some_and(|end| offset <= *end))
}

/// Moves the cursors past what retention has deleted, and reports the unread part of it.
async fn skip_deleted(table: usize, cursors: &mut Vec<Cursor>, starts: &[i64], events: &mut EventSender) {
    cursors.resize(starts.len().max(cursors.len()), Cursor::default());
    for (partition, (cursor, &start)) in cursors.iter_mut().zip(starts).enumerate() {
        if cursor.next < start {
            events.send(Event::Change(table, rows::gap(partition, cursor.next..start))).await;
        }
        if cursor.resume_offset() < start {
            *cursor = Cursor::at(cursor.next.max(start));
        }
    }
}

/// The thread ends when either channel closes.
fn spawn_reader(brokers: Arc<Brokers>, cursors: Vec<Vec<Cursor>>, mut heads: watch::Receiver<Head>) -> Result<mpsc::Receiver<Batch>> {
    let (sender, receiver) = mpsc::channel(1);
    heads.mark_changed();
    std::thread::Builder::new().name("kafka-reader".into()).spawn(move || {
        if let Err(failure) = Reader::new(&brokers, cursors).and_then(|reader| read_batches(reader, heads, &sender)) {
            let _ = sender.blocking_send(Err(failure));
        }
    })?;
    Ok(receiver)
}

fn read_batches(mut reader: Reader, mut heads: watch::Receiver<Head>, batches: &mpsc::Sender<Batch>) -> Result<()> {
    while let Ok(has_new_head) = heads.has_changed() {
        if has_new_head {
            let head = heads.borrow_and_update().clone();
            reader.add_head(head)?;
        }
        if batches.blocking_send(Ok(reader.next_batch()?)).is_err() {
            break;
        }
    }
    Ok(())
}

async fn forward(mut batches: mpsc::Receiver<Batch>, events: &mut EventSender) -> Result<()> {
    while let Some(batch) = batches.recv().await {
        for event in batch? {
            events.send(event).await;
        }
    }
    Err(Failure::transient("the Kafka reader panicked: see the log"))
}

/// It also notices an outage, during which the consumer only waits.
async fn watch_heads(mut samples: Heads, heads: watch::Sender<Head>) -> Result<()> {
    loop {
        tokio::time::sleep(HEAD_INTERVAL).await;
        let head = samples.next().await?;
        if !heads.borrow().ends.iter().zip(&head.ends).all(|(old, new)| are_within(old.iter().copied(), new)) {
            return Err(Failure::transient("a topic has become shorter"));
        }
        heads.send_replace(head);
    }
}
