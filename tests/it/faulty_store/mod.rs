//! Behaviour on an object store that fails, is slow, is misconfigured, or lacks conditional writes.

mod credentials;
mod encryption;
mod slow_store;
mod unsound_store;
