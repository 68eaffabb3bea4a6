//! TODO-DOC

pub(super) mod changed_times;
pub(super) mod key_samples;
pub(super) mod point;
pub(super) mod scan;
