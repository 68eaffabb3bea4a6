//! Operators and functions whose inputs are whole vectors.

pub(crate) mod aggregate;
pub(crate) mod binary;
pub(crate) mod histogram;
pub(crate) mod join;
pub(crate) mod pointwise;
pub(crate) mod rank;
pub(crate) mod relabel;
pub(crate) mod sets;
