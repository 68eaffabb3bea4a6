//! The cut at which several tables are read together.

use super::{CutId, Cuts, OPEN, Span, Track};
use common::ids::{Seq, TableId};
use common::time::Micros;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A read takes no version that a newer one replaced longer than this before the read began.
pub const MAX_READ_LOSS: Duration = Duration::from_secs(5);

/// How far back a read may go.
#[derive(Clone, Copy, Debug)]
pub struct ReadBounds<'a> {
    /// When the read began.
    pub began: Micros,
    /// The earliest cut.
    pub min_cut: CutId,
    /// The earliest versions of some derived tables.
    pub min_versions: &'a BTreeMap<TableId, Seq>,
}

/// The result of [`Cuts::read`].
#[derive(Clone, Debug, Default)]
pub struct ReadCut {
    /// The cut.
    pub cut: CutId,
    /// The tables that have a version there. Some of those may be [stalled](super::Contents::stalled).
    pub spans: BTreeMap<TableId, Arc<Span>>,
}

impl Cuts {
    /// The newest of the cuts at which most of these distinct tables have a version.
    #[must_use]
    pub fn read(&self, tables: &[TableId], bounds: ReadBounds<'_>) -> ReadCut {
        let usable: Vec<_> = tables.iter().flat_map(|table| self.readable(*table, bounds).map(|span| (*table, span))).collect();
        // From the newest cut backwards, a span adds a table below its end, and removes it below its start.
        let mut steps = BTreeMap::<CutId, i64>::new();
        for (_, span) in &usable {
            *steps.entry(span.until).or_default() += 1;
            *steps.entry(span.from).or_default() -= 1;
        }
        let (mut count, mut best) = (0, (0, OPEN));
        for (end, step) in steps.into_iter().rev().take_while(|(end, _)| *end > bounds.min_cut) {
            count += step;
            best = best.max((count, end));
        }
        let cut = self.newest().min(best.1 - 1);
        let there = usable.into_iter().filter(|(_, span)| (span.from..span.until).contains(&cut));
        ReadCut { cut, spans: there.map(|(table, span)| (table, span.clone())).collect() }
    }

    /// Stalled spans count only while the table is stalled. Other tables would otherwise be read at the last cut before that.
    fn readable(&self, table: TableId, bounds: ReadBounds<'_>) -> impl Iterator<Item = &Arc<Span>> {
        let floor = self.node(table).map(|node| node.read_floor).max(bounds.min_versions.get(&table).copied());
        let is_stalled = self.last(Track::Rows(table)).is_some_and(|span| !span.contents.stalled.is_empty());
        let (oldest, min_cut) = (bounds.began.before(MAX_READ_LOSS), bounds.min_cut);
        self.history(Track::Rows(table), OPEN)
            .take_while(move |span| span.until > min_cut && span.replaced_at.is_none_or(|at| at > oldest))
            .filter(move |span| span.contents.version.single() >= floor)
            .filter(move |span| span.contents.unsettled.is_empty() && (is_stalled || span.contents.stalled.is_empty()))
    }
}
