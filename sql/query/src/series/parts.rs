//! Joins the consecutive parts in which pages, batches and tablets deliver a series.

use super::Batches;
use common::{Error, Result};
use futures::stream::{self, try_unfold};
use futures::{StreamExt, TryStreamExt};
use series_model::{RollupSeries, Series};

/// The limit on the samples of one series in one read.
const MAX_SERIES_SAMPLES: usize = 32_000_000;

/// A time range of one series.
pub(super) trait Part: Send + 'static {
    /// The name and the labels.
    fn series(&self) -> (&str, &str);
    /// Appends a later part, and returns the new length.
    fn append(&mut self, later: Self) -> usize;
}

impl Part for Series {
    fn series(&self) -> (&str, &str) {
        (&self.name, &self.labels)
    }

    fn append(&mut self, later: Self) -> usize {
        self.times.extend(later.times);
        self.values.extend(later.values);
        self.composites.extend(later.composites);
        self.times.len()
    }
}

impl Part for RollupSeries {
    fn series(&self) -> (&str, &str) {
        (&self.name, &self.labels)
    }

    fn append(&mut self, later: Self) -> usize {
        self.floats.extend(later.floats);
        self.histograms.extend(later.histograms);
        self.floats.len() + self.histograms.len()
    }
}

/// Batches of whole series.
pub(super) fn joined<T: Part>(parts: Result<Batches<T>>) -> Batches<T> {
    let parts = parts.unwrap_or_else(|e| stream::iter([Err(e)]).boxed()).fuse();
    let batches = try_unfold((parts, None), |(mut parts, mut open)| async move {
        while let Some(batch) = parts.try_next().await? {
            let complete = join(&mut open, batch)?;
            if !complete.is_empty() {
                return Ok(Some((complete, (parts, open))));
            }
        }
        Ok(open.map(|last| (vec![last], (parts, None))))
    });
    batches.boxed()
}

/// Returns the series that are complete. The last one stays `open`.
fn join<T: Part>(open: &mut Option<T>, parts: Vec<T>) -> Result<Vec<T>> {
    let mut complete = Vec::with_capacity(parts.len());
    for part in parts {
        let Some(same) = open.as_mut().filter(|open| open.series() == part.series()) else {
            complete.extend(open.replace(part));
            continue;
        };
        if same.append(part) > MAX_SERIES_SAMPLES {
            let name = same.series().0;
            return Err(Error::invalid(format!("a series of '{name}' has more than {MAX_SERIES_SAMPLES} samples: shorten the time range")));
        }
    }
    Ok(complete)
}
