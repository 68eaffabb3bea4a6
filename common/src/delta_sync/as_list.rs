//! For `#[serde(with = "…")]`: a map of keyed items, written as the list of them. So a key need not be text where text is wanted.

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
