//! Samples of the partitions' ends, with a *cut*: offsets that divide no transaction.
//!
//! The client does not show which transaction a message belongs to. But if the last stable offsets equal the ends that are read after
//! them, no transaction was open in between. Topics without transactions need no such moment, and a busy one would never have it.

use super::brokers::{Brokers, Offsets, Warning};
use crate::client::blocking;
use common::time::{Micros, SystemClock};
use connector_api::Result;
use rdkafka::{Offset, TopicPartitionList};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(10);
/// How long an open transaction holds a partition back before the status says so.
const OPEN_TRANSACTION_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Head {
    pub time: Micros,
    /// They include every message that was acknowledged before `time`.
    pub ends: Offsets,
    /// The last stable offsets, just after the ends were read.
    pub cut: Offsets,
}

pub(super) struct Heads {
    brokers: Arc<Brokers>,
    /// The topics that are read.
    tables: Vec<usize>,
    partitions: usize,
    /// For each topic, the first partition that an open transaction holds back, that offset, and since when.
    blocked: Vec<Option<(usize, i64, Instant)>>,
    /// For each topic, whether a sample has found an open transaction.
    has_transactions: Vec<bool>,
}

impl Heads {
    pub fn new(brokers: Arc<Brokers>, tables: Vec<usize>) -> Self {
        let count = brokers.formats.len();
        Self { has_transactions: vec![false; count], blocked: vec![None; count], partitions: 0, tables, brokers }
    }

    /// The first sample without an open transaction, or the last one when the wait is over.
    pub async fn next(&mut self) -> Result<Head> {
        let (request, deadline) = (self.request().await?, Instant::now() + self.brokers.transaction_wait);
        loop {
            let (brokers, request) = (self.brokers.clone(), request.clone());
            let (head, later_ends) = blocking(move || sample(&brokers, &request)).await?;
            let mut is_whole = true;
            for (topic, has_transactions) in self.has_transactions.iter_mut().enumerate() {
                *has_transactions |= head.cut[topic].iter().zip(&head.ends[topic]).any(|(stable, end)| stable < end);
                is_whole &= !*has_transactions || head.cut[topic] == later_ends[topic];
            }
            if is_whole || deadline <= Instant::now() {
                self.report_open_transactions(&head);
                return Ok(head);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn report_open_transactions(&mut self, head: &Head) {
        for (table, blocked) in self.blocked.iter_mut().enumerate() {
            let cut = &head.cut[table];
            let is_behind = |partition: &usize| cut.get(*partition) < head.ends[table].get(*partition);
            let lasting = blocked.filter(|(partition, offset, _)| is_behind(partition) && cut.get(*partition) == Some(offset));
            *blocked = lasting.or_else(|| (0..cut.len()).find(is_behind).map(|partition| (partition, cut[partition], Instant::now())));
            let text = blocked.filter(|(.., since)| since.elapsed() >= OPEN_TRANSACTION_INTERVAL).map(|(partition, offset, _)| {
                format!("an open transaction holds partition {partition} at offset {offset}, until its producer ends it or it times out")
            });
            self.brokers.warn(table, Warning::OpenTransaction, text);
        }
    }

    async fn request(&mut self) -> Result<TopicPartitionList> {
        let (brokers, tables, known) = (self.brokers.clone(), self.tables.clone(), self.partitions);
        let request = blocking(move || {
            let request = brokers.offset_request(&tables, Offset::End)?;
            brokers.cluster.check_id()?;
            let changed: Vec<_> = tables.iter().filter(|_| request.count() != known).map(|table| brokers.name(*table)).collect();
            brokers.cluster.refresh_stable_client(&changed).map(|()| request)
        });
        request.await.inspect(|request| self.partitions = request.count())
    }
}

fn sample(brokers: &Brokers, request: &TopicPartitionList) -> Result<(Head, Offsets)> {
    let (time, ends) = (SystemClock::shared().now(), || brokers.by_table(&brokers.cluster.list_offsets(request)?));
    let head = Head { time, ends: ends()?, cut: brokers.by_table(&brokers.cluster.list_stable_offsets(request)?)? };
    Ok((head, ends()?))
}
