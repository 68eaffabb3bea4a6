//! Samples of the partitions' ends, with a *cut*: offsets that divide no transaction.
//!
//! The client does not show which transaction a message belongs to. But if the last stable offsets equal the ends that are read after
//! them, no transaction was open in between. Topics without transactions need no such moment, and a busy one would never have it.

use crate::brokers::{Brokers, Offsets, blocking};
use common::time::{Micros, SystemClock};
use connector_api::Result;
use rdkafka::{Offset, TopicPartitionList};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(crate) struct Head {
    pub time: Micros,
    /// They include every message that was acknowledged before `time`.
    pub ends: Offsets,
    /// The last stable offsets, just after the ends were read.
    pub cut: Offsets,
}

pub(crate) struct Heads {
    brokers: Arc<Brokers>,
    partitions: usize,
    /// For each topic, whether a sample has found an open transaction.
    has_transactions: Vec<bool>,
}

impl Heads {
    pub fn new(brokers: Arc<Brokers>) -> Self {
        Self { has_transactions: vec![false; brokers.tables.len()], partitions: 0, brokers }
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
                return Ok(head);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn request(&mut self) -> Result<TopicPartitionList> {
        let (brokers, known) = (self.brokers.clone(), self.partitions);
        let request = blocking(move || {
            let request = brokers.offset_request(Offset::End)?;
            brokers.refresh_stable_client(request.count() != known).map(|()| request)
        });
        request.await.inspect(|request| self.partitions = request.count())
    }
}

fn sample(brokers: &Brokers, request: &TopicPartitionList) -> Result<(Head, Offsets)> {
    let head = Head { time: SystemClock::shared().now(), ends: brokers.list_offsets(request)?, cut: brokers.list_stable_offsets(request)? };
    Ok((head, brokers.list_offsets(request)?))
}
