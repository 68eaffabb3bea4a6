//! Window scopes: the windows of a run, the window of a stored group, and the keys of a window's state.

use crate::error::{Abandoned, Result};
use common::key::KeyRange;
use common::time::{DAY_MICROS, Micros};
use common::version::RangeSet;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use std::fmt::Debug;
use std::sync::Arc;

/// The length of a window's start in the key of an entry.
pub(crate) const PREFIX_BYTES: usize = 8;
/// Every key of a plan without windows sorts before this one, and no window starts that early.
const END_OF_PLAIN_KEYS: [u8; 2] = [0, 1];

/// The windows of one run.
pub trait WindowScope: Debug + Send + Sync {
    /// The start of the window of a value of the time column. A date counts as its midnight.
    fn window_of(&self, time: Micros) -> Micros;

    /// Whether the run maintains the window with this start. `None` if a change there needs a rebuild.
    fn maintains(&self, start: Micros) -> Option<bool>;

    /// The starts of the windows that the run maintains, ascending.
    fn starts(&self) -> Vec<Micros>;
}

/// How the rows of a plan belong to windows.
#[derive(Clone, Copy, Debug)]
pub enum WindowTime {
    /// By the result column at this position.
    Column(usize),
    /// The plan is that of the one window with this start.
    Fixed(Micros),
}

/// How the groups of one aggregate belong to windows.
#[derive(Debug)]
pub(crate) struct WindowedGroups {
    /// Stands for the node in keys.
    pub number: usize,
    /// Its column is a group column, which comes last in keys.
    pub time: WindowTime,
    /// The type of that column.
    pub ty: DataType,
    pub scope: Arc<dyn WindowScope>,
}

impl WindowedGroups {
    /// The group column that has the time.
    pub fn column(&self) -> Option<usize> {
        if let WindowTime::Column(column) = self.time { Some(column) } else { None }
    }

    /// The window of a group, from bytes in Arrow's row format that end in its time. `None` for a null time.
    pub fn window_of(&self, encoded: &[u8]) -> Option<Micros> {
        if let WindowTime::Fixed(start) = self.time {
            return Some(start);
        }
        let micros = match &self.ty {
            DataType::Timestamp(unit, _) => {
                let [1, value @ ..] = *encoded.last_chunk::<9>()? else { return None };
                let value = i64::from_be_bytes(value) ^ i64::MIN;
                match unit {
                    TimeUnit::Second => value.saturating_mul(1_000_000),
                    TimeUnit::Millisecond => value.saturating_mul(1_000),
                    TimeUnit::Microsecond => value,
                    TimeUnit::Nanosecond => value / 1_000,
                }
            }
            _ => {
                let [1, days @ ..] = *encoded.last_chunk::<5>()? else { return None };
                i64::from(i32::from_be_bytes(days) ^ i32::MIN).saturating_mul(DAY_MICROS)
            }
        };
        Some(self.scope.window_of(Micros(micros)))
    }

    /// Whether a step changes this group.
    pub fn is_maintained(&self, encoded: &[u8]) -> Result<bool> {
        let maintained = self.window_of(encoded).and_then(|start| self.scope.maintains(start));
        maintained.ok_or_else(|| Abandoned::OverBudget("a change lies outside all windows".into()))
    }
}

/// The start of the keys of a window. A group without a time is in no [`state_of`].
pub(crate) fn prefix(start: Option<Micros>) -> [u8; PREFIX_BYTES] {
    (start.unwrap_or(Micros::MAX).0 ^ i64::MIN).to_be_bytes()
}

/// The sorted key ranges that hold the state of some windows, and any state from before the table had windows.
#[must_use]
pub fn state_of(windows: &RangeSet) -> Vec<KeyRange> {
    let key = |at: Micros| prefix(Some(at)).to_vec().max(END_OF_PLAIN_KEYS.to_vec());
    let ranges = windows.ranges().iter().map(|(start, end)| KeyRange::new(key(*start), Some(key(*end).into())));
    [KeyRange::new(Vec::new(), Some(END_OF_PLAIN_KEYS.to_vec().into()))].into_iter().chain(ranges).collect()
}
