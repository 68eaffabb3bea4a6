//! The readers that a rollback would leave compiled for another version of an input. A rollback compiles nothing.
//!
//! Such a reader fails, casts its results to the wrong type, or goes on with SQL that its view no longer has.

use crate::deploy::readers;
use common::schema::{Table, TableSpec};
use common::time::Micros;
use derived::Artifact;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::undo::Effect;
use protocol::environment::{self, NEXT, UNDO, split};
use sql_dialect::parse::{RUN_TIME, WINDOW_END};
use std::collections::BTreeMap;

/// The text that [`sql_dialect::parse::with_views`] puts around the query of a reader of views.
const BEFORE_QUERY: &str = "\nSELECT * FROM (\n";
const AFTER_QUERY: &str = "\n) AS _reader";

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

    /// Whether the SQL of `reader` shows that it was compiled for this version of a view. A rewritten query shows nothing.
    fn is_inlined_in(&self, reader: &Artifact) -> bool {
        self.view().is_some_and(|view| {
            let inner = view.sql.trim_end_matches(AFTER_QUERY);
            let query = inner.rsplit_once(BEFORE_QUERY).filter(|_| inner != view.sql).map_or(inner, |(_, query)| query);
            reader.sql.replace(WINDOW_END, RUN_TIME).contains(&format!("(\n{query}\n)"))
        })
    }

    /// Its columns that `other` lacks, or has with another type.
    fn lost_columns(&self, other: &Self) -> impl Iterator<Item = &String> {
        let (spec, other) = (self.spec(), other.spec());
        let names = spec.key.iter().map(|part| &part.name).chain(spec.columns.iter().map(|column| &column.name));
        names.filter(|name| spec.type_of(name) != other.type_of(name))
    }

    /// The part of this version of `input` that `reader` relies on and `other` lacks.
    ///
    /// Without `is_likely_input`, only the reader's own definition can show that it was compiled for this version.
    fn difference(&self, other: &Self, input: &str, reader: &Artifact, is_likely_input: bool) -> Option<String> {
        if self.view().is_some() || other.view().is_some() {
            let relies = (is_likely_input || self.is_inlined_in(reader)) && !other.is_inlined_in(reader);
            return (relies && self.is_another_view(other)).then(|| format!("SQL of {input}"));
        }
        let listed = reader.input(input).and_then(|input| input.columns.as_ref());
        let is_missing = |column: &String| other.spec().type_of(column).is_none() && listed.is_some_and(|read| read.contains(column));
        let relies = |column: &&String| is_missing(column) || (is_likely_input && readers::reads_column(reader, input, column));
        self.lost_columns(other).find(relies).map(|column| format!("column '{column}' of {input}"))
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
        let restored = self.versions.keys().filter_map(|name| Some((name, self.restored(environment, name)?)));
        restored.flat_map(|(name, old)| self.staying_readers(name, old).into_iter().chain(self.staying_input(name, old))).collect()
    }

    fn restored(&self, environment: &str, name: &str) -> Option<&Retired<'a>> {
        self.versions.get(name)?.iter().find(|old| old.environment == environment)
    }

    /// The readers that stay, and do not fit `old`.
    fn staying_readers(&self, input: &str, old: &Retired<'_>) -> Vec<Effect> {
        let differs = |now: &Version<'_>| now.is_another_view(&old.version) || now.lost_columns(&old.version).next().is_some();
        let Some(serving) = Version::serving(self.catalog, input).filter(differs) else { return Vec::new() };
        let effect = |(name, reader): (String, Artifact)| {
            let stays = matches!(environment::of(&name), "" | NEXT) && self.restored(old.environment, &reader.name).is_none();
            let definition = self.catalog.definition(&name).filter(|_| stays)?;
            // A rollback of a rollback retires `old` anew, but the tables keep their order.
            let is_later =
                definition.applied_at >= old.at || (old.version.table.id < serving.table.id && serving.table.id < definition.table);
            let part = serving.difference(&old.version, input, &reader, is_later)?;
            Some(Effect::on(&reader.name, format!("{}, which would fail or have wrong rows without the present {part}", reader.name)))
        };
        readers::of(self.catalog, input).into_iter().filter_map(effect).collect()
    }

    /// An input that stays, and does not fit `old`.
    fn staying_input(&self, name: &str, old: &Retired<'_>) -> Option<Effect> {
        let reader = old.version.artifact.as_ref()?;
        let conflict = |input: &String| {
            let Some(serving) = Version::serving(self.catalog, input) else {
                // The master refuses a missing table.
                return reader.views.contains(input).then(|| format!("the removal of the view {input}, which the earlier {name} reads"));
            };
            let retired = self.versions.get(input)?;
            // An older table serves again if the later change has been rolled back already.
            let then = retired.iter().find(|was| was.at > old.at).filter(|was| was.version.table.id <= serving.table.id).map(|was| was.at);
            let part = retired.iter().find_map(|was| was.version.difference(&serving, input, reader, Some(was.at) == then))?;
            Some(format!("the change of the {part}, with which the earlier {name} would fail or have wrong rows"))
        };
        let text = reader.dependencies().iter().filter(|input| self.restored(old.environment, input).is_none()).find_map(conflict)?;
        Some(Effect::on(name, text))
    }
}
