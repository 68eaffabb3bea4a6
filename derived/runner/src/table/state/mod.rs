//! Delta state as hidden rows of the result table, so that it is staged, published, cloned and backed up with the result.
//!
//! A state row's key is [`protocol::catalog::STATE_PREFIX`] and the key of a [`delta::StateEntry`]. Its one cell holds the entry's value.
//! The rows sort before the window records. The catalog has their size, and tells for which plan they are valid.
//!
//! - `rows` converts between entries, rows and edits.
//! - `reader` serves the state to a step.
//! - `writer` replaces or deletes the state.

mod overlay;
mod reader;
mod rows;
mod writer;

pub use overlay::Overlay;
pub use reader::{StoredState, exists, is_sound};
pub use rows::{Edits, Size, read};
pub use writer::{Replaced, StateWriter};
