//! The guard of tables that definitions read.

use crate::state::ClusterState;
use common::ids::TableId;
use common::schema::Table;
use common::{Error, Result};

/// Refuses a table that a definition reads.
pub(crate) fn check_unread(state: &ClusterState, table: &Table) -> Result<()> {
    let name = &table.name;
    let follows = |reader: TableId| state.derived.get(&reader).is_some_and(|d| d.inputs.iter().any(|f| f.input == table.id));
    let readers: Vec<_> = state.definitions.iter().filter(|(_, d)| follows(d.table)).map(|(n, _)| n.as_str()).collect();
    if !readers.is_empty() {
        return Err(Error::refused(format!("table '{name}' is read by {}: remove those definitions first", readers.join(", "))));
    }
    Ok(())
}
