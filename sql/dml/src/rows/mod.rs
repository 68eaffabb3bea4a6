//! The rows of a table.
//!
//! `target` turns the values of a statement into mutations. `image` applies mutations to stored rows, and `batch` converts those to Arrow.

mod batch;
mod image;
mod target;

pub(crate) use batch::{batch_of, keys_of, overlay_of};
pub(crate) use image::whole;
pub(crate) use image::{applied, position};
pub use target::Target;
pub(crate) use target::{Values, is_relational};
