//! Health checks: rules that turn a snapshot of the cluster into a list of problems, each with advice.
//!
//! - `sources` takes the snapshot, which `facts` defines. It is the only part that does I/O.
//! - `process_rules` checks masters, tablet servers and gateways.
//! - `storage_rules` checks for damaged objects and full disks.
//! - `table_rules` checks tablets, procedures and derived tables.
//! - `connector_rules` checks sources and exports.
//! - `backup_rules` checks cluster backups.
//! - `item` defines a problem, and orders and bounds the list.

mod backup_rules;
mod connector_rules;
mod facts;
mod item;
mod process_rules;
mod sources;
mod storage_rules;
mod table_rules;
#[cfg(test)]
mod tests;

pub use facts::{Facts, is_responsive};
pub use item::Attention;
pub use sources::gather;

/// Applies all rules. The most severe problems come first.
pub fn evaluate(facts: &Facts) -> Vec<Attention> {
    let mut found = Vec::new();
    process_rules::check(facts, &mut found);
    storage_rules::check(facts, &mut found);
    table_rules::check(facts, &mut found);
    connector_rules::check(facts, &mut found);
    backup_rules::check(facts, &mut found);
    item::bounded(found)
}
