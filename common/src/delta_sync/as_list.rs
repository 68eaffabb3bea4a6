//! A `#[serde(with = "…")]` adapter that serializes a map of keyed items as a list. This allows keys that are not strings in JSON.

use super::Keyed;
use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Writes the items by key.
///
/// # Errors
/// The serializer's.
pub fn serialize<T: Keyed + Clone + Serialize, S: Serializer>(items: &OrdMap<T::Key, T>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(items.values())
}

/// Reads items back, in any order.
///
/// # Errors
/// The deserializer's.
pub fn deserialize<'de, T: Keyed + Clone + Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<OrdMap<T::Key, T>, D::Error> {
    Ok(Vec::<T>::deserialize(from)?.into_iter().map(|item| (item.key(), item)).collect())
}
