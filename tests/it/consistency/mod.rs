//! Consistency under random faults: processes are killed and paused while tablets move, split and merge.
//!
//! `STELE_FAULT_SECONDS` sets the duration of a run. `STELE_FAULT_SEED` repeats a run's faults.

mod history;
mod linearizability;
mod linked_list;
mod rings;
