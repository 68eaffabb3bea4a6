//! The process's limit of open files (`RLIMIT_NOFILE`).

use crate::{Error, Result};

/// The soft limit is not raised beyond this. It is the default ceiling of Linux (`fs.nr_open`).
const MAX_OPEN_FILES: u64 = 1 << 20;

/// Raises the soft limit of open files to the hard limit, and returns the soft limit now in force. It never lowers it.
///
/// systemd and container runtimes start processes with a soft limit of 1,024, which sockets and cache files soon exceed.
///
/// # Errors
/// `Unavailable` if the system refuses. The previous limit stays in force.
pub fn raise_limit() -> Result<u64> {
    rlimit::increase_nofile_limit(MAX_OPEN_FILES)
        .map_err(|e| Error::unavailable(format!("cannot raise the limit of open files: {e}: raise it with `ulimit -n` or `LimitNOFILE`")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rlimit::Resource;

    #[test]
    fn a_low_soft_limit_is_raised() {
        let (_, hard) = Resource::NOFILE.get().unwrap();
        Resource::NOFILE.set(hard.min(1024), hard).unwrap();
        let raised = raise_limit().unwrap();
        assert_eq!(Resource::NOFILE.get().unwrap(), (raised, hard));
        assert!(raised > 1024 || raised == hard);
    }
}
