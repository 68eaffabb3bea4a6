//! The reach of a change under one policy: two catalogs go in, and the tables whose protection can differ between them come out.

use common::ids::TableId;
use derived::Artifact;
use derived::deploy::reader_index;
use protocol::catalog::{Catalog, changed_keys};
use protocol::environment::{self, split};
use std::collections::{BTreeSet, HashMap};

/// The changed tables and `others`, with their readers and copies in all environments, and the inputs of changed definitions.
pub(super) fn tables<'a>(before: &'a Catalog, after: &'a Catalog, others: impl Iterator<Item = &'a String>) -> BTreeSet<TableId> {
    let both = [before, after];
    let mut reached: BTreeSet<TableId> = before.tables.changed_in(&after.tables).collect();
    let changed = reached.iter().flat_map(|id| both.map(|catalog| catalog.tables.stored(*id))).flatten().map(|table| &table.name);
    // No index has the inputs of retired definitions.
    let retired = before.retired.keys().chain(after.retired.keys());
    let mut pending = Vec::from_iter(changed.chain(changed_keys(&before.definitions, &after.definitions)).chain(retired).cloned());
    pending.extend(others.cloned());
    let (mut copies, mut seen) = (copies(after), BTreeSet::new());
    while let Some(name) = pending.pop() {
        if seen.insert(name.clone()) {
            reached.extend(both.iter().filter_map(|catalog| Some(catalog.table(&name)?.id)));
            pending.extend(reader_index::readers(after, &name).into_iter().map(|(reader, _)| reader));
            pending.extend(copies.remove(&name).into_iter().flatten().cloned());
            pending.push(split(&name).1);
        }
    }
    for definition in changed_keys(&before.definitions, &after.definitions).filter_map(|name| after.definition(name)) {
        let inputs = Artifact::from_document(&definition.document).map(|artifact| artifact.dependencies()).unwrap_or_default();
        reached.extend(inputs.iter().filter_map(|input| Some(before.resolve(definition.environment(), input)?.id)));
    }
    reached
}

/// By a name in production, the tables that take protection from it without a definition.
fn copies(catalog: &Catalog) -> HashMap<String, Vec<&String>> {
    let mut copies: HashMap<String, Vec<&String>> = HashMap::new();
    for table in catalog.tables.irregular() {
        let sources = &table.lineage.sources;
        let stored = sources.iter().filter_map(|source| Some(&catalog.tables.stored(source.table?)?.name));
        let own = Some(&table.name).filter(|name| !environment::of(name).is_empty());
        for origin in sources.iter().map(|source| &source.name).chain(stored).chain(&table.origins).chain(own) {
            copies.entry(split(origin).1).or_default().push(&table.name);
        }
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::{Table, TableKind, TableSpec};
    use std::sync::Arc;

    fn table(id: u64, name: &str, origin: Option<&str>) -> Arc<Table> {
        let table = Table::create(TableId(id), TableKind::Raw, TableSpec::named(name)).unwrap();
        Arc::new(Table { origins: origin.into_iter().map(str::to_owned).collect(), ..table })
    }

    #[test]
    fn a_rename_reaches_the_copies_of_copies_and_no_other_table() {
        let all = [table(1, "s.a", None), table(2, "s.b", Some("s.a")), table(3, "s.c", Some("s.b")), table(4, "s.d", None)];
        let before = Catalog { tables: all.into_iter().collect(), ..Catalog::default() };
        let mut after = before.clone();
        after.tables.insert(table(1, "s.z", None));
        assert_eq!(tables(&before, &after, std::iter::empty()), BTreeSet::from([1, 2, 3].map(TableId)));
    }
}
