//! Distributed execution: cuts a large plan into stages, and runs their tasks on the stage workers beside the tablet servers.
//!
//! A logical plan goes in, and record batches come out. This is the only module that uses `datafusion-distributed`, which carries
//! plans and batches between processes. See `docs/design/distributed-execution.md`.
//!
//! - Entry points: `statement` runs a query, `explain` describes one, and `attempts` retries it. `coordinator` runs one plan once.
//! - Planning: `tasks` is the session setting, and `placement` picks the workers. `prepare` plans for them, with exact float sums.
//!   `pieces` cuts large tablets, `split` cuts a plan into the nodes of `stage`, and `verify` checks that each stage survives `codec`.
//! - Execution: `transport` connects the processes, `worker` is the gRPC service, and `task` runs a plan inside it.
//!   `batch_size` fits their batches to the width of the rows, `sort_input` enlarges them for sorts, and `preemption` makes
//!   their operators yield.
//! - `failure` recognizes the errors that a retry may overcome, and `report` sums up what the tasks did.

mod attempts;
mod batch_size;
mod codec;
mod coordinator;
mod explain;
mod failure;
mod pieces;
mod placement;
mod preemption;
mod prepare;
mod report;
mod sort_input;
mod split;
mod stage;
mod statement;
mod task;
mod tasks;
mod transport;
mod verify;
mod worker;

pub(crate) use attempts::Prepared;
pub use codec::CodecFactory;
pub use coordinator::{Coordinator, Execution};
use datafusion::physical_plan::ExecutionPlan;
pub(crate) use pieces::{cut_tablets, cuts_tablets};
pub(crate) use prepare::{is_staged, wants_estimates};
pub use report::StageStats;
pub(crate) use statement::execute;
use std::sync::Arc;
pub use task::task_of;
pub use tasks::{Tasks, set_tasks};
pub use worker::stage_service;

type Plan = Arc<dyn ExecutionPlan>;
