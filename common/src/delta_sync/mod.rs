//! Delta synchronization of keyed lists, such as tablet reports, tablet assignments and the catalog.
//!
//! - [`VersionedMap`] is the source. It versions its changes and returns the delta since a given version.
//! - [`Replica`] is the receiver. It applies a delta that starts at or before its own version, and rejects any other.
//! - [`Changes`] is the delta.
//! - [`as_list`] serializes a map of [`Keyed`] items as a list.
//!
//! A lost message leaves a replica stale, but never wrong. The replica reports its version periodically, and the source sends what
//! is missing. The source sends the whole list if its history does not reach back that far.
//!
//! A delta holds the newest value of every key touched since its base, not the difference between two states. It is therefore
//! idempotent, and a replica that is ahead of the base can apply it too.

pub mod as_list;
mod changes;
mod replica;
#[cfg(test)]
mod tests;
mod versioned_map;

pub use changes::{Changes, Keyed, Part};
pub use replica::{Gap, Replica};
pub use versioned_map::VersionedMap;
