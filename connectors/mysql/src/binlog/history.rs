//! Opening the log, and verifying that it is the log of a stored position.
//!
//! GTIDs alone do not show that. A server that is restored to an earlier state gives the same GTIDs to new transactions. So a position
//! has the commit time of its last transaction, and each stream first reads that transaction's start again.

use super::event::LogEvent;
use crate::connect::{Session, failure, literal};
use crate::gtid::{Gtid, GtidSet};
use crate::position::{Anchor, Checkpoint, Head};
use crate::server::Server;
use common::time::Micros;
use connector_api::{Failure, Result};
use futures::StreamExt;
use mysql_async::{BinlogStream, BinlogStreamRequest, Error, Sid};

pub(super) const ERROR_READING_BINLOG: u16 = 1236;

/// Turns a session into the stream of all transactions that are not in `after`.
pub(super) async fn open_log(mut session: Session, mut request: BinlogStreamRequest<'_>, after: &GtidSet) -> Result<BinlogStream> {
    let after = after.to_string();
    if session.is_mariadb {
        // Capability 4 stands for GTID events.
        let state = literal(&after);
        session.run(&format!("set @mariadb_slave_capability = 4, @slave_gtid_strict_mode = 1, @slave_connect_state = {state}")).await?;
    } else {
        session.run("set @source_binlog_checksum = @@global.binlog_checksum").await?;
        let origins = after.split_terminator(',').map(str::parse).collect::<Result<Vec<Sid<'_>>, _>>().map_err(Failure::history_lost)?;
        request = request.with_gtid().with_gtid_set(origins);
    }
    session.conn.get_binlog_stream(request).await.map_err(failure)
}

pub(super) fn verify_includes(present: &GtidSet, earlier: &GtidSet) -> Result<()> {
    if present.includes(earlier) {
        return Ok(());
    }
    Err(Failure::history_lost(format!("the server has the transactions '{present}', which do not include '{earlier}'")))
}

/// Fails unless the server, which has the transactions `present`, has the history of a position.
pub(super) async fn verify(server: &Server, present: &GtidSet, position: &Checkpoint) -> Result<()> {
    verify_includes(present, &position.delivered)?;
    // A MariaDB replica may log another time than its primary.
    let is_comparable = |anchor: &&Anchor| matches!(anchor.gtid, Gtid::Mysql { .. }) || is_own(server, &anchor.gtid);
    let Some(Anchor { gtid, time }) = position.last.as_ref().filter(is_comparable) else { return Ok(()) };
    match commit_time(server, gtid).await? {
        Some(logged) if logged != *time => {
            Err(Failure::history_lost(format!("the server was restored or replaced: its transaction {gtid} is not the captured one")))
        }
        _ => Ok(()),
    }
}

/// The server's own last transaction in a set, or else that of another origin. `None` if the log no longer has it.
pub(crate) async fn newest_anchor(server: &Server, gtids: &GtidSet) -> Result<Option<Anchor>> {
    let Some(gtid) = gtids.newest().into_iter().max_by_key(|gtid| is_own(server, gtid)) else { return Ok(None) };
    Ok(commit_time(server, &gtid).await?.map(|time| Anchor { gtid, time }))
}

fn is_own(server: &Server, gtid: &Gtid) -> bool {
    match gtid {
        Gtid::Mysql { origin, .. } => origin == server.variable("server_uuid"),
        Gtid::Mariadb { server: id, .. } => id.to_string() == server.variable("server_id"),
    }
}

/// `None` if the transaction was purged.
async fn commit_time(server: &Server, gtid: &Gtid) -> Result<Option<Micros>> {
    let mut session = server.session().await?;
    let head = Head::read(&mut session).await?.gtids;
    // The ID 0 displaces no replica.
    let mut log = open_log(session, BinlogStreamRequest::new(0).with_non_blocking(), &head.clone().before(gtid)).await?;
    while let Some(event) = log.next().await {
        let event = match event {
            Err(Error::Server(error)) if error.code == ERROR_READING_BINLOG => break,
            event => event.map_err(failure)?,
        };
        if let Ok(LogEvent::Begin(begin)) = LogEvent::parse(&event)
            && head.contains(&begin.gtid)
        {
            return Ok((begin.gtid == *gtid).then_some(begin.original_time));
        }
    }
    Ok(None)
}
