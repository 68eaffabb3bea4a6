//! The limits of statements and transactions. `docs/reference/sql-dml.md` lists them.

use std::time::Duration;

/// An identifier.
pub const MAX_NAME_BYTES: usize = 256;
/// The values of one statement or array, and the items of any other list.
pub const MAX_VALUES: usize = 200_000;
/// The evaluated values of one statement.
pub(crate) const MAX_VALUE_BYTES: usize = 64 << 20;
/// Rows that a transaction buffers before it stages them, by `RowMutation::weight`. The rows of `RETURNING` have the same limit.
pub(crate) const MAX_PENDING_BYTES: usize = 32 << 20;
/// The same for all transactions of a process together.
pub(crate) const MAX_TOTAL_PENDING_BYTES: usize = 128 << 20;
/// The rows that one transaction stages. Each takes 8 bytes of a tablet server's memory.
pub(crate) const MAX_STAGED_ROWS: usize = 100_000_000;
/// The rows of one statement that other writers may change first.
pub(crate) const MAX_CONFLICTS: usize = 100_000;
/// How long a statement evaluates such rows again.
pub(crate) const CONFLICT_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of its source an `INSERT` reads before it goes on.
pub(crate) const READ_AHEAD_BYTES: usize = 8 << 20;
/// The rows that are read or encoded at a time.
pub const CHUNK_ROWS: usize = 1024;
/// Their size, where it is known in advance.
pub const CHUNK_BYTES: usize = 1 << 20;
/// The new values of unique columns in one transaction. The gateway holds them until the commit.
pub(crate) const MAX_UNIQUE_BYTES: usize = 512 << 20;
/// The statements in one `WITH` that write.
pub(crate) const MAX_NESTED_WRITES: usize = 16;
