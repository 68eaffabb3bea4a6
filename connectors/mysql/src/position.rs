//! Positions in the binary log: their text, and the server's present ones.
//!
//! MySQL adds a GTID to `gtid_executed` just after the transaction becomes visible. MariaDB adds it to `gtid_binlog_pos` just before.
//! So each flavour needs an extra step for one of the two bounds of a snapshot.

use crate::connect::{Session, literal};
use crate::gtid::{Gtid, GtidSet};
use common::time::Micros;
use connector_api::{Failure, Result};
use std::fmt;
use std::time::Duration;

const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The identity of a binlog file. GTIDs alone do not reveal that a log was reset, because the server then uses them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogFile {
    pub server: u32,
    pub number: u32,
    /// Seconds since 1970.
    pub created: u32,
}

impl LogFile {
    /// Whether a stream that stopped in `earlier` can continue in this file. After a failover, only GTIDs count.
    pub fn can_follow(self, earlier: Self) -> bool {
        self == earlier || self.server != earlier.server || (self.number > earlier.number && self.created >= earlier.created)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('/').map(|number| number.parse().ok());
        Some(Self { server: numbers.next()??, number: numbers.next()??, created: numbers.next()?? })
    }
}

/// A place between two transactions.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    pub gtids: GtidSet,
    pub file: Option<LogFile>,
}

/// A transaction with its original commit time. A restored server gives the same GTID to another transaction, at a later time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub gtid: Gtid,
    pub time: Micros,
}

impl Anchor {
    fn parse(text: &str) -> Option<Self> {
        let (gtid, time) = text.split_once('@')?;
        Some(Self { gtid: GtidSet::parse(gtid)?.newest().pop()?, time: Micros(time.parse().ok()?) })
    }
}

/// A stored position: `gtid=SET [restart=SET] [last=GTID@TIME] [file=SERVER/NUMBER/CREATED]`.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    pub delivered: GtidSet,
    /// Where reading resumes. It stays before the oldest prepared XA transaction, whose rows are needed at its commit.
    pub restart: Cursor,
    /// The last delivered transaction.
    pub last: Option<Anchor>,
}

impl Checkpoint {
    pub fn at(gtids: GtidSet) -> Self {
        Self { delivered: gtids.clone(), restart: Cursor { gtids, file: None }, last: None }
    }

    pub fn parse(text: &str) -> Result<Self> {
        let field = |name: &str| text.split(' ').find_map(|field| field.strip_prefix(name));
        let set = |field: Option<&str>| {
            field.and_then(GtidSet::parse).ok_or_else(|| Failure::history_lost(format!("'{text}' is not a position of MySQL")))
        };
        let restart = Cursor { gtids: set(field("restart=").or(field("gtid=")))?, file: field("file=").and_then(LogFile::parse) };
        Ok(Self { delivered: set(field("gtid="))?, restart, last: field("last=").and_then(Anchor::parse) })
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "gtid={}", self.delivered)?;
        if self.restart.gtids != self.delivered {
            write!(f, " restart={}", self.restart.gtids)?;
        }
        if let Some(Anchor { gtid, time }) = &self.last {
            write!(f, " last={gtid}@{}", time.0)?;
        }
        self.restart.file.map_or(Ok(()), |LogFile { server, number, created }| write!(f, " file={server}/{number}/{created}"))
    }
}

/// The end of the log: every commit that was acknowledged before `time` is in `gtids`.
pub(crate) struct Head {
    pub time: Micros,
    pub gtids: GtidSet,
}

impl Head {
    pub async fn read(session: &mut Session) -> Result<Self> {
        let variable = if session.is_mariadb { "gtid_binlog_pos" } else { "gtid_executed" };
        // NOW is the start of the statement, so it precedes the reading of the variable.
        let [time, gtids] = session.row(&format!("select timestampdiff(microsecond, '1970-01-01', now(6)), @@global.{variable}")).await?;
        Ok(Self { time: Micros(time.parse().map_err(Failure::transient)?), gtids: reported(&gtids)? })
    }
}

/// Transactions that every later read sees.
pub(crate) async fn lower_bound(session: &mut Session) -> Result<GtidSet> {
    if !session.is_mariadb {
        return Ok(Head::read(session).await?.gtids);
    }
    session.run("start transaction with consistent snapshot").await?;
    let [_, file] = session.row("show status like 'binlog_snapshot_file'").await?;
    let [_, offset] = session.row("show status like 'binlog_snapshot_position'").await?;
    session.run("commit and no chain no release").await?;
    let [gtids] = session.row(&format!("select coalesce(binlog_gtid_pos({}, {}), 'unknown')", literal(&file), literal(&offset))).await?;
    reported(&gtids)
}

/// Includes every transaction that an earlier read or stream has seen.
pub(crate) async fn upper_bound(session: &mut Session) -> Result<GtidSet> {
    let mut waiting = if session.is_mariadb { Vec::new() } else { committing(session).await? };
    while !waiting.is_empty() {
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
        let remaining = committing(session).await?;
        waiting.retain(|transaction| remaining.contains(transaction));
    }
    Ok(Head::read(session).await?.gtids)
}

/// `NUMBER#THREAD` of each transaction that has a GTID and has not finished.
async fn committing(session: &mut Session) -> Result<Vec<String>> {
    let [owned] = session.row("select @@global.gtid_owned").await?;
    Ok(owned.split([':', ',']).filter(|part| part.contains('#')).map(str::to_owned).collect())
}

fn reported(text: &str) -> Result<GtidSet> {
    GtidSet::parse(text).ok_or_else(|| Failure::transient(format!("the server reports its GTID position as '{text}'")))
}
