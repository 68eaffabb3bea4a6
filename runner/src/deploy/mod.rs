//! TODO-DOC

pub(crate) mod apply;
pub(crate) mod bounds_check;
pub(crate) mod cost_estimate;
pub(crate) mod environments;
pub(crate) mod lint_and_test;
pub(crate) mod preview;
pub(crate) mod seeds;
pub mod unit_tests;
