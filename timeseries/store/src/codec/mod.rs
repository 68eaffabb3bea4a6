//! Lossless codecs for columns of integers and floats. All integer arithmetic wraps.

pub(crate) mod array;
pub(crate) mod bits;
pub(crate) mod composites;
pub(crate) mod decimal;
mod factor;
pub(crate) mod floats;
pub(crate) mod integers;
mod predictor;
mod rice;
pub(crate) mod rollups;
