//! Tie-breaks: the hidden last key part that tells equal rows apart. It ends in the row's ordinal among them.

use common::schema::{PartRole, Table};
use common::value::Value;
use common::{Error, Result};
use std::borrow::Cow;

/// Whether the last key part is the hidden one that tells rows with equal keys apart.
pub fn has_tie_break(table: &Table) -> bool {
    table.key.last().is_some_and(|part| part.hidden && !matches!(part.role, PartRole::Salt(_)))
}

/// The key with this ordinal at the end of its tie-break part.
///
/// # Errors
/// `Corrupt` if the key does not decode or has no such part.
pub fn with_ordinal<'k>(table: &Table, key: &'k [u8], ordinal: u32) -> Result<Cow<'k, [u8]>> {
    let keys = table.key_schema();
    let mut values = keys.decode(key)?;
    let missing = || Error::corrupt(format!("table '{}': a row key does not end in a tie-break", table.name));
    let Some(Some(Value::Bytes(tie))) = values.last_mut() else { return Err(missing()) };
    let (hash, old) = tie.split_last_chunk::<4>().ok_or_else(missing)?;
    if u32::from_be_bytes(*old) == ordinal {
        return Ok(Cow::Borrowed(key));
    }
    let numbered = [hash, &ordinal.to_be_bytes()[..]].concat();
    *tie = numbered.into();
    Ok(Cow::Owned(keys.encode(&values)?.to_vec()))
}
