//! The data of a request: roll-ups before the table's boundary, and raw samples from it on.

use crate::target::Target;
use access_policy::Right;
use common::time::Micros;
use common::{ErrorKind, Result};
use futures::future::try_join_all;
use futures::stream::{self, BoxStream, Fuse};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, authorized, use_tables};
use promql::{Selection, StoredSeries};
use query::authorization::ReadLog;
use query::series::{Selector, SeriesReader};
use series_model::{RollupSeries, Series};
use std::collections::{BTreeSet, VecDeque};

/// A table, and the part of a selection that it holds.
pub type Part = (SeriesReader, Selector);

pub struct Source {
    /// `None` for the default table before its first write.
    reader: Option<SeriesReader>,
    pub warnings: BTreeSet<String>,
}

impl Source {
    /// Checks the caller's rights, and applies the table's quota. Reads are recorded in `log`.
    pub async fn open(frontend: &Frontend, target: &Target, log: ReadLog) -> Result<Self> {
        let name = target.name.as_str();
        let reader = match authorized::find_table(frontend.app(), name, |caller| caller.require_on(Right::Read, name)).await {
            Ok((caller, _)) => Some(SeriesReader::open(frontend.cluster(), &caller, name, log)?),
            Err(error) if error.kind == ErrorKind::NotFound && target.is_default() => None,
            Err(error) => return Err(error),
        };
        use_tables([name])?;
        Ok(Self { reader, warnings: BTreeSet::new() })
    }

    pub fn raw(&self, selection: &Selection) -> Option<Part> {
        let reader = self.reader.as_ref()?;
        let start = reader.table().rollup_boundary().unwrap_or(Micros::MIN).0.max(selection.times.min);
        (start <= selection.times.max).then(|| (reader.clone(), selector(selection, start)))
    }

    /// The parts before the boundary, oldest first. Each has the finest resolution that keeps its times.
    pub fn rollups(&mut self, selection: &Selection) -> Result<Vec<Part>> {
        let Some(reader) = &self.reader else { return Ok(Vec::new()) };
        let (mut parts, all) = (Vec::new(), selector(selection, selection.times.min));
        for (resolution, times) in reader.rollup_parts(all.times) {
            let name = resolution.table_name(&reader.table().name);
            if let Some(rollup) = reader.rollup(resolution)? {
                use_tables([name.as_str()])?;
                parts.push((rollup, Selector { times, ..all.clone() }));
            } else {
                self.warnings.insert(format!("the roll-up {name} is missing, so the result lacks expired hours: restore it"));
            }
        }
        Ok(parts)
    }

    pub fn select(&mut self, selection: &Selection) -> Result<Pages> {
        let rollups = self.rollups(selection)?.iter().map(|(reader, selector)| Input::new(Some(reader.rollups(selector)))).collect();
        let raw = Input::new(self.raw(selection).map(|(reader, selector)| reader.select(&selector)));
        Ok(Pages { rollups, raw })
    }
}

fn selector(selection: &Selection, start: i64) -> Selector {
    let times = common::time::TimeRange { start: Micros(start), end: Micros(selection.times.max.saturating_add(1)) };
    Selector { matchers: selection.matchers.clone(), times }
}

/// A merge join of roll-ups and samples, which all arrive in key order.
pub struct Pages {
    /// Oldest first.
    rollups: Vec<Input<RollupSeries>>,
    raw: Input<Series>,
}

impl Pages {
    pub async fn next(&mut self) -> Result<Option<Vec<StoredSeries>>> {
        let rollups: Vec<_> = self.rollups.iter_mut().map(Input::fill).collect();
        futures::try_join!(try_join_all(rollups), self.raw.fill())?;
        let mut page = Vec::with_capacity(self.raw.buffer.len());
        page.extend(std::iter::from_fn(|| self.pop()));
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    /// The next series, unless an input must be filled first.
    fn pop(&mut self) -> Option<StoredSeries> {
        if self.raw.needs_page() || self.rollups.iter().any(Input::needs_page) {
            return None;
        }
        let first = self.rollups.iter().filter_map(|input| input.buffer.front()).map(|series| (&series.name, &series.labels)).min();
        let raw = match first.filter(|first| self.raw.buffer.front().is_none_or(|raw| *first < (&raw.name, &raw.labels))) {
            Some((name, labels)) => Series { name: name.clone(), labels: labels.clone(), ..Series::default() },
            None => self.raw.buffer.pop_front()?,
        };
        let is_same =
            |input: &&mut Input<RollupSeries>| input.buffer.front().is_some_and(|next| next.name == raw.name && next.labels == raw.labels);
        let mut parts = self.rollups.iter_mut().filter(is_same).filter_map(|input| input.buffer.pop_front());
        let mut all = parts.next().unwrap_or_default();
        for later in parts {
            all.floats.extend(later.floats);
            all.histograms.extend(later.histograms);
        }
        Some(StoredSeries { raw, hours: all.floats, histogram_hours: all.histograms })
    }
}

struct Input<T> {
    pages: Fuse<BoxStream<'static, Result<Vec<T>>>>,
    buffer: VecDeque<T>,
}

impl<T: Send + 'static> Input<T> {
    fn new(pages: Option<BoxStream<'static, Result<Vec<T>>>>) -> Self {
        Self { pages: pages.unwrap_or_else(|| stream::empty().boxed()).fuse(), buffer: VecDeque::new() }
    }

    fn needs_page(&self) -> bool {
        self.buffer.is_empty() && !self.pages.is_done()
    }

    async fn fill(&mut self) -> Result<()> {
        while self.needs_page() {
            self.buffer = self.pages.try_next().await?.unwrap_or_default().into();
        }
        Ok(())
    }
}
