//! Exit codes: 0 for success, 1 for an error, and 2 for changes or findings.

/// Something was changed, or something was found that is to be done.
pub const CHANGES: u8 = 2;
