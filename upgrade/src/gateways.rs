//! The check of a gateway's release, for client commands.

use common::{Error, Result};

/// The oldest release whose REST API has all that client commands use.
const OLDEST: (u32, u32) = (0, 4);

/// Checks the `version` that the gateway at `url` reports.
///
/// # Errors
/// `FailedPrecondition` if it is too old, with the upgrade step.
pub fn check_gateway(url: &str, version: &str) -> Result<()> {
    let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    if numbers.next().zip(numbers.next()).is_none_or(|found| found >= OLDEST) {
        return Ok(());
    }
    let (major, minor) = OLDEST;
    Err(Error::refused(format!(
        "the gateway at {url} runs release {version}, and this command needs {major}.{minor}.0 or later: upgrade the cluster, or use \
         the `stele` of that release"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_release_before_the_oldest_is_refused() {
        for (version, is_accepted) in [("0.3.0", false), ("0.4.0", true), ("0.10.1", true), ("1.0.0-rc.1", true), ("", true)] {
            assert_eq!(check_gateway("http://g", version).is_ok(), is_accepted, "{version}");
        }
    }
}
