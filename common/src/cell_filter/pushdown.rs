//! Filter pushdown: narrows a storage read to the cells on which a filter's output can depend.
//!
//! Each analysis runs backwards through the filter: what later nodes need of its output goes in, and what it needs of its input
//! comes out. The whole filter is still applied to the rows that are read.

use super::tree::Filter;
use crate::key::KeyRange;
use crate::row::{ColumnRange, Columns, ReadSpec};
use crate::schema::{Family, StoredQualifier, Table};
use crate::time::TimeRange;

/// More ranges of one family's qualifiers are replaced by their hull.
const MAX_RANGES: usize = 64;
const ALL_VERSIONS: u32 = u32::MAX;

impl Filter {
    /// A read of `ranges` on which the filter has the same output as on whole rows.
    #[must_use]
    pub fn read_spec(&self, table: &Table, ranges: Vec<KeyRange>) -> ReadSpec {
        let timestamps = self.leading_timestamps().filter(|range| !range.is_empty()).unwrap_or(TimeRange::ALL);
        let versions = self.versions(ALL_VERSIONS, timestamps);
        let cells_per_column = if versions == ALL_VERSIONS { 0 } else { versions };
        ReadSpec { ranges, columns: self.columns(table), timestamps, cells_per_column, ..ReadSpec::default() }
    }

    fn selects_columns(&self) -> bool {
        matches!(self, Self::Family(_) | Self::Qualifier(_) | Self::ColumnRange(..))
    }

    /// A range of timestamps that applies before any node looks at more than one cell.
    fn leading_timestamps(&self) -> Option<TimeRange> {
        match self {
            Self::Timestamps(range) => Some(*range),
            Self::Chain(list) => list.iter().find(|filter| !filter.selects_columns())?.leading_timestamps(),
            _ => None,
        }
    }

    /// The newest cells of each column that determine the first `wanted` output cells of each column.
    fn versions(&self, wanted: u32, pushed: TimeRange) -> u32 {
        match self {
            Self::Chain(list) => list.iter().rfold(wanted, |wanted, filter| filter.versions(wanted, pushed)),
            Self::Interleave(list) => list.iter().map(|filter| filter.versions(wanted, pushed)).max().unwrap_or(1),
            Self::Condition { predicate, then, otherwise } => {
                predicate.versions(1, pushed).max(then.versions(wanted, pushed)).max(otherwise.versions(wanted, pushed))
            }
            Self::BlockAll => 1,
            Self::ColumnLimit(count) => wanted.min(*count),
            Self::RowLimit(count) => *count,
            Self::Timestamps(range) if *range == pushed => wanted,
            Self::PassAll | Self::RowKey(_) | Self::Sample(_) | Self::StripValue | Self::Label(_) => wanted,
            Self::Family(_) | Self::Qualifier(_) | Self::ColumnRange(..) => wanted,
            Self::Sink | Self::RowOffset(_) | Self::Timestamps(_) => ALL_VERSIONS,
            Self::Value(_) | Self::ValueRange(_) | Self::ValueBitmask(_) => ALL_VERSIONS,
        }
    }

    fn columns(&self, table: &Table) -> Columns {
        if self.count(Self::selects_columns) == 0 {
            return Columns::All;
        }
        let of_family = |family: &Family| stored_ranges(table, family, self.qualifiers(&family.name, vec![KeyRange::ALL]));
        let mut ranges: Vec<_> = table.families.iter().filter(|family| !family.hidden).flat_map(of_family).collect();
        ranges.sort_by(|a, b| (a.family, &a.start).cmp(&(b.family, &b.start)));
        Columns::Ranges(ranges)
    }

    /// The qualifiers of a family that determine the output in the `wanted` ones.
    fn qualifiers(&self, family: &str, wanted: Vec<KeyRange>) -> Vec<KeyRange> {
        let within = |bounds: &KeyRange| wanted.iter().filter_map(|range| range.intersect(bounds)).collect();
        match self {
            Self::Chain(list) => list.iter().rfold(wanted, |wanted, filter| filter.qualifiers(family, wanted)),
            Self::Interleave(list) => union(list.iter().flat_map(|filter| filter.qualifiers(family, wanted.clone())).collect()),
            Self::Condition { predicate, then, otherwise } => {
                let tested = predicate.qualifiers(family, vec![KeyRange::ALL]);
                union([tested, then.qualifiers(family, wanted.clone()), otherwise.qualifiers(family, wanted)].concat())
            }
            Self::Family(pattern) if pattern.matches(family.as_bytes()) => wanted,
            Self::ColumnRange(name, range) if name == family => within(range),
            Self::BlockAll | Self::Family(_) | Self::ColumnRange(..) => Vec::new(),
            Self::Qualifier(pattern) => within(&pattern.literal().map_or(KeyRange::ALL, KeyRange::single)),
            Self::Sink | Self::RowOffset(_) | Self::RowLimit(_) => vec![KeyRange::ALL],
            Self::PassAll | Self::RowKey(_) | Self::Sample(_) | Self::StripValue | Self::Label(_) | Self::ColumnLimit(_) => wanted,
            Self::Timestamps(_) | Self::Value(_) | Self::ValueRange(_) | Self::ValueBitmask(_) => wanted,
        }
    }
}

/// Sorted, disjoint ranges that cover `ranges`.
fn union(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    let wants_hull = ranges.len() > MAX_RANGES;
    ranges.sort_by(|a, b| a.start.cmp(&b.start));
    ranges.dedup_by(|next, last| {
        let joins = wants_hull || last.end.as_ref().is_none_or(|end| next.start <= *end);
        if joins {
            last.end = last.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
        }
        joins
    });
    ranges
}

/// The stored qualifiers of the declared and undeclared columns in `ranges`.
fn stored_ranges(table: &Table, family: &Family, ranges: Vec<KeyRange>) -> Vec<ColumnRange> {
    if ranges == [KeyRange::ALL] {
        return vec![ColumnRange::family(family.id)];
    }
    let is_wanted = |qualifier: &str| ranges.iter().any(|range| range.contains(qualifier.as_bytes()));
    let declared = table.columns.iter().filter(|column| column.family == family.id && is_wanted(&column.qualifier));
    let mut stored: Vec<_> = declared.map(|column| ColumnRange::column(family.id, &column.stored())).collect();
    let named = |qualifier| StoredQualifier::Named(qualifier).encode();
    stored.extend(ranges.into_iter().map(|range| ColumnRange { family: family.id, start: named(range.start), end: range.end.map(named) }));
    stored
}
