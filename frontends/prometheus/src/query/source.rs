//! The data of a request: roll-ups before the table's boundary, and raw samples from it on.

use crate::target::Target;
use access_policy::Right;
use common::time::Micros;
use common::{ErrorKind, Result};
use futures::stream::{self, BoxStream, Fuse};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, authorized, use_tables};
use promql::{Selection, StoredSeries};
use query::authorization::ReadLog;
use query::series::{Selector, SeriesReader};
use series_model::{RollupSeries, Series};
use std::cmp::Ordering;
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
        (start <= selection.times.max).then(|| (reader.clone(), selector(selection, start, i64::MAX)))
    }

    pub fn hourly(&mut self, selection: &Selection) -> Result<Option<Part>> {
        let Some(reader) = &self.reader else { return Ok(None) };
        let boundary = reader.table().rollup_boundary().unwrap_or(Micros::MIN).0;
        if selection.times.min >= boundary || selection.times.is_empty() {
            return Ok(None);
        }
        let Some(resolution) = reader.resolution_from(Micros(selection.times.min)) else { return Ok(None) };
        let hourly = reader.rollup(resolution)?;
        use_tables(hourly.iter().map(|hourly| hourly.table().name.as_str()))?;
        if hourly.is_none() {
            let table = &reader.table().name;
            self.warnings.insert(format!("the roll-up of {table} is missing, so the result lacks expired hours: restore it"));
        }
        Ok(hourly.map(|hourly| (hourly, selector(selection, resolution.floor(Micros(selection.times.min)).0, boundary))))
    }

    pub fn select(&mut self, selection: &Selection) -> Result<Pages> {
        let hourly = Input::new(self.hourly(selection)?.map(|(reader, selector)| reader.rollups(&selector)));
        let raw = Input::new(self.raw(selection).map(|(reader, selector)| reader.select(&selector)));
        Ok(Pages { hourly, raw })
    }
}

fn selector(selection: &Selection, start: i64, limit: i64) -> Selector {
    let times = common::time::TimeRange { start: Micros(start), end: Micros(selection.times.max.saturating_add(1).min(limit)) };
    Selector { matchers: selection.matchers.clone(), times }
}

/// A merge join of roll-ups and samples, which both arrive in key order.
pub struct Pages {
    hourly: Input<RollupSeries>,
    raw: Input<Series>,
}

impl Pages {
    pub async fn next(&mut self) -> Result<Option<Vec<StoredSeries>>> {
        futures::try_join!(self.hourly.fill(), self.raw.fill())?;
        let mut page = Vec::with_capacity(self.raw.buffer.len());
        page.extend(std::iter::from_fn(|| self.pop()));
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    /// The next series, unless an input must be filled first.
    fn pop(&mut self) -> Option<StoredSeries> {
        let order = match (self.hourly.buffer.front(), self.raw.buffer.front()) {
            (Some(hourly), Some(raw)) => (&hourly.name, &hourly.labels).cmp(&(&raw.name, &raw.labels)),
            (Some(_), None) if self.raw.pages.is_done() => Ordering::Less,
            (None, Some(_)) if self.hourly.pages.is_done() => Ordering::Greater,
            _ => return None,
        };
        let RollupSeries { name, labels, hours } = if order.is_le() { self.hourly.buffer.pop_front()? } else { RollupSeries::default() };
        let raw = if order.is_ge() { self.raw.buffer.pop_front()? } else { Series { name, labels, ..Series::default() } };
        Some(StoredSeries { raw, hours })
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

    async fn fill(&mut self) -> Result<()> {
        while self.buffer.is_empty() && !self.pages.is_done() {
            self.buffer = self.pages.try_next().await?.unwrap_or_default().into();
        }
        Ok(())
    }
}
