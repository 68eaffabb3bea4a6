//! The readers that a rollback would leave compiled for another version of an input. A rollback compiles nothing.
//!
//! Such a reader fails, casts its results to the wrong type, or goes on with the SQL of a view that no longer exists.

use crate::deploy::readers;
use common::schema::{Table, TableSpec};
use common::time::Micros;
use derived::Artifact;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::undo::Effect;
use protocol::environment::{self, NEXT, UNDO, split};
use std::collections::BTreeMap;

const CONSEQUENCE: &str = "it fails or has wrong rows until it is applied or replaced again";

/// A version of a derived table, a view or a seed.
struct Version<'a> {
    table: &'a Table,
    /// A seed has none.
    artifact: Option<Artifact>,
}

impl<'a> Version<'a> {
    fn of(catalog: &'a Catalog, definition: &Definition) -> Option<Self> {
        Some(Self { table: catalog.table_by_id(definition.table)?, artifact: Some(Artifact::from_document(&definition.document).ok()?) })
    }

    fn serving(catalog: &'a Catalog, name: &str) -> Option<Self> {
        match catalog.definition(name) {
            Some(definition) => Self::of(catalog, definition),
            None => Some(Self { table: catalog.table(name)?, artifact: None }),
        }
    }

    fn spec(&self) -> &TableSpec {
        self.artifact.as_ref().map_or(&self.table.spec, |artifact| &artifact.spec)
    }

    fn view(&self) -> Option<&Artifact> {
        self.artifact.as_ref().filter(|artifact| artifact.spec.is_view())
    }

    /// Whether readers inline other SQL for the two. A new layout does not count.
    fn is_another_view(&self, other: &Self) -> bool {
        match (self.view(), other.view()) {
            (Some(view), Some(other)) => view.sql != other.sql && view.fingerprint != other.fingerprint,
            (view, other) => view.is_some() || other.is_some(),
        }
    }

    /// Its columns that `other` lacks, or has with another type.
    fn lost_columns(&self, other: &Self) -> impl Iterator<Item = &String> {
        let (spec, other) = (self.spec(), other.spec());
        let names = spec.key.iter().map(|part| &part.name).chain(spec.columns.iter().map(|column| &column.name));
        names.filter(|name| spec.type_of(name) != other.type_of(name))
    }

    /// The part of this version of `input` on which `reader` relies, if `other` differs in it.
    fn difference(&self, other: &Self, input: &str, reader: &Artifact) -> Option<String> {
        if self.view().is_none() && other.view().is_none() {
            let column = self.lost_columns(other).find(|column| readers::reads_column(reader, input, column))?;
            return Some(format!("the column '{column}' of {input}"));
        }
        let is_inlined = other.view().is_some_and(|view| reader.sql.contains(&format!("(\n{}\n)", view.sql)));
        (self.is_another_view(other) && !is_inlined).then(|| format!("the SQL of {input}"))
    }
}

/// A version that a change has replaced.
struct Retired<'a> {
    environment: &'a str,
    at: Micros,
    version: Version<'a>,
}

/// The versions that rollbacks can restore, by their names in production, oldest first.
pub(super) struct Restorable<'a> {
    catalog: &'a Catalog,
    versions: BTreeMap<String, Vec<Retired<'a>>>,
}

impl<'a> Restorable<'a> {
    pub(super) fn of(catalog: &'a Catalog) -> Self {
        let definitions = catalog.retired.values().filter_map(|old| Some((&old.name, old.applied_at, Version::of(catalog, old)?)));
        let seeds = catalog.seeds.iter().filter_map(|(id, at)| catalog.table_by_id(*id).map(|table| (table, *at)));
        let seeds = seeds.map(|(table, at)| (&table.name, at, Version { table, artifact: None }));
        let mut versions = BTreeMap::<_, Vec<_>>::new();
        for (name, at, version) in definitions.chain(seeds).filter(|(name, ..)| environment::of(name).starts_with(UNDO)) {
            let (environment, name) = split(name);
            versions.entry(name).or_default().push(Retired { environment, at, version });
        }
        versions.values_mut().for_each(|retired| retired.sort_by_key(|old| old.at));
        Self { catalog, versions }
    }

    /// The stale readers after the rollback of `environment`.
    pub(super) fn stale_readers(&self, environment: &str) -> Vec<Effect> {
        let restored =
            self.versions.iter().filter_map(|(name, retired)| Some((name, retired.iter().find(|old| old.environment == environment)?)));
        restored.flat_map(|(name, old)| self.later_readers(name, old).into_iter().chain(self.later_input(name, old))).collect()
    }

    fn restores(&self, environment: &str, name: &str) -> bool {
        self.versions.get(name).is_some_and(|retired| retired.iter().any(|old| old.environment == environment))
    }

    /// The readers that were compiled after `old` was replaced, and stay.
    fn later_readers(&self, input: &str, old: &Retired<'_>) -> Vec<Effect> {
        let differs = |now: &Version<'_>| now.is_another_view(&old.version) || now.lost_columns(&old.version).next().is_some();
        let Some(serving) = Version::serving(self.catalog, input).filter(differs) else { return Vec::new() };
        let effect = |(name, reader): (String, Artifact)| {
            let is_later = self.catalog.definition(&name)?.applied_at >= old.at;
            let stays = matches!(environment::of(&name), "" | NEXT) && !self.restores(old.environment, &reader.name);
            let part = serving.difference(&old.version, input, &reader).filter(|_| is_later && stays)?;
            Some(Effect::on(&reader.name, format!("{}, compiled for {part} as it is before the rollback ({CONSEQUENCE})", reader.name)))
        };
        readers::of(self.catalog, input).into_iter().filter_map(effect).collect()
    }

    /// An input of `old` that has changed since `old` was replaced, and stays.
    fn later_input(&self, name: &str, old: &Retired<'_>) -> Option<Effect> {
        let reader = old.version.artifact.as_ref()?;
        let part = reader.dependencies().iter().filter(|input| !self.restores(old.environment, input)).find_map(|input| {
            let then = &self.versions.get(input)?.iter().find(|replaced| replaced.at > old.at)?.version;
            // An older table serves again if the later change has been rolled back already.
            let serving = Version::serving(self.catalog, input).filter(|now| now.table.id >= then.table.id)?;
            then.difference(&serving, input, reader)
        })?;
        Some(Effect::on(name, format!("a later change of {part}, for which the earlier {name} is not compiled ({CONSEQUENCE})")))
    }
}
