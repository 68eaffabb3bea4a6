//! The jemalloc settings of a worker. `RLIMIT_DATA` counts the address space that jemalloc retains, even if it is not resident.
//! Huge pages therefore take nothing from a worker's limit, and they spare most page faults of large buffers.

const VARIABLE: &str = "_RJEM_MALLOC_CONF";
/// A worker that unmaps freed memory has about 6,000 mappings for each GiB. A larger one could reach Linux's default limit of 65,530.
const MAX_UNMAPPING_BYTES: u64 = 4 << 30;

/// From the fastest to the one with the least address space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allocator {
    /// An arena for each thread. Each retains its peak, so a growing hash table can fail at a third of the limit.
    PerThread,
    /// The peaks of the threads do not add up.
    OneArena,
    /// One arena that unmaps freed memory, so that the tables of an aggregate can take the place of a finished sort.
    Unmapping,
}

impl Allocator {
    /// The one with the least address space that is safe under this memory limit.
    #[must_use]
    pub fn smallest(memory_bytes: u64) -> Self {
        if memory_bytes <= MAX_UNMAPPING_BYTES { Self::Unmapping } else { Self::OneArena }
    }

    pub(super) fn variable(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::PerThread => None,
            Self::OneArena => Some((VARIABLE, "narenas:1,thp:always")),
            Self::Unmapping => Some((VARIABLE, "narenas:1,retain:false,thp:always")),
        }
    }
}
