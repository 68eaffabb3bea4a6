//! Commands that monitor and control deployed tables.
//!
//! - `audit`: runs data tests on published rows.
//! - `backfill`: recomputes time ranges.
//! - `control`: defines the operator commands, and runs `invalidate`, `cancel`, `pause` and `resume`.
//! - `runs`: the run history.
//! - `status`: the freshness of tables.
//! - `verify`: checks stored rows for damage.

pub(super) mod audit;
pub(super) mod backfill;
pub(super) mod control;
pub(super) mod runs;
pub(super) mod status;
pub(super) mod verify;
