//! The `COPY` subprotocol, in both directions.

use super::state::Session;
use crate::copy::{BINARY_HEADER, BINARY_TRAILER, Fields, Format, Header, Kind, Reader};
use crate::error::{PgError, Result};
use crate::limits::STALL_TIMEOUT;
use crate::rows::Rows;
use crate::syntax::CopyFrom;
use crate::values::{Datum, decode_field};
use bytes::{BufMut, Bytes};
use common::Reason;
use common::value::text::shown;
use pgwire::messages::PgWireFrontendMessage as Message;
use pgwire::messages::copy::{CopyData, CopyDone, CopyInResponse, CopyOutResponse, MESSAGE_TYPE_BYTE_COPY_DATA};
use sql_dialect::client::SessionZone;
use sql_dml::limits::{CHUNK_BYTES, CHUNK_ROWS};
use sql_dml::{Executor, Target};

/// The arguments of `CopyInResponse` and `CopyOutResponse`.
fn announce<T>(response: fn(i8, i16, Vec<i16>) -> T, format: &Format, names: &[String]) -> Result<T> {
    format.check_columns(names)?;
    let is_binary = format.kind == Kind::Binary;
    Ok(response(is_binary.into(), names.len() as i16, vec![is_binary.into(); names.len()]))
}

impl Session<'_> {
    pub(super) async fn copy_to(&mut self, mut rows: Rows, format: &Format) -> Result<u64> {
        let (style, names) =
            (self.settings.current.text_style(), rows.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>());
        self.wire.send(&announce(CopyOutResponse::new, format, &names)?)?;
        if format.header != Header::Absent {
            self.wire.send_with(MESSAGE_TYPE_BYTE_COPY_DATA, |out| rows.write_copy(None, format, style, out))?;
        }
        // Clients expect one row in each message, and the binary header in the first.
        let (mut header, mut count) = (if format.kind == Kind::Binary { BINARY_HEADER } else { &[] }, 0);
        while let Some(row) = self.next_row(&mut rows).await? {
            self.wire.send_with(MESSAGE_TYPE_BYTE_COPY_DATA, |out| {
                out.put_slice(std::mem::take(&mut header));
                rows.write_copy(Some(row), format, style, out)
            })?;
            count += 1;
        }
        if format.kind == Kind::Binary {
            self.wire.send(&CopyData::new([header, BINARY_TRAILER].concat().into()))?;
        }
        self.wire.send(&CopyDone::new()).map(|()| count)
    }

    pub(super) async fn copy_from(&mut self, CopyFrom { table, columns, format }: &CopyFrom) -> Result<u64> {
        self.check_writable("COPY FROM")?;
        let (context, settings, backend) = (self.context(&[]), self.settings.current.clone(), self.backend);
        let host = backend.host(&settings, None)?;
        let target = Executor::new(&host, &mut self.transaction.writes, context).copy_target(table, columns.as_deref()).await?;
        self.wire.send(&announce(CopyInResponse::new, format, target.names())?)?;
        self.wire.flush().await?;
        let (mut reader, mut line, mut count, mut rows, mut bytes) = (Reader::new(format, target.names()), 1_u64, 0, Vec::new(), 0);
        let locate = |error: PgError, line: u64| error.at(format_args!("COPY {}, line {line}", target.table().name));
        let mut is_complete = false;
        loop {
            let header = if line == 1 { format.header } else { Header::Absent };
            let fields = reader.next_row(is_complete).map_err(|e| locate(e, line))?;
            let row = fields
                .map(|fields| values(&target, &fields, format.kind, header, context.zone))
                .transpose()
                .map_err(|e| locate(e, line))?;
            let is_last = is_complete && row.is_none();
            if let Some(row) = row {
                rows.extend(row);
                line += 1;
            } else if !is_complete {
                let chunk = self.copy_data().await?;
                (is_complete, bytes) = (chunk.is_none(), bytes + chunk.as_ref().map_or(0, Bytes::len));
                reader.push(chunk.as_deref().unwrap_or_default()).map_err(|e| locate(e, line))?;
            }
            if is_last || rows.len() >= CHUNK_ROWS || bytes >= CHUNK_BYTES {
                let (added, mut executor) = (rows.len() as u64, Executor::new(&host, &mut self.transaction.writes, context));
                executor.copy_rows(&target, std::mem::take(&mut rows), line - added).await?;
                (count, bytes) = (count + added, 0);
            }
            if is_last {
                return Ok(count);
            }
        }
    }

    /// The next chunk, or `None` at the end.
    async fn copy_data(&mut self) -> Result<Option<Bytes>> {
        loop {
            let stalled = |_| PgError::fatal(Reason::IdleInTransactionSessionTimeout, "terminating connection because COPY gets no data");
            return match tokio::time::timeout(STALL_TIMEOUT, self.wire.receive()).await.map_err(stalled)?? {
                Message::CopyData(message) => Ok(Some(message.data)),
                Message::CopyDone(_) => Ok(None),
                Message::CopyFail(fail) => {
                    Err(PgError::new(Reason::QueryCanceled, format!("COPY from stdin failed: {}", shown(&fail.message))))
                }
                Message::Flush(_) | Message::Sync(_) => continue,
                _ => Err(PgError::fatal(Reason::ProtocolViolation, "unexpected message during COPY: send CopyDone or CopyFail first")),
            };
        }
    }
}

/// The values of an input row. A header has none.
fn values(target: &Target, fields: &Fields, kind: Kind, header: Header, zone: SessionZone) -> Result<Option<Vec<Datum>>> {
    let malformed = |message: String| Err(PgError::new(Reason::BadCopyFileFormat, message));
    let mut named = fields.iter().map(Option::as_deref).zip(target.names());
    match header {
        Header::Present => Ok(None),
        _ if fields.len() < target.required_fields() => malformed(format!("missing data for column \"{}\"", target.names()[fields.len()])),
        Header::Match => match named.find(|(field, name)| *field != Some(name.as_bytes())) {
            Some((_, name)) => malformed(format!("column name mismatch in header line: expected \"{name}\"")),
            None => Ok(None),
        },
        Header::Absent => {
            let values = named.enumerate().map(|(at, (field, name))| {
                decode_field(target.wire_type(at), field, kind == Kind::Binary, zone).map_err(|e| e.at(format_args!("column \"{name}\"")))
            });
            values.collect::<Result<_>>().map(Some)
        }
    }
}
