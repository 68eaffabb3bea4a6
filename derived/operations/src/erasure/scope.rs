//! The scope of an erasure: the tables with subjects of its kinds, and all that is derived from them in any environment.

use super::receipt::Erasure;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use derived::Artifact;
use protocol::catalog::{Catalog, Definition};
use protocol::environment;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A derived table with its definition.
pub(super) struct DerivedTable {
    pub table: Arc<Table>,
    pub artifact: Artifact,
    pub fingerprint: String,
    /// Whether its subject is declared in this table or upstream. The inputs may then keep the rows that it is computed from.
    pub has_declared_subject: bool,
}

/// The affected tables.
#[derive(Default)]
pub(super) struct Scope {
    /// The kinds of the erased subjects.
    pub kinds: BTreeSet<String>,
    pub raw: Vec<Arc<Table>>,
    /// Each follows its inputs.
    pub derived: Vec<DerivedTable>,
    /// Environments whose affected tables do not follow their inputs: those of rollbacks, and those with fixed inputs.
    pub detached: BTreeSet<String>,
    /// The detached environments that have a protected table. They are not in `detached`.
    pub protected: BTreeSet<String>,
}

impl Scope {
    pub(super) fn of(catalog: &Catalog, erasure: &Erasure) -> Result<Self> {
        let has_kind = |table: &Table| table.spec.subject.as_ref().is_some_and(|subject| erasure.kinds.contains(&subject.kind));
        let roots: Vec<_> = catalog.tables.all().filter(|table| has_kind(table) || erasure.copies.contains(&table.id.0)).collect();
        let mut affected: BTreeSet<TableId> = roots.iter().map(|table| table.id).collect();
        let kinds = roots.iter().filter_map(|table| Some(table.spec.subject.as_ref()?.kind.clone())).chain(erasure.kinds.clone()).collect();
        let mut scope = Self { raw: roots.into_iter().filter(|table| table.kind == TableKind::Raw).cloned().collect(), ..Self::default() };
        scope.kinds = kinds;
        affected.extend(catalog.tables.iter().filter(|table| !table.former_inputs.kinds.is_disjoint(&erasure.kinds)).map(|table| table.id));
        add_readers(catalog, &mut affected)?;
        for definition in inputs_first(catalog).into_iter().filter(|definition| affected.contains(&definition.table)) {
            scope.add(catalog, definition, &affected)?;
        }
        scope.detached.extend(undo_environments(catalog, &affected)?);
        // The roll-up of a dropped table follows no deletes either.
        let rollups = catalog.tables.all().filter(|table| table.kind == TableKind::Derived && table.dropped.is_some());
        let hidden = rollups.map(|rollup| environment::of(&rollup.name));
        let hidden: Vec<_> = hidden.filter(|hidden| scope.raw.iter().any(|table| environment::of(&table.name) == *hidden)).collect();
        scope.detached.extend(hidden.into_iter().map(str::to_owned));
        scope.derived.retain(|derived| !scope.detached.contains(environment::of(&derived.table.name)));
        for table in catalog.protected.iter().filter_map(|id| catalog.table_by_id(*id)) {
            scope.protected.extend(scope.detached.take(environment::of(&table.name)));
        }
        Ok(scope)
    }

    fn add(&mut self, catalog: &Catalog, definition: &Definition, affected: &BTreeSet<TableId>) -> Result<()> {
        let Some(table) = catalog.table_by_id(definition.table).filter(|table| !table.spec.is_view()) else { return Ok(()) };
        let mut artifact = Artifact::from_document(&definition.document)?;
        artifact.name.clone_from(&definition.name);
        for input in &mut artifact.inputs {
            if let Some(resolved) = catalog.resolve(definition.environment(), &input.name) {
                input.name.clone_from(&resolved.name);
            }
        }
        let is_fixed = |input: TableId| affected.contains(&input) && artifact.fixed(input).is_some();
        if environment::is_user_defined(definition.environment()) && inputs(catalog, definition).any(is_fixed) {
            self.detached.insert(definition.environment().to_owned());
        }
        let inherits = self.derived.iter().any(|other| other.has_declared_subject && artifact.input(&other.table.name).is_some());
        let (has_declared_subject, fingerprint) = (inherits || declares_subject(&artifact), definition.fingerprint.clone());
        self.derived.push(DerivedTable { table: table.clone(), artifact, fingerprint, has_declared_subject });
        Ok(())
    }

    /// Lists the derived tables that have a history in the erasure, which refuses reads of their past until they are purged.
    pub(super) fn hold_histories(&self, erasure: &mut Erasure) {
        for derived in self.derived.iter().filter(|derived| derived.table.history().is_some()) {
            erasure.table(&derived.table);
        }
    }

