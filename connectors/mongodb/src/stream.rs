//! Follows the change stream, and finds the ends of transactions.
//!
//! MongoDB has no commit event. All events of a transaction on one shard have one cluster time, so it has ended there once the stream
//! is past that time.

use crate::change_stream::{ChangeStream, POLL_INTERVAL};
use crate::connect::malformed;
use crate::decoder::Decoder;
use crate::lookahead::Lookahead;
use crate::position::{OplogPosition, before};
use crate::server::{Head, Server, documents};
use common::time::Micros;
use connector_api::{Event, EventSender, Failure, FailureKind, Result, StreamRequest};
use mongodb::bson::Timestamp;
use tokio::time::Instant;

pub(crate) async fn run(server: &Server, request: StreamRequest, events: &mut EventSender) -> Result<()> {
    let (position, mut decoder) = (OplogPosition::parse(&request.from)?, Decoder::new(server, &request.tables)?);
    let head = server.head().await?;
    check_history(server, &position, head).await?;
    let mut stream = ChangeStream::open(server, Some(position.time)).await?;
    let (mut progress, mut head_read_at) = (Progress { position, open: None, head }, Instant::now());
    let mut lookahead = Lookahead::new(server.transaction_wait);
    loop {
        let (batch, complete) = stream.next().await?;
        for event in documents(&batch)? {
            let time = event.get_timestamp("clusterTime").map_err(malformed)?;
            // The stream begins with the last transaction that was sent.
            if time <= progress.position.time {
                continue;
            }
            progress.commit(before(time), &mut lookahead);
            if server.is_sharded()
                && let (Ok(session), Ok(number)) = (event.get_document("lsid"), event.get_i64("txnNumber"))
            {
                lookahead.record_transaction((session.as_bytes().to_vec(), number), time);
            }
            progress.open = Some(time);
            if let Some(event) = decoder.decode(event, time).await? {
                lookahead.push(event);
            }
            lookahead.release(events).await;
        }
        progress.commit(complete, &mut lookahead);
        if progress.open.is_some() {
            events.send(Event::Alive).await;
        }
        lookahead.release(events).await;
        if progress.has_reached_head() && head_read_at.elapsed() >= POLL_INTERVAL {
            (progress.head, head_read_at) = (server.head().await?, Instant::now());
        }
    }
}

async fn check_history(server: &Server, position: &OplogPosition, head: Head) -> Result<()> {
    if position.replica_set != server.name() {
        return Err(Failure::history_lost("the stored position is of another replica set"));
    }
    if position.last_event.is_none() && server.has_started_after(position.time).await? {
        return Err(Failure::history_lost("the server has restarted, and no streamed change proves that it was not restored"));
    }
    let is_intact = match position.last_event {
        _ if head.wall_time.is_some() && head.cluster_time < position.time => false,
        None => true,
        Some(time) => match ChangeStream::has_event_at(server, time).await {
            // The last event of idle collections leaves the oplog before the position does.
            Err(failure) if failure.kind == FailureKind::HistoryLost => true,
            outcome => outcome?,
        },
    };
    if is_intact { Ok(()) } else { Err(Failure::history_lost("the oplog lacks changes that were captured, as after a restore")) }
}

struct Progress {
    position: OplogPosition,
    /// The time of the transaction that may have more events.
    open: Option<Timestamp>,
    /// Cluster times have whole seconds, and stand still on an idle server. Reaching a recent head gives a more exact watermark.
    head: Head,
}

impl Progress {
    fn has_reached_head(&self) -> bool {
        self.position.time >= self.head.cluster_time
    }

    /// Reports that all events up to `complete` have been sent, unless a later transaction is open.
    fn commit(&mut self, complete: Timestamp, lookahead: &mut Lookahead) {
        if self.open > Some(complete) {
            return;
        }
        self.position.time = self.position.time.max(complete);
        self.position.last_event = self.open.take().or(self.position.last_event);
        let second = Micros(i64::from(self.position.time.time) * 1_000_000);
        let time = self.head.wall_time.filter(|_| self.has_reached_head()).max(Some(second));
        lookahead.push_commit(self.position.time, Event::Commit { position: self.position.to_string(), time });
    }
}
