//! The renamed fields of a topic's Avro records. Only a later schema says that a field of an older message has another name.

use crate::registry::Registry;
use connector_api::Result;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// The newest versions of a subject whose aliases count.
pub(super) const MAX_VERSIONS: i64 = 100;

#[derive(Default)]
pub(super) struct Aliases {
    /// A record's name without its namespace, an old name of one of its fields, and the new name.
    renames: BTreeSet<(String, String, String)>,
    /// The last version that was read of each subject.
    versions: BTreeMap<String, i64>,
}

impl Aliases {
    /// Reads the versions of a subject that are new since the last call.
    pub fn load(&mut self, registry: &Registry, subject: &str) -> Result<()> {
        let Some(latest) = registry.version(subject, "latest")? else { return Ok(()) };
        let (last, known) = (latest.version.unwrap_or(1), self.versions.get(subject).copied().unwrap_or(0));
        if last <= known {
            return Ok(());
        }
        let first = known.max(last - MAX_VERSIONS) + 1;
        let earlier = (first..last).map(|version| registry.version(subject, &version.to_string()));
        for found in earlier.chain([Ok(Some(latest))]) {
            let Some(found) = found?.filter(|found| found.kind.as_deref().is_none_or(|kind| kind == "AVRO")) else { continue };
            registry.references(&found)?.iter().for_each(|(_, text)| self.add(text));
            self.add(&found.schema);
        }
        self.versions.insert(subject.to_owned(), last);
        Ok(())
    }

    /// Notes the aliases in the text of a schema.
    pub fn add(&mut self, text: &str) {
        self.collect(&serde_json::from_str::<Json>(text).unwrap_or_default());
    }

    /// The JSON parser has limited the depth of `schema`.
    fn collect(&mut self, schema: &Json) {
        for field in schema["fields"].as_array().into_iter().flatten() {
            let Some(new) = field["name"].as_str() else { continue };
            for record in aliases_of(schema).chain(schema["name"].as_str()) {
                self.renames.extend(aliases_of(field).map(|old| (short(record).to_owned(), old.to_owned(), new.to_owned())));
            }
        }
        match schema {
            Json::Array(branches) => branches.iter().for_each(|inner| self.collect(inner)),
            Json::Object(members) => members.values().for_each(|inner| self.collect(inner)),
            _ => {}
        }
    }

    /// The later or the earlier names of a record's field, nearest first.
    pub fn names<'a>(&'a self, record: &str, field: &'a str, is_later: bool) -> Vec<&'a str> {
        let (mut found, mut at) = (vec![field], 0_usize);
        while let Some(name) = found.get(at).copied() {
            for (_, old, new) in self.renames.iter().filter(|(own, ..)| own == short(record)) {
                let (from, to) = if is_later { (old.as_str(), new.as_str()) } else { (new.as_str(), old.as_str()) };
                if from == name && !found.contains(&to) {
                    found.push(to);
                }
            }
            at += 1;
        }
        found.split_off(1)
    }
}

fn aliases_of(schema: &Json) -> impl Iterator<Item = &str> {
    schema["aliases"].as_array().into_iter().flatten().filter_map(Json::as_str)
}

fn short(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}
