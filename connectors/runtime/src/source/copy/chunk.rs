//! The reads of a copy: divides a table into key ranges, and loads one of them.

use crate::dead_letters::DeadLetters;
use crate::source::arrangement::LOOKUP_GRACE;
use crate::source::mapper::Mapper;
use crate::source::target::Target;
use crate::worker::within;
use connector_api::{Change, Event, EventReceiver, Failure, Result, Snapshot, event_queue};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// How long rows wait for their batch to fill.
const LINGER: Duration = Duration::from_secs(1);
/// The longest time without a row of a chunk.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// One table of a snapshot.
pub(super) struct Reader {
    pub table: usize,
    pub snapshot: Arc<dyn Snapshot>,
    pub mapper: Arc<Mapper>,
    pub target: Target,
    pub dead_letters: Arc<DeadLetters>,
    /// Is set whenever rows arrive.
    pub has_moved: Arc<AtomicBool>,
}

pub(super) struct Plan {
    pub origin: Option<String>,
    pub chunks: Vec<String>,
}

#[derive(Default)]
pub(super) struct Counts {
    pub rows: u64,
    pub null_values: u64,
}

impl Reader {
    /// Divides the table, and empties it. If it has readers, `left_stream` is when they were told to keep the published version.
    pub async fn plan(&self, left_stream: Option<Instant>) -> Result<Plan> {
        let origin = within(READ_TIMEOUT, self.snapshot.origin(self.table)).await?;
        let chunks = within(READ_TIMEOUT, self.snapshot.chunks(self.table, &self.mapper.layout)).await?;
        if let Some(time) = left_stream {
            tokio::time::sleep_until(time + LOOKUP_GRACE).await;
        }
        self.target.truncate().await?;
        Ok(Plan { origin, chunks })
    }

    /// Reads the next batch while the previous one is written. `is_new` says that the table has no rows in the range.
    pub async fn copy(&self, range: &str, is_new: bool) -> Result<Counts> {
        let (mut sender, receiver) = event_queue();
        let read = async move { self.snapshot.read(self.table, &self.mapper.layout, range, &mut sender).await };
        Ok(futures::future::try_join(read, self.write(receiver, is_new)).await?.1)
    }

    async fn write(&self, mut receiver: EventReceiver, is_new: bool) -> Result<Counts> {
        let (mapper, mut counts) = (&self.mapper, Counts::default());
        while let Some(events) = within(READ_TIMEOUT, async { Ok(receiver.take(Instant::now() + LINGER).await) }).await? {
            let (mut batch, mut letters) = (self.target.batch(), Vec::new());
            self.has_moved.store(true, Ordering::Relaxed);
            for event in events.into_iter().filter(|event| !matches!(event, Event::Alive)) {
                counts.rows += 1;
                match event {
                    Event::Change(_, Change::Insert(row)) => {
                        let mut fields = mapper.fields(&row);
                        match mapper.key(&mut fields).and_then(|key| Ok((key, mapper.cells(&mut fields, row.as_bytes().len())?))) {
                            Ok((key, cells)) => {
                                batch.put(&key, &cells, is_new);
                                counts.null_values += fields.null_values;
                            }
                            Err(reason) => letters.push(mapper.dead_letter(&row, reason)),
                        }
                    }
                    Event::Change(_, Change::Invalid { row, reason }) => letters.push(mapper.dead_letter(&row, reason)),
                    _ => return Err(Failure::incompatible("the driver's snapshot has an event other than an insert")),
                }
            }
            self.dead_letters.write(letters).await?;
            batch.send().await?;
        }
        Ok(counts)
    }
}
