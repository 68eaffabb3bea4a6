//! Row latches, which order the small commits of one gateway. They only avoid conflicts: the conditions of writes keep the rows right.

use super::state::Transaction;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout_at};

/// Rows share latches by their hash.
const STRIPES: usize = 1 << 14;
/// A larger commit would hold up unrelated ones.
const MAX_LATCHED_ROWS: usize = 16;
/// After this time, a commit goes on without its latches.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// They are held across awaits, and taken in ascending order.
static LATCHES: LazyLock<Vec<Mutex<()>>> = LazyLock::new(|| (0..STRIPES).map(|_| Mutex::new(())).collect());

impl Transaction {
    /// Takes the latches of the buffered conditional writes.
    pub(crate) async fn latch(&self) -> Vec<MutexGuard<'static, ()>> {
        let (hasher, deadline, mut guards) = (BuildHasherDefault::<DefaultHasher>::new(), Instant::now() + MAX_WAIT, Vec::new());
        if self.pending.rows() <= MAX_LATCHED_ROWS {
            let stripes: BTreeSet<_> = self.pending.conditional_keys().map(|row| hasher.hash_one(row) as usize % STRIPES).collect();
            for stripe in stripes {
                guards.extend(timeout_at(deadline, LATCHES[stripe].lock()).await);
            }
        }
        guards
    }
}
