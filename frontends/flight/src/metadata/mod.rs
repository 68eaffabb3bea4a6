//! The metadata commands.
//!
//! - `objects` lists the datasets and tables that the caller may read, and `keys` their keys.
//! - `server` has the server's capabilities, and `types` its column types.

mod keys;
mod objects;
mod server;
mod types;

use crate::call::unsupported;
use crate::encode::failed;
use arrow::array::RecordBatch;
use arrow_flight::sql::Command;
use common::Result;
use gateway::frontend::Frontend;

pub fn read(frontend: &Frontend, command: Command) -> Result<RecordBatch> {
    let batch = match command {
        Command::CommandGetSqlInfo(command) => server::info(command),
        Command::CommandGetXdbcTypeInfo(command) => types::info(command),
        Command::CommandGetCatalogs(command) => objects::catalogs(command),
        Command::CommandGetDbSchemas(command) => objects::datasets(command, &objects::readable(frontend)),
        Command::CommandGetTables(command) => objects::tables(command, &objects::readable(frontend)),
        Command::CommandGetTableTypes(command) => objects::table_types(command),
        Command::CommandGetPrimaryKeys(command) => keys::primary(&command, &objects::readable(frontend)),
        Command::CommandGetExportedKeys(_) | Command::CommandGetImportedKeys(_) | Command::CommandGetCrossReference(_) => {
            Ok(keys::foreign())
        }
        other => return Err(unsupported(&other)),
    };
    batch.map_err(failed)
}
