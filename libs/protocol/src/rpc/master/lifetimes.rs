//! The lifetimes of claims, bulk ingests and undo data.

use common::time::Timing;
use std::time::Duration;

/// The TTL that runners ask for. It bounds the time for which the run of a killed process blocks its windows.
pub const SHORT_CLAIM_TTL: Duration = Timing::DEFAULT.claim_ttl;
/// The TTL of any other claim.
pub const CLAIM_TTL: Duration = Duration::from_secs(30);
/// An open ingest that is not kept for this long is closed.
pub const INGEST_TTL: Duration = Timing::DEFAULT.ingest_ttl;
/// How long what a change has replaced is kept.
pub const UNDO_TTL: Duration = Duration::from_secs(7 * 86_400);
