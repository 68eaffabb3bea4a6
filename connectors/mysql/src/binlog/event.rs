//! Event classification for both flavours. Only listed event types are skipped; any other one pauses the source.

use super::rows::{Operation, RowsEvent};
use super::wire::{self, Reader, undecodable};
use crate::catalog::TableName;
use crate::gtid::Gtid;
use crate::sql::{SqlMode, Statement};
use crate::values::MICROS_PER_SECOND;
use common::time::Micros;
use common::value::Value;
use connector_api::{Failure, Result};
use mysql_async::binlog::EventType::{self, *};
use mysql_async::binlog::events::{BinlogEventHeader, Event, GtidEvent};
use mysql_async::binlog::{BinlogChecksumAlg, BinlogVersion};

const HEARTBEAT_V2: u8 = 41;
const MARIADB_ANNOTATE_ROWS: u8 = 160;
const MARIADB_CHECKPOINT: u8 = 161;
const MARIADB_GTID: u8 = 162;
const MARIADB_GTID_LIST: u8 = 163;
const MARIADB_START_ENCRYPTION: u8 = 164;
const MARIADB_COMPRESSED_QUERY: u8 = 165;
const MARIADB_COMPRESSED_WRITE: u8 = 166;
const MARIADB_COMPRESSED_UPDATE: u8 = 167;
const MARIADB_COMPRESSED_DELETE: u8 = 168;

const GTID_FLAG_STANDALONE: u8 = 1;
const GTID_FLAG_PREPARED_XA: u8 = 64;
/// The fields that the event of LOAD DATA has beyond those of a query.
const LOAD_HEADER_BYTES: usize = 13;

/// The start of a transaction.
pub(super) struct Begin {
    pub gtid: Gtid,
    /// The commit time. MariaDB has only the second in which the committing statement started.
    pub time: Micros,
    /// The same time at the server where the transaction began.
    pub original_time: Micros,
    /// Whether it is one statement without a commit event, as DDL is.
    pub is_standalone: bool,
    pub is_xa: bool,
}

pub(super) enum LogEvent<'a> {
    /// The number of the next file.
    Rotate(u32),
    FileStart {
        server: u32,
        created: u32,
    },
    Begin(Begin),
    TableMap {
        id: u64,
        name: TableName,
        definition: &'a [u8],
    },
    Rows {
        table_id: u64,
        rows: RowsEvent,
    },
    Statement(Statement),
    XaPrepare,
    /// The events of a compressed transaction follow.
    Payload,
    /// The server has nothing to send at this offset.
    Heartbeat(u32),
    Skipped,
}

impl<'a> LogEvent<'a> {
    pub fn parse(event: &'a Event) -> Result<Self> {
        let code = event.header().event_type_raw();
        let parsed = match EventType::try_from(code) {
            Ok(INCIDENT_EVENT) => return Err(Failure::history_lost("the server reports that it could not log some changes")),
            Ok(ANONYMOUS_GTID_EVENT) => return Err(undecodable("a transaction without a GTID: set gtid_mode to ON")),
            _ if code == HEARTBEAT_V2 => Some(Self::Heartbeat(event.header().log_pos())),
            Ok(known) => common_event(known, event),
            Err(_) => mariadb_event(code, event),
        };
        match parsed.ok_or_else(|| undecodable(format!("an event of type {code}, which Stele cannot decode")))? {
            // The server rewrites or invents these while it sends them.
            framing @ (Self::Rotate(_) | Self::FileStart { .. } | Self::Heartbeat(_)) => Ok(framing),
            _ if is_damaged(event) => Err(undecodable("an event with a wrong checksum")),
            parsed => Ok(parsed),
        }
    }
}

/// The events inside a compressed transaction have no checksums of their own.
fn is_damaged(event: &Event) -> bool {
    let stored = event.checksum().filter(|_| event.footer().get_checksum_enabled());
    stored.is_some_and(|stored| u32::from_le_bytes(stored) != event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32))
}

fn common_event(event_type: EventType, event: &Event) -> Option<LogEvent<'_>> {
    let (header, data) = (event.header(), event.data());
    Some(match event_type {
        ROTATE_EVENT => LogEvent::Rotate(file_number(event)?),
        FORMAT_DESCRIPTION_EVENT => LogEvent::FileStart { server: header.server_id(), created: header.timestamp() },
        GTID_EVENT | GTID_TAGGED_LOG_EVENT => LogEvent::Begin(mysql_begin(&event.read_event().ok()?)),
        TABLE_MAP_EVENT => table_map(data)?,
        WRITE_ROWS_EVENT_V1 => rows(data, Operation::Insert, RowsFormat::V1)?,
        UPDATE_ROWS_EVENT_V1 => rows(data, Operation::Update, RowsFormat::V1)?,
        DELETE_ROWS_EVENT_V1 => rows(data, Operation::Delete, RowsFormat::V1)?,
        WRITE_ROWS_EVENT => rows(data, Operation::Insert, RowsFormat::V2)?,
        UPDATE_ROWS_EVENT => rows(data, Operation::Update, RowsFormat::V2)?,
        DELETE_ROWS_EVENT => rows(data, Operation::Delete, RowsFormat::V2)?,
        PARTIAL_UPDATE_ROWS_EVENT => rows(data, Operation::PartialUpdate, RowsFormat::V2)?,
        QUERY_EVENT => query(data, 0, false)?,
        EXECUTE_LOAD_QUERY_EVENT => query(data, LOAD_HEADER_BYTES, false)?,
        // The first byte is set for XA COMMIT ONE PHASE.
        XA_PREPARE_LOG_EVENT if *data.first()? == 0 => LogEvent::XaPrepare,
        XID_EVENT | XA_PREPARE_LOG_EVENT => LogEvent::Statement(Statement::Commit),
        TRANSACTION_PAYLOAD_EVENT => LogEvent::Payload,
        HEARTBEAT_EVENT => LogEvent::Heartbeat(header.log_pos()),
        // These are the context of a later statement, which is classified itself.
        INTVAR_EVENT | RAND_EVENT | USER_VAR_EVENT | BEGIN_LOAD_QUERY_EVENT | APPEND_BLOCK_EVENT | DELETE_FILE_EVENT => LogEvent::Skipped,
        STOP_EVENT | PREVIOUS_GTIDS_EVENT | ROWS_QUERY_EVENT | IGNORABLE_EVENT | VIEW_CHANGE_EVENT | TRANSACTION_CONTEXT_EVENT => {
            LogEvent::Skipped
        }
        _ => return None,
    })
}

