//! Series collisions: finds the points of different resources that would be stored in one series.

use super::attributes::{Labels, Resource};
use crate::collector::{Checked, invalid};
use crate::error::quoted;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// The resource that first wrote each series of a request.
#[derive(Default)]
pub struct Collisions {
    hasher: RandomState,
    /// For each resource, the names of its attributes with the hashes of their values.
    resources: Vec<Vec<(String, u64)>>,
    /// The index of a resource, by the hash of a series and a time.
    writers: HashMap<u64, usize>,
}

impl Collisions {
    /// The following points belong to this resource.
    pub fn begin(&mut self, resource: &Resource<'_>) {
        self.resources.push(resource.attributes.iter().map(|(key, value)| ((*key).to_owned(), self.hasher.hash_one(value))).collect());
    }

    /// Rejects a point that would overwrite one of another resource. Without an `instance`, resources may not share a series at all.
    pub fn check(&mut self, name: &str, labels: &Labels<'_>, time: i64) -> Checked<()> {
        // The attributes of one instance change over time, such as its process id.
        let (time, current) = (labels.contains_key("instance").then_some(time), self.resources.len() - 1);
        let first = *self.writers.entry(self.hasher.hash_one((name, labels, time))).or_insert(current);
        if first == current {
            return Ok(());
        }
        let (own, other) = (&self.resources[current], &self.resources[first]);
        let at = own.iter().zip(other).take_while(|(a, b)| a == b).count();
        match own.get(at).into_iter().chain(other.get(at)).min() {
            None => Ok(()),
            Some((key, _)) => Err(invalid(format!(
                "resources that differ in the attribute {} write the same series; add it to promote_resource_attributes",
                quoted(key.as_bytes())
            ))),
        }
    }
}
