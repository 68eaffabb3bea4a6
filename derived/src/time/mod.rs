//! TODO-DOC

pub mod schedule;
pub mod window;
