//! The reader's state of one topic: its cursors, and the events that span several messages.

use super::converter::{Action, Converter};
use super::debezium::Order;
use super::position::{Cursor, Notes, have_reached};
use crate::format::Undecoded;
use connector_api::{Change, Event, Failure, Result, Row};
use rdkafka::Message;
use std::collections::BTreeMap;

/// Why the reader takes no further message of a topic from its present consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Halt {
    /// The table is stopped, or waits for a snapshot.
    Skip,
    /// The table was truncated by a message of this partition and timestamp. Later events of other partitions must be read again.
    Replay(i32, i64),
}

pub(super) struct Topic {
    pub table: usize,
    pub converter: Converter,
    pub cursors: Vec<Cursor>,
    pub notes: Notes,
    /// The offsets of the next commit.
    pub cut: Vec<i64>,
    /// The number of partitions that the consumer reads.
    pub assigned: usize,
    /// Whether a cursor has passed an offset without a message, which may have been a tombstone.
    pub has_hole: bool,
    /// Whether missed tombstones lead to a snapshot. After one, the reader must catch up first, or a slow one would repeat it for ever.
    pub may_reread: bool,
    pub halt: Option<Halt>,
    /// Whether this stream has read a message of it.
    pub has_advanced: bool,
    /// For each partition, the delete of a key change whose create may need the row's values.
    moves: BTreeMap<i32, (i64, Row)>,
}

impl Topic {
    pub fn new(table: usize, converter: Converter, cursors: Vec<Cursor>, notes: Notes) -> Self {
        let (may_reread, moves) = (notes.end.is_empty(), BTreeMap::new());
        Self {
            table,
            converter,
            cursors,
            notes,
            cut: Vec::new(),
            assigned: 0,
            has_hole: false,
            may_reread,
            halt: None,
            has_advanced: false,
            moves,
        }
    }

    /// The first offset that is held back. A partition that is newer than the cut is held back whole.
    pub fn limit(&self, partition: i32) -> i64 {
        self.cut.get(partition as usize).copied().unwrap_or(0)
    }

    pub fn has_reached(&self, offsets: &[i64]) -> bool {
        have_reached(&self.cursors, offsets.iter().copied())
    }

    /// Whether it is before the end of its snapshot, so that readers do not see it.
    pub fn is_copying(&self) -> bool {
        !self.has_reached(&self.notes.end)
    }

    pub fn reread(&mut self, why: &str, events: &mut Vec<Event>) {
        self.halt = Some(Halt::Skip);
        events.push(reread(self.table, &self.converter.format.table.name, why));
    }

    pub fn accept(&mut self, message: &impl Message, events: &mut Vec<Event>) -> Result<()> {
        let (partition, offset, millis) = (message.partition(), message.offset(), message.timestamp().to_millis());
        let cursor = *self.cursors.get(partition as usize).ok_or_else(unassigned)?;
        let digest = digest_of(message);
        let is_last = cursor.last == Some((offset, millis)) && cursor.digest.is_none_or(|known| known == digest);
        if self.halt.is_none() && offset < cursor.next && !is_last {
            self.reread(REPLACED, events);
        }
        if self.halt.is_some() || offset < cursor.next {
            return Ok(());
        }
        let (action, order) = match self.converter.convert(message) {
            Ok(converted) => converted,
            Err(Undecoded::Outage(failure)) => return Err(failure.context(message.topic())),
            Err(Undecoded::Schema(why) | Undecoded::Message(why)) => {
                let place = format!("{}: offset {offset} of partition {partition}", message.topic());
                events.push(Event::Stop(self.table, format!("{place}: {why}. Set the option start to a place after such messages")));
                self.halt = Some(Halt::Skip);
                return Ok(());
            }
        };
        (self.has_hole, self.has_advanced) = (self.has_hole || offset > cursor.next, true);
        self.cursors[partition as usize] = Cursor { next: offset + 1, last: Some((offset, millis)), digest: Some(digest) };
        let is_truncate = matches!(action, Action::Truncate);
        if self.is_truncated(order, is_truncate) {
            return Ok(());
        }
        if is_truncate && self.cursors.len() > 1 {
            (self.notes.truncated, self.halt) = (order, Some(Halt::Replay(partition, millis.unwrap_or(0))));
        }
        self.apply(action, partition, events);
        Ok(())
    }

    /// Whether a truncate has removed an event's row, or is the event itself.
    fn is_truncated(&self, order: Option<Order>, is_truncate: bool) -> bool {
        order.zip(self.notes.truncated).is_some_and(|(order, truncated)| order < truncated || (is_truncate && order == truncated))
    }

    fn apply(&mut self, action: Action, partition: i32, events: &mut Vec<Event>) {
        let moved = match &action {
            // The tombstone of a delete that is waiting.
            Action::Tombstone(_) if self.moves.contains_key(&partition) => return,
            Action::MoveTo(at, _) => {
                let origin = self.moves.iter().find(|(_, (place, _))| place == at).map(|(origin, _)| *origin);
                origin.and_then(|origin| self.moves.remove(&origin)).map(|(_, row)| row)
            }
            _ => None,
        };
        let table = self.table;
        events.extend(self.moves.remove(&partition).map(|(_, row)| Event::Change(table, Change::Delete(row))));
        let change = match action {
            Action::MoveTo(_, Change::Patch { old, new, unchanged }) => Change::Patch { old: moved.or(old), new, unchanged },
            Action::MoveTo(_, change) | Action::Change(change) => {
                events.extend(moved.map(|row| Event::Change(table, Change::Delete(row))));
                change
            }
            Action::Tombstone(row) => Change::Delete(row),
            Action::MoveFrom(at, row) => {
                self.moves.insert(partition, (at, row));
                return;
            }
            Action::Truncate => {
                self.moves.clear();
                return events.push(Event::Truncate(table));
            }
            Action::Nothing => return,
        };
        events.push(Event::Change(table, change));
    }

    /// Sends the deletes that are waiting. A position must not pass them.
    pub fn finish_moves(&mut self, events: &mut Vec<Event>) {
        events.extend(std::mem::take(&mut self.moves).into_values().map(|(_, row)| Event::Change(self.table, Change::Delete(row))));
    }
}

/// FNV-1a of the key and the value, folded to 16 bits.
fn digest_of(message: &impl Message) -> u16 {
    let bytes = message.key().into_iter().chain(message.payload()).flatten();
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    (hash ^ (hash >> 16)) as u16
}

pub(super) const REPLACED: &str = "the topic was replaced or truncated";

/// The event for a topic that must be read again.
pub(super) fn reread(table: usize, topic: &str, why: &str) -> Event {
    tracing::warn!(topic, "{why}; the topic will be read again");
    Event::Resnapshot(table)
}

pub(super) fn unassigned() -> Failure {
    Failure::transient("the Kafka client has read a partition that was not assigned")
}
