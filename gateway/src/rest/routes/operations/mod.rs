//! Monitoring routes: the read-only views of the cluster that the console and `stele admin` show.
//!
//! Masters serve them too. The data comes from the local catalog and from the master leader, never from a tablet server.
//!
//! - `summary` serves the overview, and `attention` finds the problems that it lists.
//! - `processes` describes this process and the gateways, and `statistics` what processes report.
//! - `query_history` lists recent and slow SQL queries.
//! - `table_list` lists tables with their size and load.
//! - `traffic` serves the history of rates and latencies.
//! - `heat` serves the heat map and the hot keys.
//! - `keys` decodes row keys for display.
//! - `params` parses query parameters, `leader` queries the leader, and `response` encodes responses.

mod attention;
mod heat;
mod keys;
#[cfg(test)]
mod keys_tests;
mod leader;
mod params;
mod processes;
mod query_history;
mod response;
mod statistics;
mod summary;
mod table_list;
mod traffic;

pub use heat::{__path_heat_map, __path_hot_keys, heat_map, hot_keys};
pub use keys::DecodedKey;
pub use processes::{__path_gateways, __path_process, gateways, process};
pub use query_history::{__path_query_history, query_history};
pub use response::json_off_thread;
pub use statistics::{ProcessResources, ServerStatistics, StageWorkerState};
pub use summary::{__path_overview, overview};
pub use table_list::{__path_table, __path_tables, table, tables};
pub use traffic::{__path_history, history};
