//! Behaviour on an object store that fails, is slow, or lacks conditional writes.

mod slow_store;
mod unsound_store;
