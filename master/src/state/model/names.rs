//! Reserved names: rejects user tables in the `system` dataset.

use common::{Error, Result};
use protocol::environment;

/// The dataset of Stele's own tables.
const SYSTEM: &str = "system.";

/// Refuses names in the dataset of Stele's own tables.
///
/// # Errors
/// `InvalidArgument`.
pub(crate) fn check_dataset(name: &str) -> Result<()> {
    if environment::split(name).1.starts_with(SYSTEM) {
        return Err(Error::invalid(format!("table '{name}': the dataset 'system' belongs to Stele; choose another")));
    }
    Ok(())
}
