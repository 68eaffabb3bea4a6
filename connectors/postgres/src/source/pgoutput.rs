//! The parser of the replication stream, with version 1 of the `pgoutput` protocol. It sends only committed transactions.

use bytes::Buf;
use common::time::Micros;
use tokio_postgres::types::PgLsn;

/// PostgreSQL counts from 2000-01-01.
const EPOCH_MICROS: i64 = 946_684_800_000_000;
/// Two WAL positions and the time of sending precede each message of the plugin.
const WAL_DATA_HEADER_BYTES: usize = 24;

#[derive(Clone, Copy)]
pub(super) enum Field<'a> {
    Null,
    Unchanged,
    Text(&'a [u8]),
}

pub(super) struct Column<'a> {
    pub name: &'a [u8],
    /// The type's OID and modifier.
    pub declared: (u32, i32),
    /// Whether it is part of the replica identity.
    pub identifies: bool,
}

pub(super) enum RowChange<'a> {
    Insert(Vec<Field<'a>>),
    Update { old: Option<Vec<Field<'a>>>, new: Vec<Field<'a>> },
    Delete(Vec<Field<'a>>),
}

/// Tables are identified by their OID. Names and values are in the connection's encoding.
pub(super) enum Message<'a> {
    /// The server has decoded its WAL up to here.
    Keepalive(PgLsn),
    /// The position of the transaction's commit record, and its ID.
    Begin(PgLsn, u32),
    /// The end of the commit record, and its time.
    Commit(PgLsn, Micros),
    Relation(u32, Vec<Column<'a>>),
    Change(u32, RowChange<'a>),
    Truncate(Vec<u32>),
    /// The name of an origin or of a type.
    Name,
}

/// `None` for a malformed or unknown message.
pub(super) fn parse(mut input: &[u8]) -> Option<Message<'_>> {
    let input = &mut input;
    match input.try_get_u8().ok()? {
        b'k' => return Some(Message::Keepalive(lsn(input)?)),
        b'w' => input.split_off(..WAL_DATA_HEADER_BYTES)?,
        _ => return None,
    };
    Some(match input.try_get_u8().ok()? {
        b'B' => {
            let (commit, _time) = (lsn(input)?, input.try_get_i64().ok()?);
            Message::Begin(commit, input.try_get_u32().ok()?)
        }
        b'C' => {
            let (_flags, _start) = (input.try_get_u8().ok()?, lsn(input)?);
            Message::Commit(lsn(input)?, Micros(input.try_get_i64().ok()?.checked_add(EPOCH_MICROS)?))
        }
        b'R' => {
            let (table, _schema, _name, _identity) = (oid(input)?, name(input)?, name(input)?, input.try_get_u8().ok()?);
            Message::Relation(table, (0..input.try_get_u16().ok()?).map(|_| column(input)).collect::<Option<_>>()?)
        }
        b'I' => Message::Change(oid(input)?, RowChange::Insert(tuple(input)?)),
        b'U' => {
            let (table, old) = (oid(input)?, if input.first() == Some(&b'N') { None } else { Some(tuple(input)?) });
            Message::Change(table, RowChange::Update { old, new: tuple(input)? })
        }
        b'D' => Message::Change(oid(input)?, RowChange::Delete(tuple(input)?)),
        b'T' => {
            let (count, _options) = (input.try_get_u32().ok()?, input.try_get_u8().ok()?);
            Message::Truncate((0..count).map(|_| oid(input)).collect::<Option<_>>()?)
        }
        b'O' | b'Y' => Message::Name,
        _ => return None,
    })
}

fn lsn(input: &mut &[u8]) -> Option<PgLsn> {
    input.try_get_u64().ok().map(PgLsn::from)
}

fn oid(input: &mut &[u8]) -> Option<u32> {
    input.try_get_u32().ok()
}

fn name<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = input.iter().position(|byte| *byte == 0)?;
    Some(&input.split_off(..=length)?[..length])
}

fn column<'a>(input: &mut &'a [u8]) -> Option<Column<'a>> {
    Some(Column { identifies: input.try_get_u8().ok()? == 1, name: name(input)?, declared: (oid(input)?, input.try_get_i32().ok()?) })
}

fn tuple<'a>(input: &mut &'a [u8]) -> Option<Vec<Field<'a>>> {
    let (_image, count) = (input.try_get_u8().ok()?, input.try_get_u16().ok()?);
    let mut fields = Vec::with_capacity(count.into());
    for _ in 0..count {
        fields.push(match input.try_get_u8().ok()? {
            b'n' => Field::Null,
            b'u' => Field::Unchanged,
            b't' => {
                let length = input.try_get_u32().ok()? as usize;
                Field::Text(input.split_off(..length)?)
            }
            _ => return None,
        });
    }
    Some(fields)
}
