//! Snapshots of topics. A snapshot is the stream from a topic's start to its present end. All calls block.
//!
//! It replaces the table if the topic still has the last message of every key that the table may have. Otherwise it only adds rows.

use super::brokers::{Brokers, Warning};
use super::continuity;
use super::headers::Headers;
use super::options::{Envelope, Start};
use super::position::{Caveat, Cursor, LogPosition, Notes};
use crate::client::Scanner;
use crate::format::Undecoded;
use async_trait::async_trait;
use common::time::SystemClock;
use connector_api::{EventSender, Failure, Layout, Position, Result, Snapshot};
use rdkafka::Offset;

pub(super) struct Rewind {
    start: Position,
    end: Position,
    replaced: Vec<usize>,
}

impl Rewind {
    pub fn new(brokers: &Brokers, tables: &[usize], mut position: LogPosition) -> Result<Self> {
        let (mut end, mut replaced) = (LogPosition { cluster: position.cluster.clone(), ..LogPosition::default() }, Vec::new());
        let cursors = |offsets: &[i64]| offsets.iter().copied().map(Cursor::at).collect::<Vec<_>>();
        brokers.forget_policies();
        for &table in tables {
            let name = brokers.name(table);
            let old = position.notes.remove(name).unwrap_or_default();
            let plan = Plan::new(brokers, table, position.topics.get(name).map(Vec::as_slice), &old)?;
            brokers.warn(table, Warning::Caveat, plan.notes.caveat.map(Caveat::text));
            replaced.extend(plan.replaces.then_some(table));
            end.topics.insert(name.to_owned(), cursors(&plan.notes.end));
            position.topics.insert(name.to_owned(), cursors(&plan.from));
            position.notes.insert(name.to_owned(), plan.notes);
        }
        Ok(Self { start: position.to_text(), end: end.to_text(), replaced })
    }
}

#[async_trait]
impl Snapshot for Rewind {
    fn start(&self) -> Position {
        self.start.clone()
    }

    async fn chunks(&self, _: usize, _: &Layout) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn read(&self, _: usize, _: &Layout, _: &str, _: &mut EventSender) -> Result<()> {
        Err(Failure::incompatible("a topic has no chunks"))
    }

    async fn end(&self) -> Result<Position> {
        Ok(self.end.clone())
    }

    fn replaces(&self, table: usize) -> bool {
        self.replaced.contains(&table)
    }
}

/// The snapshot of one topic.
pub(super) struct Plan {
    from: Vec<i64>,
    notes: Notes,
    pub replaces: bool,
}

impl Plan {
    /// `cursors` is `None` for a topic that was never read in this cluster.
    pub fn new(brokers: &Brokers, table: usize, cursors: Option<&[Cursor]>, old: &Notes) -> Result<Self> {
        let (cluster, name, options) = (&brokers.cluster, brokers.name(table), &brokers.formats[table].options);
        let read_at = Some(SystemClock::shared().now().0 / 1000);
        let (beginnings, id) = (cluster.offsets(name, Offset::Beginning)?, cluster.topic_id(name));
        let mut end = cluster.offsets(name, Offset::End)?;
        let is_replaced = match cursors {
            Some(cursors) => continuity::is_replaced(cluster, name, cursors, old, &end)?,
            None => old.caveat == Some(Caveat::Replaced),
        };
        let wanted = match (&options.start, old.start.as_ref().filter(|(text, _)| *text == options.start_text)) {
            (Start::Earliest, _) => Vec::new(),
            (Start::Time(time), _) => cluster.offsets(name, Offset::Offset((time.0 + 999) / 1000))?,
            // All messages of a new log come after the place that the option has named.
            (_, Some(_)) if is_replaced => Vec::new(),
            (_, Some((_, offsets))) => offsets.clone(),
            (Start::Latest, None) => cluster.stable_offsets(name)?,
            (Start::Offset(offset), None) => vec![*offset; end.len()],
            (Start::Offsets(offsets), None) => (0..end.len()).map(|partition| offsets.get(&partition).copied().unwrap_or(0)).collect(),
        };
        let at = |offsets: &[i64], partition: usize| offsets.get(partition).copied().unwrap_or(0);
        let from: Vec<_> = (0..end.len()).map(|p| at(&wanted, p).min(end[p]).max(at(&beginnings, p))).collect();
        if end.contains(&i64::MAX) || from.contains(&i64::MAX) {
            return Err(Failure::transient("a partition has no leader").context(name));
        }
        let has_all = from.iter().enumerate().all(|(partition, offset)| *offset <= at(&old.first, partition));
        let policy = if brokers.formats[table].keeps_history { None } else { brokers.policy(table)? };
        let is_mirror = policy.is_some_and(|policy| policy.compacts && if is_replaced { !policy.deletes } else { has_all });
        let replaces = is_mirror && is_keyed_like_topic(brokers, table, end.len() as i32)?;
        let keeps_rows = cursors.is_some() && !is_replaced && !replaces;
        let first = from.iter().enumerate().map(|(p, offset)| if keeps_rows { at(&old.first, p).min(*offset) } else { *offset });
        let (mut first, start): (Vec<_>, _) =
            (first.collect(), (options.start != Start::Earliest).then(|| (options.start_text.clone(), from.clone())));
        for offsets in [&mut first, &mut end] {
            offsets.truncate(offsets.iter().rposition(|offset| *offset > 0).map_or(0, |last| last + 1));
        }
        let caveat = (is_replaced && !replaces).then_some(Caveat::Replaced);
        Ok(Self { from, replaces, notes: Notes { id, first, start, end, read_at, caveat, ..Notes::default() } })
    }
}

/// Whether message keys name the table's rows. Otherwise compaction removes messages whose rows are alive.
fn is_keyed_like_topic(brokers: &Brokers, table: usize, partitions: i32) -> Result<bool> {
    let (format, mut converter) = (&brokers.formats[table], brokers.converter(table));
    if !format.is_keyed_by_value() {
        return Ok(true);
    }
    let mut has_named = false;
    for message in Scanner::new(&brokers.cluster)?.sample(brokers.name(table), partitions)? {
        match converter.key(&message, &Headers::of(&message).unwrap_or_default()) {
            Ok(Some(key)) if format.is_named_by(&key.json) => has_named = true,
            Ok(Some(_)) => return Ok(false),
            Err(Undecoded::Outage(failure)) => return Err(failure),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(has_named || format.options.envelope == Envelope::Debezium)
}

/// Fails if the option `start` names a place that the topic does not have.
pub(super) fn check_start(brokers: &Brokers, table: usize) -> Result<()> {
    let ends = || brokers.cluster.offsets(brokers.name(table), Offset::End);
    let (wanted, ends): (Vec<_>, _) = match &brokers.formats[table].options.start {
        Start::Time(time) if *time > SystemClock::shared().now() => return Err(Failure::transient("option start is in the future")),
        Start::Earliest | Start::Latest | Start::Time(_) => return Ok(()),
        Start::Offset(offset) => ends().map(|ends| ((0..ends.len()).map(|partition| (partition, *offset)).collect(), ends))?,
        Start::Offsets(offsets) => (offsets.clone().into_iter().collect(), ends()?),
    };
    match wanted.into_iter().find(|(partition, offset): &(usize, i64)| ends.get(*partition).is_none_or(|end| end < offset)) {
        Some((partition, offset)) => {
            Err(Failure::transient(format!("partition {partition} has no offset {offset}: correct the option start")))
        }
        None => Ok(()),
    }
}
