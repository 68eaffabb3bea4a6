//! The stream: compares the stored offsets with the log, runs the reader on a thread, and tells it the ends of the partitions.

use super::brokers::{Brokers, Warning};
use super::heads::{Head, Heads};
use super::position::{Caveat, Cursor, LogPosition, are_within};
use super::reader::Reader;
use super::topic::{REPLACED, Topic, reread};
use super::{continuity, rows};
use crate::client::blocking;
use connector_api::{Event, EventSender, Failure, Result, StreamRequest};
use rdkafka::Offset;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// How often the ends of the partitions are read.
const HEAD_INTERVAL: Duration = Duration::from_millis(250);

type Batch = Result<Vec<Event>>;

pub(super) async fn run(brokers: &Arc<Brokers>, request: &StreamRequest, events: &mut EventSender) -> Result<()> {
    let (position, shared) = (LogPosition::parse(&request.from, &brokers.cluster.id)?, brokers.clone());
    let tables: Vec<_> = (0..brokers.formats.len()).filter(|table| !request.tables[*table].is_skipped).collect();
    let Resumed { topics, skipped, first_events } = blocking(move || resume(&shared, &tables, position)).await?;
    for event in first_events {
        events.send(event).await;
    }
    let mut samples = Heads::new(brokers.clone(), topics.iter().map(|topic| topic.table).collect());
    let heads = watch::Sender::new(samples.next().await?);
    let batches = spawn_reader(brokers.clone(), topics, skipped, heads.subscribe())?;
    tokio::select! {
        outcome = forward(batches, events) => outcome,
        outcome = watch_heads(samples, heads) => outcome,
    }
}

struct Resumed {
    topics: Vec<Topic>,
    /// The position of all other captured topics.
    skipped: LogPosition,
    first_events: Vec<Event>,
}

/// Continues those of `tables` whose logs are still the ones that were read.
fn resume(brokers: &Brokers, tables: &[usize], mut stored: LogPosition) -> Result<Resumed> {
    let (starts, ends) = (brokers.offsets(tables, Offset::Beginning)?, brokers.offsets(tables, Offset::End)?);
    let skipped = LogPosition { cluster: stored.cluster.clone(), ..LogPosition::default() };
    let mut resumed = Resumed { topics: Vec::new(), skipped, first_events: Vec::new() };
    for (table, (starts, ends)) in starts.iter().zip(&ends).enumerate() {
        let name = brokers.name(table);
        let (cursors, mut notes) = (stored.topics.remove(name), stored.notes.remove(name).unwrap_or_default());
        brokers.warn(table, Warning::Caveat, notes.caveat.map(Caveat::text));
        let is_wanted = tables.contains(&table);
        notes.is_skipped = match &cursors {
            Some(cursors) if is_wanted => continuity::is_replaced(&brokers.cluster, name, cursors, &notes, ends)?,
            _ => true,
        };
        if notes.is_skipped {
            resumed.first_events.extend(is_wanted.then(|| reread(table, name, REPLACED)));
            resumed.skipped.topics.extend(cursors.map(|cursors| (name.to_owned(), cursors)));
            resumed.skipped.notes.insert(name.to_owned(), notes);
        } else {
            let mut topic = Topic::new(table, brokers.converter(table), cursors.unwrap_or_default(), notes);
            skip_deleted(&mut topic, starts, &mut resumed.first_events);
            resumed.topics.push(topic);
        }
    }
    Ok(resumed)
}

/// Moves the cursors past what retention has deleted, and reports the unread part of it.
fn skip_deleted(topic: &mut Topic, starts: &[i64], events: &mut Vec<Event>) {
    topic.cursors.resize(starts.len().max(topic.cursors.len()), Cursor::default());
    for (partition, (cursor, &start)) in topic.cursors.iter_mut().zip(starts).enumerate() {
        if cursor.next < start {
            events.push(Event::Change(topic.table, rows::gap(partition, cursor.next..start)));
        }
        if cursor.resume_offset() < start {
            *cursor = Cursor::at(cursor.next.max(start));
        }
    }
}

/// The thread ends when either channel closes.
fn spawn_reader(
    brokers: Arc<Brokers>,
    topics: Vec<Topic>,
    skipped: LogPosition,
    mut heads: watch::Receiver<Head>,
) -> Result<mpsc::Receiver<Batch>> {
    let (sender, receiver) = mpsc::channel(1);
    heads.mark_changed();
    std::thread::Builder::new().name("kafka-reader".into()).spawn(move || {
        if let Err(failure) = Reader::new(brokers, topics, skipped).and_then(|reader| read_batches(reader, heads, &sender)) {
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
