//! The content of prepared statement handles and of tickets. It grants nothing, so a client gains nothing by changing it.

use crate::decode::{Decoder, IpcData, corrupt, guarded};
use crate::placeholders;
use bytes::Bytes;
use common::{Error, Result};
use datafusion::common::ScalarValue;
use gateway::frontend::principal;
use prost::Message;
use sha2::{Digest, Sha256};

/// The SQL text and the parameters of a statement.
const MAX_HANDLE_BYTES: usize = 1 << 20;
/// Decoded parameters may be so many times larger.
const MAX_EXPANSION: usize = 64;
/// The parameters of all executions of an update.
const MAX_VALUES: usize = 200_000;

#[derive(Clone, PartialEq, Message)]
pub struct Handle {
    #[prost(string, tag = "1")]
    pub sql: String,
    /// The stream of parameters, as the client has sent it.
    #[prost(message, repeated, tag = "2")]
    pub parameters: Vec<IpcData>,
    /// Random in a ticket, to tell executions apart.
    #[prost(fixed64, tag = "3")]
    pub execution: u64,
}

impl Handle {
    pub fn of_sql(sql: &str) -> Result<Self> {
        check_size(sql.len())?;
        Ok(Self { sql: placeholders::number(sql), ..Self::default() })
    }

    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The values of `$1`, `$2`, and so on.
    pub fn values(&self) -> Result<Vec<ScalarValue>> {
        let refusal = "a query takes one row of parameters: run it once for each row, or pass a list to `= ANY($1)`";
        Ok(self.decode_rows(|rows, _| rows <= 1, refusal)?.pop().unwrap_or_default())
    }

    /// The values for each execution of an update. Without parameters, it runs once.
    pub fn rows(&self) -> Result<Vec<Vec<ScalarValue>>> {
        let refusal = format!("an update takes {MAX_VALUES} values of parameters: send fewer rows at a time, or use bulk ingest");
        let rows = self.decode_rows(|rows, columns| rows.saturating_mul(columns) <= MAX_VALUES, &refusal)?;
        Ok(if rows.is_empty() { vec![Vec::new()] } else { rows })
    }

    fn decode_rows(&self, fits: fn(usize, usize) -> bool, refusal: &str) -> Result<Vec<Vec<ScalarValue>>> {
        let (mut decoder, mut rows, mut bytes) = (Decoder::default(), Vec::new(), 0);
        for data in &self.parameters {
            let Some(batch) = decoder.decode(data)?.filter(|batch| batch.num_columns() > 0) else { continue };
            if !fits(rows.len().saturating_add(batch.num_rows()), batch.num_columns()) {
                return Err(Error::invalid(refusal));
            }
            for row in 0..batch.num_rows() {
                let values: Vec<_> =
                    guarded(|| batch.columns().iter().map(|column| ScalarValue::try_from_array(column, row).map_err(corrupt)).collect())?;
                // The rows of a dictionary share their values only until here.
                bytes += values.iter().filter(|value| !value.data_type().is_nested()).map(ScalarValue::size).sum::<usize>();
                check_size(bytes / MAX_EXPANSION)?;
                rows.push(values.into_iter().map(plain_value).collect());
            }
        }
        Ok(rows)
    }

    /// The tag of the running query. It depends on the principal, so nobody cancels another's query with a copied ticket.
    pub fn tag(&self) -> String {
        let name = principal().map(|principal| principal.name.clone()).unwrap_or_default();
        hex::encode(&Sha256::new().chain_update(self.execution.to_be_bytes()).chain_update(name).finalize()[..12])
    }
}

/// A value in the type that tables have, so that a comparison with a key part becomes a row range.
fn plain_value(value: ScalarValue) -> ScalarValue {
    match value {
        ScalarValue::Dictionary(_, value) => plain_value(*value),
        ScalarValue::LargeUtf8(text) | ScalarValue::Utf8View(text) => ScalarValue::Utf8(text),
        ScalarValue::LargeBinary(bytes) | ScalarValue::BinaryView(bytes) => ScalarValue::Binary(bytes),
        ScalarValue::TimestampSecond(time, _) => ScalarValue::TimestampSecond(time, None),
        ScalarValue::TimestampMillisecond(time, _) => ScalarValue::TimestampMillisecond(time, None),
        ScalarValue::TimestampMicrosecond(time, _) => ScalarValue::TimestampMicrosecond(time, None),
        ScalarValue::TimestampNanosecond(time, _) => ScalarValue::TimestampNanosecond(time, None),
        other => other,
    }
}

pub fn check_size(bytes: usize) -> Result<()> {
    if bytes > MAX_HANDLE_BYTES {
        return Err(Error::invalid(format!(
            "the statement and its parameters exceed {MAX_HANDLE_BYTES} bytes: load large inputs into a table"
        )));
    }
    Ok(())
}