fn mariadb_event(code: u8, event: &Event) -> Option<LogEvent<'_>> {
    match code {
        MARIADB_GTID => mariadb_begin(event).map(LogEvent::Begin),
        MARIADB_COMPRESSED_QUERY => query(event.data(), 0, true),
        MARIADB_COMPRESSED_WRITE => rows(event.data(), Operation::Insert, RowsFormat::Compressed),
        MARIADB_COMPRESSED_UPDATE => rows(event.data(), Operation::Update, RowsFormat::Compressed),
        MARIADB_COMPRESSED_DELETE => rows(event.data(), Operation::Delete, RowsFormat::Compressed),
        MARIADB_ANNOTATE_ROWS | MARIADB_CHECKPOINT | MARIADB_GTID_LIST | MARIADB_START_ENCRYPTION => Some(LogEvent::Skipped),
        _ => None,
    }
}

/// The first rotate event precedes the format description, so only its bytes tell whether it ends in a checksum.
fn file_number(event: &Event) -> Option<u32> {
    let (mut bytes, mut crc) = (Vec::new(), flate2::Crc::new());
    event.write(BinlogVersion::Version4, &mut bytes).ok()?;
    let (content, last) = bytes.split_last_chunk()?;
    crc.update(content);
    let body = if crc.sum() == u32::from_le_bytes(*last) { content.get(BinlogEventHeader::LEN..)? } else { event.data() };
    str::from_utf8(body.rsplit(|byte| *byte == b'.').next()?).ok()?.parse().ok()
}

/// MySQL marks a transaction of several statements by a later BEGIN or XA START.
fn mysql_begin(event: &GtidEvent) -> Begin {
    let uuid = Value::Uuid(event.sid()).to_text();
    let origin = event.tag().map(|tag| format!("{uuid}:{tag}")).unwrap_or(uuid);
    let time = Micros(event.immediate_commit_timestamp().cast_signed());
    let original_time = Micros(event.original_commit_timestamp().cast_signed());
    Begin { gtid: Gtid::Mysql { origin, number: event.gno() }, time, original_time, is_standalone: true, is_xa: false }
}

fn mariadb_begin(event: &Event) -> Option<Begin> {
    let (header, mut reader) = (event.header(), Reader(event.data()));
    let (number, domain, flags) = (reader.number(8)?, reader.number(4)? as u32, reader.byte()?);
    let time = Micros(i64::from(header.timestamp()) * MICROS_PER_SECOND);
    Some(Begin {
        gtid: Gtid::Mariadb { domain, server: header.server_id(), number },
        time,
        original_time: time,
        is_standalone: flags & GTID_FLAG_STANDALONE != 0,
        is_xa: flags & GTID_FLAG_PREPARED_XA != 0,
    })
}

fn table_map(data: &[u8]) -> Option<LogEvent<'_>> {
    let mut reader = Reader(data);
    let (id, _flags) = (reader.number(6)?, reader.take(2)?);
    let mut name = || reader.prefixed(1).zip(reader.byte()).map(|(name, _terminator)| String::from_utf8_lossy(name).into_owned());
    Some(LogEvent::TableMap { id, name: TableName { database: name()?, table: name()? }, definition: reader.0 })
}

#[derive(PartialEq)]
enum RowsFormat {
    V1,
    /// It has a header of variable length.
    V2,
    Compressed,
}

fn rows(data: &[u8], operation: Operation, format: RowsFormat) -> Option<LogEvent<'_>> {
    let mut reader = Reader(data);
    let (table_id, _flags) = (reader.number(6)?, reader.take(2)?);
    let header_bytes = if format == RowsFormat::V2 { reader.size(2)?.checked_sub(2)? } else { 0 };
    let body = reader.0.get(header_bytes..)?.to_vec();
    Some(LogEvent::Rows { table_id, rows: RowsEvent { operation, is_compressed: format == RowsFormat::Compressed, body } })
}

fn query(data: &[u8], extra_header_bytes: usize, is_compressed: bool) -> Option<LogEvent<'_>> {
    let mut reader = Reader(data);
    let (_thread_and_duration, database_bytes, _error) = (reader.take(8)?, reader.size(1)?, reader.take(2)?);
    let (status_bytes, _extra) = (reader.size(2)?, reader.take(extra_header_bytes)?);
    // The status variables start with the session's flags (0) and its SQL mode (1).
    let sql_mode = match reader.take(status_bytes)? {
        [0, _, _, _, _, 1, mode @ ..] | [1, mode @ ..] => Reader(mode).number(8)?,
        _ => 0,
    };
    let (database, _terminator) = (String::from_utf8_lossy(reader.take(database_bytes)?), reader.byte()?);
    let sql = if is_compressed { &wire::inflate(reader.0)?[..] } else { reader.0 };
    Some(LogEvent::Statement(Statement::classify(&String::from_utf8_lossy(sql), &database, SqlMode(sql_mode))))
}
