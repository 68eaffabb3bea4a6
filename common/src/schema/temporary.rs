//! The names of temporary tables. Each session has a schema of its own, whose name also identifies its principal.

use xxhash_rust::xxh3::xxh3_64;

/// The name by which a session refers to its own temporary schema.
pub const ALIAS: &str = "pg_temp";
const PREFIX: &str = "pg_temp_";

fn prefix_of(principal: &str) -> String {
    format!("{PREFIX}{:016x}", xxh3_64(principal.as_bytes()))
}

/// A name that no other session has.
#[must_use]
pub fn new_schema(principal: &str) -> String {
    format!("{}{:016x}", prefix_of(principal), rand::random::<u64>())
}

/// Whether a schema, or that of a table, is temporary.
#[must_use]
pub fn is_temporary(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|rest| rest.bytes().take_while(u8::is_ascii_hexdigit).count() == 32)
}

/// Whether it belongs to a session of this principal.
#[must_use]
pub fn is_owned_by(name: &str, principal: &str) -> bool {
    is_temporary(name) && name.starts_with(&prefix_of(principal))
}

/// The schema that `written` means in a session. Its temporary schema, if it has one, is the first of its search path.
#[must_use]
pub fn resolve<'a>(written: &'a str, search_path: &'a [String]) -> &'a str {
    search_path.first().filter(|first| written == ALIAS && is_temporary(first)).map_or(written, String::as_str)
}
