//! Limits on the entries and mutations of a request, checked on its wire bytes.
//!
//! An empty entry takes 2 bytes on the wire and about 60 decoded. The skeleton messages here decode to their counts only.

use common::limits::MAX_MUTATIONS_PER_REQUEST;
use common::{Error, Result};
use prost::Message;

/// Any message; a list of these allocates nothing.
#[derive(Clone, Copy, PartialEq, Message)]
struct Skipped {}

/// `MutateRowRequest`.
#[derive(Clone, PartialEq, Message)]
struct SingleRow {
    #[prost(message, repeated, tag = "3")]
    mutations: Vec<Skipped>,
}

/// `MutateRowsRequest` or one of its entries: field 2 has the entries of the first and the mutations of the second.
#[derive(Clone, PartialEq, Message)]
struct Items {
    #[prost(message, repeated, tag = "2")]
    items: Vec<Skipped>,
}

/// `MutateRowsRequest`.
#[derive(Clone, PartialEq, Message)]
struct Entries {
    #[prost(message, repeated, tag = "2")]
    entries: Vec<Items>,
}

/// Checks an encoded `MutateRowRequest`.
pub fn check_mutate_row(message: &[u8]) -> Result<()> {
    check_count(decode::<SingleRow>(message)?.mutations.len(), "mutations")
}

/// Checks an encoded `MutateRowsRequest`.
pub fn check_mutate_rows(message: &[u8]) -> Result<()> {
    check_count(decode::<Items>(message)?.items.len(), "entries")?;
    check_count(decode::<Entries>(message)?.entries.iter().map(|entry| entry.items.len()).sum(), "mutations")
}

/// Checks a number of entries or mutations.
pub fn check_count(count: usize, what: &str) -> Result<()> {
    if count > MAX_MUTATIONS_PER_REQUEST {
        return Err(Error::invalid(format!(
            "{count} {what} in one request; at most {MAX_MUTATIONS_PER_REQUEST} are allowed: send them in parts"
        )));
    }
    Ok(())
}

fn decode<M: Message + Default>(message: &[u8]) -> Result<M> {
    M::decode(message).map_err(|e| Error::invalid(format!("the request does not decode: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_and_mutations_are_counted() {
        let (empty_entry, entry_of_two, mutation) = ([0x12, 0], [0x12, 4, 0x12, 0, 0x12, 0], [0x1a, 0]);
        assert!(check_mutate_rows(&empty_entry.repeat(100_000)).is_ok());
        assert!(check_mutate_rows(&empty_entry.repeat(100_001)).unwrap_err().message.contains("100001 entries"));
        assert!(check_mutate_rows(&entry_of_two.repeat(50_001)).unwrap_err().message.contains("100002 mutations"));
        assert!(check_mutate_row(&mutation.repeat(100_001)).unwrap_err().message.contains("100001 mutations"));
    }
}
