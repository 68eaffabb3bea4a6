//! Limits on the entries and mutations of a request, checked on its encoded bytes.
//!
//! An empty mutation takes 2 bytes on the wire and hundreds when decoded, so the size limit of a message does not bound memory.

use super::fields::{repeated, tag};
use common::limits::MAX_MUTATIONS_PER_REQUEST;
use common::{Error, Result};

/// The bytes of types and arrays in the values of one aggregate mutation. The types of scalars take fewer.
const MAX_NESTED_VALUE_BYTES: usize = 48;

pub fn check_mutate_row(message: &[u8]) -> Result<()> {
    check_count(count_mutations(message, tag::MUTATE_ROW_MUTATIONS)?, "mutations")
}

pub fn check_mutate_rows(message: &[u8]) -> Result<()> {
    let entries = || repeated(message, [tag::MUTATE_ROWS_ENTRIES]);
    check_count(entries().count(), "entries")?;
    check_count(entries().map(|entry| count_mutations(entry?, tag::ENTRY_MUTATIONS)).sum::<Result<_>>()?, "mutations")
}

pub fn check_branches(message: &[u8]) -> Result<()> {
    check_count(count_mutations(message, tag::TRUE_MUTATIONS)? + count_mutations(message, tag::FALSE_MUTATIONS)?, "mutations")
}

pub fn check_rules(message: &[u8]) -> Result<()> {
    check_count(repeated(message, [tag::MODIFY_RULES]).count(), "rules")
}

fn count_mutations(message: &[u8], tag: u32) -> Result<usize> {
    repeated(message, [tag]).try_fold(0, |count, mutation| check_values(mutation?).map(|()| count + 1))
}

/// Malformed fields are left to the decoder.
fn check_values(mutation: &[u8]) -> Result<()> {
    let values = repeated(mutation, tag::AGGREGATE_MUTATIONS).flatten().flat_map(|cell| repeated(cell, tag::AGGREGATE_VALUES).flatten());
    let nested: usize = values.flat_map(|value| repeated(value, tag::NESTED_IN_VALUE).flatten()).map(<[u8]>::len).sum();
    if nested > MAX_NESTED_VALUE_BYTES {
        return Err(Error::invalid("an aggregate mutation has an array or a composite type: send scalar values"));
    }
    Ok(())
}

fn check_count(count: usize, what: &str) -> Result<()> {
    let max = MAX_MUTATIONS_PER_REQUEST;
    if count > max {
        return Err(Error::invalid(format!("{count} {what} in one request; at most {max} are allowed: send them in parts")));
    }
    Ok(())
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
