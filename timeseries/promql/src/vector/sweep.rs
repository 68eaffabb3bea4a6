//! A sweep line over several series. A series costs time only from its first value to its last.

use super::points::{Cursor, Points, Value};
use std::cmp::Reverse;

/// The values at one step, each with the position of its series, in that order.
type Column = Vec<(usize, Value)>;

pub(crate) struct Sweep<'a> {
    /// The first step and the position of the series that have not begun, the earliest last.
    waiting: Vec<(usize, usize, &'a Points)>,
    active: Vec<(usize, Cursor<'a>)>,
    column: Column,
}

impl<'a> Sweep<'a> {
    pub fn new(series: impl Iterator<Item = &'a Points>) -> Self {
        let mut waiting: Vec<_> = series.enumerate().filter_map(|(at, points)| Some((points.steps().next()?, at, points))).collect();
        waiting.sort_unstable_by_key(|(first, position, _)| Reverse((*first, *position)));
        Self { waiting, active: Vec::new(), column: Vec::new() }
    }

    /// The next step at which any series has a value. The caller may change the column.
    pub fn advance(&mut self) -> Option<(usize, &mut Column)> {
        let upcoming = self.active.iter().filter_map(|(_, cursor)| cursor.next_step());
        let (step, known) = (upcoming.chain(self.waiting.last().map(|series| series.0)).min()?, self.active.len());
        while let Some((_, position, points)) = self.waiting.pop_if(|series| series.0 == step) {
            self.active.push((position, points.iter()));
        }
        if self.active.len() > known {
            self.active.sort_by_key(|(position, _)| *position);
        }
        self.column.clear();
        self.active.retain_mut(|(position, cursor)| {
            if cursor.next_step() == Some(step) {
                self.column.extend(cursor.next().map(|(_, value)| (*position, value)));
            }
            cursor.next_step().is_some()
        });
        Some((step, &mut self.column))
    }
}
