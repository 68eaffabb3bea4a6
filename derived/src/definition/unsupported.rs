//! Keys of a definition that have a meaning and no effect yet: an error, never ignored.

/// The key's fault, if it is known and not built.
pub(super) fn not_built(key: &str) -> Option<&'static str> {
    Some(match key {
        "access" | "masking" | "exports" | "mask" => "privacy rules are not enforced yet: leave the key out and do not rely on it",
        "references" => "write it below a column, as in columns: {user_id: {tests: [{references: {table: core.users}}]}}",
        "depends_on" => "inputs are inferred from the SQL: leave it out",
        _ => return None,
    })
}
