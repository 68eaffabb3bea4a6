//! Format of a WAL object.
//!
//! ```text
//! header    envelope STLO, version 1: log, number, nonce, kind (0 records, 1 fence, 2 records and a replica set, 3 tail)
//! records   each an envelope STLR, grouped by tablet and epoch
//! index, footer (see `index.rs`)
//! ```
//!
//! A fence object has only a header.
//!
//! A nonce with [`PIPELINED`] in bits 72 to 127 has in bits 64 to 71 the number of earlier objects that were not yet durable.

use crate::format::{LogName, names};
use crate::wal::batch::Batch;
use crate::wal::index::{Index, footer};
use bytes::Bytes;
use common::envelope::{self, Magic};
use common::ids::ServerId;
use common::{Error, Result};
use serde::{Deserialize, Serialize};

const MAGIC: Magic = *b"STLO";
const FORMAT: u16 = 1;
/// A header is shorter than this.
pub(crate) const MAX_HEADER_BYTES: u64 = 256;
/// The most replicas that a header names.
pub(crate) const MAX_REPLICAS: usize = 3;
/// "STLOPIP" in ASCII.
const PIPELINED: u128 = 0x53_54_4C_4F_50_49_50;

/// The nonce of an object that is put while `in_flight` earlier ones are not durable.
pub(crate) fn pipelined_nonce(in_flight: u8) -> u128 {
    PIPELINED << 72 | u128::from(in_flight) << 64 | common::store::nonce() >> 64
}

/// What an object of the log's sequence is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ObjectKind {
    Records,
    Fence,
    /// Records of a replicated WAL.
    Replicated(Membership),
    /// The records that only replicas had when the WAL was fenced. It follows the fence.
    Tail,
}

impl ObjectKind {
    pub(crate) fn is_from_writer(&self) -> bool {
        matches!(self, Self::Records | Self::Replicated(_))
    }
}

/// The replica set that holds the entries after an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The last entry in this object or an earlier one.
    pub(crate) last_entry: u64,
    /// No later object names a session below this one, unless this object does.
    pub(crate) undecided: u64,
    pub(crate) replicas: [Option<Member>; MAX_REPLICAS],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) server: ServerId,
    pub(crate) session: u64,
    /// The last entry that it had synced. A volume with less is an old copy.
    pub(crate) synced: u64,
}

impl Membership {
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.replicas.iter().flatten()
    }
}

/// The start of an object: which it is, and whose put it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObjectHeader {
    pub(crate) log: LogName,
    pub(crate) number: u64,
    pub(crate) nonce: u128,
    pub(crate) kind: ObjectKind,
}

impl ObjectHeader {
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        envelope::encode(MAGIC, FORMAT, self)
    }

    /// The number below which this object proves the WAL to have been durable.
    pub(crate) fn durable_below(&self) -> Option<u64> {
        match self.kind {
            ObjectKind::Records if self.nonce >> 72 == PIPELINED => self.number.checked_sub(u64::from((self.nonce >> 64) as u8)),
            // Its writer has one put in flight.
            ObjectKind::Replicated(_) => Some(self.number),
            _ => None,
        }
    }

    /// Whether `bytes` mean to be an object of a log.
    pub(crate) fn begins(bytes: &[u8]) -> bool {
        bytes.starts_with(&MAGIC)
    }

    /// The header at the start of an object, and how long it is.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(crate) fn read(bytes: &[u8]) -> Result<(Self, usize)> {
        let (version, payload, length) = envelope::open(MAGIC, bytes)?;
        if version != FORMAT {
            return Err(envelope::other_version("log object", version, FORMAT));
        }
        Ok((envelope::decode_payload(MAGIC, payload)?, length))
    }

    /// The header at the start of object `number`.
    ///
    /// # Errors
    /// `Corrupt`, naming what does not fit.
    pub(crate) fn decode(bytes: &[u8], log: LogName, number: u64) -> Result<Self> {
        let (header, _) = Self::read(bytes)?;
        if (header.log, header.number) == (log, number) {
            return Ok(header);
        }
        Err(Error::corrupt(format!("it is a copy of '{}'", names::log_object(header.log, header.number))))
    }
}

/// A whole object of records, and what it holds.
pub(crate) fn encode_records(log: LogName, number: u64, nonce: u128, batch: &mut Batch) -> Result<(Bytes, Index)> {
    let mut out = ObjectHeader { log, number, nonce, kind: ObjectKind::Records }.encode()?;
    let mut index = Index::default();
    out.reserve(batch.bytes() + 256);
    batch.write(out.len() as u64, &mut out, &mut index);
    finish_object(log, number, out, index)
}

/// Appends index and footer to the header and records in `out`.
pub(crate) fn finish_object(log: LogName, number: u64, mut out: Vec<u8>, index: Index) -> Result<(Bytes, Index)> {
    let (at, encoded) = (out.len() as u64, index.encode(log, number)?);
    out.extend_from_slice(&encoded);
    out.extend_from_slice(&footer(at, encoded.len())?);
    Ok((out.into(), index))
}
