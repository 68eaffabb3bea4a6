//! Incremental view maintenance: turns the changes of a query's inputs into the changes of its result.
//!
//! A [`DeltaPlan`] is an operator tree that is made from an optimized plan. A *step* evaluates it on small relations in memory. It reads
//! the changes of the inputs, looks up the rows that they join, and reads stored state. The crate knows no cluster.
//!
//! - `plan`: the entry points. `inputs`: what a step reads. `budget`: its limits.
//! - `weighted`: rows with signed weights. `probe`: the keys of a lookup. `rows`: rows as comparable bytes.
//! - `prepare`: makes a plan's result repeatable. `lower`: turns it into a `tree` of operators.
//! - `eval`: the delta rules and lookups. `upstream`: what an operator asks of its inputs. `recompute`: operators on whole groups.
//! - `cost`: chooses the way of a lookup. `provenance`: passes its keys through projections. `stack`: recursion over deep plans.
//! - `clock`: `now()` as an input. `threshold`: where a comparison flips. `spans`: the ranges of a lookup.
//! - [`keys`]: infers the unique key of a query's result.
//! - `state`: the operators that keep rows between steps. `layout`: chooses them. `rebuild`: computes that state from all rows.
//! - `windows`: the plans of tables with windows. `window_scope`: the windows of a run, and the keys of their state.

mod budget;
mod clock;
mod cost;
mod error;
mod eval;
mod inputs;
pub mod keys;
mod layout;
mod lower;
mod plan;
mod prepare;
mod probe;
mod provenance;
mod rebuild;
mod recompute;
mod rows;
mod spans;
mod stack;
mod state;
#[cfg(test)]
mod tests;
mod threshold;
mod tree;
mod upstream;
mod weighted;
mod window_scope;
mod windows;

pub use budget::Budget;
pub use clock::{only_copies_clock, with_clock};
pub use error::{Abandoned, Unsupported};
pub use inputs::{Access, AccessPaths, ClockMove, Inputs, Lookup, Path};
pub use layout::Layout;
pub use plan::{DeltaPlan, OpenStep, Step, WantedIndex};
pub use rebuild::MAX_COPIED_ROWS;
pub use state::{InputCache, MemoryState, Rebuild, StateCache, StateEdit, StateEdits, StateEntry, StateReader, is_intact};
pub use weighted::Weighted;
pub use window_scope::{WindowScope, WindowTime, state_of};
