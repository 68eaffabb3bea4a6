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
mod inferred_keys;
mod key_layout;
mod keys;
mod method;
mod policy;
mod prefixes;
mod rebuilt;
mod step;
mod whole;
mod window_policy;
mod windows;

pub use appended::appended_before;
pub use choice::{Chooser, Method, record_cost};
pub use key_layout::{inferred_key, laid_out, stored as stored_layout};
pub use method::{Refresh, Size};
pub use prefixes::PATH_LABEL as PREFIX_LABEL;
pub use rebuilt::Rebuilt;
pub use step::{DeltaPlans, PATH_LABEL as DELTA_LABEL, REPAIR_REASON, Stepped, stamp_of};
pub use whole::Whole;
pub use windows::Windows;
