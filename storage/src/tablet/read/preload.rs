//! Cache warming of a tablet: loads the indexes and filters of its SSTables, so that a first read fetches only blocks.

use crate::tablet::state::inner::Inner;
use common::Result;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::cmp::Reverse;

/// The SSTables of one tablet that are loaded at the same time.
const CONCURRENT_SSTABLES: usize = 32;

impl Inner {
    /// Loads the newest SSTables first, and stops when the tablet ends or at the first error.
    pub(crate) async fn load_indexes(&self) -> Result<()> {
        let mut sstables = self.state().sstables.clone();
        sstables.sort_by_key(|table| Reverse((table.0.entry.event_times.map(|(_, last)| last), table.0.entry.seqs.1)));
        let mut loads = FuturesUnordered::new();
        for table in sstables {
            let has_series = self.state().known.has_pages(table.entry()) && table.entry().keys.is_some();
            loads.push(async move { table.preload(has_series, move || self.has_ended()).await });
            if loads.len() == CONCURRENT_SSTABLES {
                loads.next().await.transpose()?;
            }
        }
        while loads.next().await.transpose()?.is_some() {}
        Ok(())
    }
}
