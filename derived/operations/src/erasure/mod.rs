//! Erasure: removes the data of subjects from all tables, and from the files that held it.
//!
//! A request only adds keyed hashes to the ledger. One gateway at a time then executes the procedure, whose steps are idempotent.
//!
//! - `request` validates and records a request.
//! - `receipt` stores the progress and the result of an erasure.
//! - `worker` elects the executing gateway, and releases quarantined tables.
//! - `unchecked` applies the ledger to tables that got their subject after an erasure.
//! - `missed` has tables checked again after this gateway has missed an erasure.
//! - `restored` applies the ledger to a cluster that was restored from a backup.
//! - `procedure` runs the steps in order.
//! - `scope` finds the affected tables.
//! - `raw_rows` and `derived_rows` delete the rows of erased subjects. `histogram_rows` finds those that row reads omit.
//! - `propagation` waits until a derived table has been recomputed.
//! - `exports` waits until other databases have the deletes.
//! - `remains` lists the data that an erasure cannot remove, and `dead_letters` finds the letters among it.
//! - `former_readers` lists the derived tables whose old versions may come from an affected table.
//! - `metrics` exports the state of erasures.

mod copies;
mod dead_letters;
mod derived_rows;
mod exports;
mod former_readers;
mod histogram_rows;
mod metrics;
mod missed;
mod procedure;
mod propagation;
mod raw_rows;
mod receipt;
mod remains;
mod request;
mod restored;
mod scope;
mod unchecked;
mod worker;

pub use receipt::{ErasedTable, Erasure, ErasureState, Remainder, find, list};
pub use request::{ErasureRequest, request};
pub(crate) use scope::declares_subject;
pub use unchecked::wait_for_ledger;
pub use worker::run;
