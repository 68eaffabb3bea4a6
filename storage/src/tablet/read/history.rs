//! Time travel: finds the version of a tablet at an earlier time.

use crate::tablet::Tablet;
use common::Result;
use common::time::Micros;
use common::version::VersionMap;

impl Tablet {
    /// The seqs of its keys at `time`, or else the later time at which its history begins.
    ///
    /// # Errors
    /// `NotMine` and `Fenced` once it has ended.
    pub fn version_at(&self, time: Micros) -> Result<std::result::Result<VersionMap, Micros>> {
        self.inner.check_serving()?;
        let history = self.inner.history.lock();
        Ok(history.samples.version_at(time).ok_or_else(|| history.samples.start()))
    }

    /// The earlier time up to which [`Self::version_at`] has all writes, if the history is too coarse for `time`.
    #[must_use]
    pub fn complete_until(&self, time: Micros) -> Option<Micros> {
        self.inner.history.lock().samples.complete_until(time)
    }
}