    /// The raw and the derived tables.
    pub(super) fn tables(&self) -> Vec<Arc<Table>> {
        self.raw.iter().chain(self.derived.iter().map(|derived| &derived.table)).cloned().collect()
    }
}

/// Whether a definition has the key `subject`.
pub(crate) fn declares_subject(artifact: &Artifact) -> bool {
    artifact.spec.subject.is_some() && derived::definition::parse(&artifact.file, &artifact.yaml).is_ok_and(|found| found.subject.is_some())
}

/// Adds all tables that read an affected one, or have done so. Retired definitions stand in for unrecorded edges.
pub(super) fn add_readers(catalog: &Catalog, affected: &mut BTreeSet<TableId>) -> Result<()> {
    let mut edges: Vec<_> = catalog.definitions.values().flat_map(|d| inputs(catalog, d).map(|input| (input, d.table))).collect();
    for retired in catalog.retired.values() {
        let names = Artifact::from_document(&retired.document)?.dependencies();
        edges.extend(names.iter().filter_map(|name| catalog.table(name)).map(|input| (input.id, retired.table)));
    }
    for reader in catalog.tables.iter().filter(|table| table.kind == TableKind::Derived) {
        edges.extend(reader.lineage.sources.iter().filter_map(|source| Some((source.table?, reader.id))));
        edges.extend(reader.former_inputs.tables.iter().map(|input| (*input, reader.id)));
    }
    edges.extend(inherited_rows(catalog)?);
    loop {
        let readers: Vec<_> = edges.extract_if(.., |(input, _)| affected.contains(input)).map(|(_, reader)| reader).collect();
        if readers.is_empty() {
            return Ok(());
        }
        affected.extend(readers);
    }
}

/// Pairs of a production or retired table and a successor that may have begun with its rows, and never recomputes them.
fn inherited_rows(catalog: &Catalog) -> Result<Vec<(TableId, TableId)>> {
    let mut predecessors = BTreeMap::<String, Vec<TableId>>::new();
    for definition in catalog.definitions.values().filter(|d| d.environment().is_empty()).chain(catalog.retired.values()) {
        predecessors.entry(environment::split(&definition.name).1).or_default().push(definition.table);
    }
    let mut edges = Vec::new();
    for definition in catalog.definitions.values() {
        let namesakes = predecessors.get(&environment::split(&definition.name).1).into_iter().flatten();
        let others: Vec<_> = namesakes.filter(|table| **table != definition.table).collect();
        if !others.is_empty() && Artifact::from_document(&definition.document)?.keeps_earlier_rows() {
            edges.extend(others.into_iter().map(|table| (*table, definition.table)));
        }
    }
    Ok(edges)
}

/// The other tables that a definition reads.
fn inputs<'a>(catalog: &'a Catalog, definition: &'a Definition) -> impl Iterator<Item = TableId> + 'a {
    let followed = catalog.published(definition.table).into_iter().flat_map(|published| &published.inputs);
    followed.map(|followed| followed.input).filter(|input| *input != definition.table)
}

/// All definitions in topological order.
fn inputs_first(catalog: &Catalog) -> Vec<&Definition> {
    let mut waiting: Vec<&Definition> = catalog.definitions.values().map(Arc::as_ref).collect();
    let mut ordered = Vec::new();
    loop {
        let unordered: BTreeSet<TableId> = waiting.iter().map(|definition| definition.table).collect();
        ordered.extend(waiting.extract_if(.., |definition| !inputs(catalog, definition).any(|input| unordered.contains(&input))));
        if waiting.len() >= unordered.len() {
            ordered.append(&mut waiting);
            return ordered;
        }
    }
}

/// The environments with affected retired tables. These no longer follow inputs, so their dependencies are found by name.
fn undo_environments(catalog: &Catalog, affected: &BTreeSet<TableId>) -> Result<BTreeSet<String>> {
    let plain = |name: &str| environment::split(name).1;
    let mut names: BTreeSet<String> = affected.iter().filter_map(|id| catalog.table_by_id(*id)).map(|table| plain(&table.name)).collect();
    let mut retired = Vec::new();
    // The retired definition of an in-place change has no table of its own.
    for definition in catalog.retired.values().filter(|d| catalog.table(&d.name).is_some_and(|table| !table.spec.is_view())) {
        retired.push((definition, Artifact::from_document(&definition.document)?.dependencies()));
    }
    let mut environments = BTreeSet::new();
    while let Some(at) = retired.iter().position(|(d, reads)| affected.contains(&d.table) || reads.iter().any(|name| names.contains(name)))
    {
        let (definition, _) = retired.swap_remove(at);
        names.insert(plain(&definition.name));
        environments.insert(definition.environment().to_owned());
    }
    Ok(environments)
}
