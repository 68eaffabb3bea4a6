//! What tables, columns and families may be called.

use crate::limits;

/// Bytes of an index's name. It is PostgreSQL's limit.
pub(super) const MAX_INDEX_NAME_BYTES: usize = 63;

fn is_word(text: &str) -> bool {
    let mut bytes = text.bytes();
    bytes.next().is_some_and(|b| b.is_ascii_lowercase() || b == b'_')
        && bytes.all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
}

/// Checks `dataset.name`.
///
/// # Errors
/// A sentence that says what to write.
pub fn check_table_name(name: &str) -> Result<(), String> {
    let parts: Vec<_> = name.split('.').collect();
    if name.len() > limits::MAX_TABLE_NAME_BYTES {
        return Err(format!("a name of {} bytes; at most {} are allowed", name.len(), limits::MAX_TABLE_NAME_BYTES));
    }
    if parts.len() != 2 || !parts.iter().all(|p| is_word(p)) {
        return Err("a table name is 'dataset.name' of lower case letters, digits and _".into());
    }
    Ok(())
}

/// [`check_table_name`] for a table that SQL creates, whose own name may have capitals.
///
/// # Errors
/// A sentence that says what to write.
pub fn check_sql_table_name(name: &str) -> Result<(), String> {
    let (dataset, table) = name.split_at(name.find('.').unwrap_or(0));
    check_table_name(&format!("{dataset}{}", table.to_ascii_lowercase()))
}

pub(super) fn check_column_name(name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > limits::MAX_TABLE_NAME_BYTES || name.contains(['\0', '"']) {
        return Err(format!("'{name}' is not a column name: 1 to {} bytes without quotes", limits::MAX_TABLE_NAME_BYTES));
    }
    Ok(())
}

pub(super) fn check_index_name(name: &str) -> Result<(), String> {
    if !is_word(name) || name.len() > MAX_INDEX_NAME_BYTES {
        return Err(format!("'{name}' is not an index name: 1 to {MAX_INDEX_NAME_BYTES} lower case letters, digits and _"));
    }
    if name.starts_with("auto_") {
        return Err(format!("index '{name}': the prefix auto_ is reserved for automatic indexes: choose another name"));
    }
    Ok(())
}

/// Checks the name of a column family.
///
/// # Errors
/// A sentence that says what to write.
pub fn check_family_name(name: &str) -> Result<(), String> {
    let fits = !name.is_empty() && name.len() <= limits::MAX_FAMILY_NAME_BYTES;
    if fits && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.')) {
        Ok(())
    } else {
        Err(format!("'{name}' is not a family name: 1 to {} letters, digits, _, - or .", limits::MAX_FAMILY_NAME_BYTES))
    }
}
