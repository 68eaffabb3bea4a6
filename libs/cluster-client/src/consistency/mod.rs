//! Consistency levels of reads. A [`Cluster`] reads from owners, and one [with a level](Cluster::relaxed) may use read replicas.
//!
//! - `cut`: reads of several tables at one cut. `warnings` has what a reader is told otherwise.
//! - `token`: version tokens, and the record of acknowledged writes from which they are made.
//! - `routing`: sends a read to a tablet's replicas, and then to its owner.

mod cut;
mod routing;
mod token;
mod warnings;

pub use cut::{CutLevel, CutOptions, CutRead};
pub(crate) use routing::Need;
pub(crate) use token::WrittenSeqs;
pub use token::{VersionToken, WriteMark};
pub use warnings::{incomplete, read_warning};

use crate::Cluster;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A level below strong consistency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadLevel {
    /// A read sees every write that was acknowledged this long before it.
    pub max_staleness: Duration,
    /// It also sees these writes.
    pub token: VersionToken,
}

impl ReadLevel {
    /// The largest `max_staleness`.
    pub const MAX_STALENESS: Duration = Duration::from_secs(3600);
    /// The `max_staleness` of a read that has only a token.
    const TOKEN_STALENESS: Duration = Duration::from_secs(10);

    /// The level of a read with these options. `None` is strong consistency.
    #[must_use]
    pub fn of(max_staleness: Option<Duration>, token: Option<VersionToken>) -> Option<Self> {
        let max_staleness = max_staleness.or(token.as_ref().map(|_| Self::TOKEN_STALENESS)).filter(|bound| !bound.is_zero())?;
        Some(Self { max_staleness, token: token.unwrap_or_default() })
    }
}

/// The reads of one request with a level.
#[derive(Debug)]
pub(crate) struct Relaxed {
    level: ReadLevel,
    /// Chooses among replicas, so that all calls of the request begin with the same one.
    rotation: u16,
    /// The highest staleness that a replica has reported, in milliseconds. It is 0 until one has answered.
    staleness_ms: AtomicU32,
}

impl Cluster {
    /// A handle for the reads of one request. It must not be used for writes, or for reads on which a write depends.
    #[must_use]
    pub fn relaxed(&self, level: ReadLevel) -> Arc<Self> {
        let relaxed = Relaxed { level, rotation: rand::random(), staleness_ms: AtomicU32::new(0) };
        Arc::new(Self { connection: self.connection.clone(), relaxed: Some(relaxed) })
    }

    /// An upper bound on the staleness of this handle's reads so far. `None` if no replica has reported one.
    #[must_use]
    pub fn staleness(&self) -> Option<Duration> {
        let relaxed = self.relaxed.as_ref()?;
        let milliseconds = relaxed.staleness_ms.load(Ordering::Relaxed);
        (milliseconds > 0).then(|| Duration::from_millis(milliseconds.into()).min(relaxed.level.max_staleness))
    }

    pub(crate) fn note_staleness(&self, milliseconds: Option<u32>) {
        if let Some((relaxed, milliseconds)) = self.relaxed.as_ref().zip(milliseconds) {
            relaxed.staleness_ms.fetch_max(milliseconds, Ordering::Relaxed);
        }
    }
}
