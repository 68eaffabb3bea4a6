//! The data formats of `COPY`: text, CSV and binary.
//!
//! `format` has the options and quotes output. `reader` splits input into rows and fields.

mod format;
mod reader;
#[cfg(test)]
mod tests;

pub(crate) use format::{BINARY_HEADER, BINARY_TRAILER, Format, Header, Kind};
pub(crate) use reader::{Fields, Reader};
