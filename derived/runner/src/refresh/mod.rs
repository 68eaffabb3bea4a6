//! Refresh methods: a run goes in, and the [`Method`] by which it computes and replaces rows comes out.
//!
//! `choice` is the only module that lists the methods, and `policy` has its cost model, to which `window_policy` adds that of windows.
//! `step` applies a delta. Every other method recomputes rows from the SQL, behind the interface in `method`:
//!
//! - `prefixes`: the rows whose first key part a change can reach.
//! - `windows`: all rows of some windows.
//! - `appended`: the rows that new input rows give.
//! - `keys`: the rows whose key a change can reach.
//! - `inferred_keys`: the same for a table that declares no key. `key_layout` infers one.
//! - `whole`: all rows of a table without windows. `rebuilt` computes them by a delta plan.

mod appended;
mod choice;
mod facts;
mod inferred_keys;
mod key_layout;
mod keys;
mod method;
mod policy;
mod prefixes;
mod prepare;
mod reason;
mod rebuilt;
mod step;
mod ticks;
mod whole;
mod window_policy;
mod windows;

pub use appended::appended_before;
pub use facts::record_cost;
pub use key_layout::{inferred_key, laid_out, stored as stored_layout};
pub use method::{Refresh, Size};
pub use prepare::{Preparation, Prepared};
pub use reason::Reason;
pub use rebuilt::Rebuilt;
pub use step::{DeltaPlans, Stepped, stamp_of};
pub use ticks::{next_tick, record_times};
pub use whole::Whole;
pub use windows::Windows;
