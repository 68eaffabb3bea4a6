//! Response types of the REST API that clients deserialize. Those that describe derived tables are in [`operations::api`].

pub use crate::rest::routes::admin::StartedProcedure;
pub use crate::rest::routes::admin::backups::{ClusterBackups, RestorableRange};
pub use crate::rest::routes::admin::lost_wal::LostWal;
pub use crate::rest::routes::auth::session::CallerInfo;
pub use crate::rest::routes::connectors::Connectors;
pub use crate::rest::routes::environments::{Diff, Environments};
pub use crate::rest::routes::ingest::packed::PackedLayout;
pub use crate::rest::routes::ingest::{Ingested, LineError};
pub use crate::rest::routes::privacy::Erasures;
