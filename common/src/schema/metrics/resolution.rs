//! Resolutions of roll-ups: their keys in a retention, and the names of their tables.

use crate::time::{DAY_MICROS, Micros};
use std::fmt;
use std::str::FromStr;

const MINUTE: i64 = 60_000_000;
const HOUR: i64 = 60 * MINUTE;

/// The time that one roll-up covers: minutes that divide an hour, or hours that divide a day. Finer ones sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resolution(i64);

impl Resolution {
    /// One UTC hour.
    pub const HOURLY: Self = Self(HOUR);
    /// One UTC day.
    pub const DAILY: Self = Self(DAY_MICROS);

    /// The length of an interval.
    #[must_use]
    pub const fn micros(self) -> i64 {
        self.0
    }

    /// The start of the interval that contains `time`.
    #[must_use]
    pub fn floor(self, time: Micros) -> Micros {
        Micros(time.0.saturating_sub(time.0.rem_euclid(self.0)))
    }

    /// The first start of an interval from `time` on. [`Micros::MIN`] stays as it is.
    #[must_use]
    pub fn ceil(self, time: Micros) -> Micros {
        let floor = self.floor(time);
        if floor == time { time } else { Micros(floor.0.saturating_add(self.0)) }
    }

    /// The window in which its roll-ups are computed, and in which their samples expire.
    #[must_use]
    pub fn window(self) -> Self {
        if self <= Self::HOURLY { Self::HOURLY } else { Self::DAILY }
    }

    /// The name of the roll-up of `table`.
    #[must_use]
    pub fn table_name(self, table: &str) -> String {
        format!("{table}_{self}")
    }

    /// The inverse of [`Self::table_name`].
    #[must_use]
    pub fn split_name(rollup: &str) -> Option<(&str, Self)> {
        let (table, suffix) = rollup.rsplit_once('_')?;
        Self::parse(suffix).filter(|resolution| resolution.to_string() == suffix).map(|resolution| (table, resolution))
    }

    fn parse(text: &str) -> Option<Self> {
        let scaled = |(unit, micros): (char, i64)| Some(i64::from(text.strip_suffix(unit)?.parse::<u16>().ok()?) * micros);
        let micros = match text {
            "hourly" => HOUR,
            "daily" => DAY_MICROS,
            _ => [('m', MINUTE), ('h', HOUR), ('d', DAY_MICROS)].into_iter().find_map(scaled)?,
        };
        (micros > 0 && (HOUR % micros == 0 || (micros % HOUR == 0 && DAY_MICROS % micros == 0))).then_some(Self(micros))
    }
}

impl FromStr for Resolution {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).ok_or_else(|| {
            format!("'{text}' is no resolution: write raw, hourly, daily, minutes that divide an hour (5m) or hours that divide a day (6h)")
        })
    }
}

impl fmt::Display for Resolution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::HOURLY => f.write_str("hourly"),
            Self::DAILY => f.write_str("daily"),
            Self(micros) if micros < HOUR => write!(f, "{}m", micros / MINUTE),
            Self(micros) => write!(f, "{}h", micros / HOUR),
        }
    }
}
