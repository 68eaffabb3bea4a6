//! Unsupported definition keys. A recognized key that has no effect is an error with a hint, and is never ignored.

/// The error message for a key that is recognized but not supported.
pub(super) fn unsupported_key(key: &str) -> Option<&'static str> {
    Some(match key {
        "access" | "masking" | "mask" => "write grants, masks and row policies in access/*.yaml, and privacy tags below a column",
        "references" => "write it below a column, as in columns: {user_id: {tests: [{references: {table: core.users}}]}}",
        "depends_on" => "inputs are inferred from the SQL: leave it out",
        _ => return None,
    })
}
