//! Support for PostgreSQL clients: the text forms of values, session time zones, and the types that PostgreSQL gives to columns.

pub use crate::frames::has_computed_offset;
pub use crate::functions::{jsonb_text, numeric_text};
pub use crate::numeric::{IntegerType, float_text, integer_type, parse_float};
pub use crate::temporal::client::interval_style::with_iso_intervals;
pub use crate::temporal::client::text::{
    SessionZone, date_text, interval_text, iso_interval_text, parse_date, parse_interval, parse_time, parse_timestamp, time_text,
    timestamp_text,
};
pub use crate::temporal::{is_local_time, is_wall_clock, localize};
