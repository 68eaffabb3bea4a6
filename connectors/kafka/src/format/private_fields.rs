//! The guard of private fields: compares a value's schema with the other versions of its record type.
//!
//! A field may be a renamed private one if it has that field's Protobuf number, or if no version has both of them.

use super::shape::Fields;
use std::collections::{BTreeMap, BTreeSet};

/// The record types, and the forms of one record, that are remembered. Further ones are only compared with these.
const MAX_REMEMBERED: usize = 1_000;

/// Finds the fields of the record at a path of one schema.
pub(super) type Lookup<'a> = &'a dyn Fn(&[String]) -> Option<Fields>;

#[derive(Default)]
pub(super) struct PrivateFields {
    /// The private paths, and those of the records that contain them.
    paths: BTreeSet<Vec<String>>,
    /// By the name of the root type and one of `paths`: the known forms of the record that has its last field.
    forms: BTreeMap<(String, Vec<String>), BTreeSet<Fields>>,
}

impl PrivateFields {
    pub fn new(private: &[Vec<String>]) -> Self {
        let paths = private.iter().flat_map(|path| (1..=path.len()).map(move |length| path[..length].to_vec())).collect();
        Self { paths, forms: BTreeMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Remembers a version of the type `root`.
    pub fn add(&mut self, root: &str, fields_at: Lookup<'_>) {
        for path in &self.paths {
            let Some((name, parent)) = path.split_last() else { continue };
            let Some(fields) = fields_at(parent).filter(|fields| fields.contains_key(name)) else { continue };
            if self.forms.len() < MAX_REMEMBERED * self.paths.len() {
                let forms = self.forms.entry((root.to_owned(), path.clone())).or_default();
                forms.extend((forms.len() < MAX_REMEMBERED).then_some(fields));
            }
        }
    }

    /// Says why a version cannot be stored. `mentioned` are the names in the source file, whose author has judged those fields.
    pub fn obstacle(&self, root: &str, fields_at: Lookup<'_>, mentioned: &BTreeSet<String>) -> Option<String> {
        self.paths.iter().find_map(|path| {
            let ((name, parent), forms) = (path.split_last()?, self.forms.get(&(root.to_owned(), path.clone()))?);
            let fields = fields_at(parent)?;
            let is_private = |other: &String| self.paths.contains(&[parent, std::slice::from_ref(other)].concat());
            let (other, _) = fields.iter().filter(|(other, _)| !is_private(other)).find(|(other, number)| match number {
                Some(_) => forms.iter().any(|form| form.get(name) == Some(*number)),
                None => !fields.contains_key(name) && !mentioned.contains(*other) && forms.iter().all(|form| !form.contains_key(*other)),
            })?;
            let remedy = if fields[other].is_some() { "exclude, hash or tag it" } else { "declare or exclude it" };
            Some(format!("the field '{other}' may be the private field '{}' under another name: {remedy}", path.join(".")))
        })
    }
}
