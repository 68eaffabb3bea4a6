//! The cache of decoded definitions and their column traces. All principals and catalog versions share it.

use common::schema::{CopiedColumn, Table};
use common::time::Micros;
use common::{Error, Result};
use datafusion::prelude::SessionContext;
use derived::Artifact;
use derived::analysis::lineage::ColumnRef;
use derived::project::ColumnTracer;
use parking_lot::Mutex;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::UNDO;
use sql_dialect::parse::STACK_BYTES;
use std::collections::HashMap;
use std::sync::Arc;

/// Makes a session without tables.
pub type NewSession = fn() -> Result<SessionContext>;

/// A deployed or retired definition.
#[derive(Debug)]
pub(super) struct Decoded {
    definition: Arc<Definition>,
    /// Its lineage misses nothing, as [`Artifact::depend_on_all`] completes an unverified one.
    pub artifact: Artifact,
    /// The inputs from which that has completed it.
    assumed_inputs: Option<Vec<Arc<Table>>>,
    carriers: Mutex<HashMap<ColumnRef, Option<String>>>,
}

impl Decoded {
    /// The table that the definition reads under this name.
    pub fn input<'a>(&self, catalog: &'a Catalog, name: &str) -> Option<&'a Arc<Table>> {
        catalog.resolve(self.definition.environment(), name)
    }

    fn inputs<'a>(&'a self, catalog: &'a Catalog) -> impl Iterator<Item = (&'a String, &'a Arc<Table>)> {
        self.artifact.inputs.iter().filter_map(|input| Some((&input.name, self.input(catalog, &input.name)?)))
    }

    fn is_of(&self, definition: &Arc<Definition>, catalog: &Catalog) -> bool {
        self.definition == *definition
            && self.assumed_inputs.as_ref().is_none_or(|inputs| self.inputs(catalog).map(|(_, table)| table).eq(inputs))
    }

    /// The time of its retirement. `None` if it is deployed.
    pub fn retired_at(&self) -> Option<Micros> {
        self.definition.environment().starts_with(UNDO).then_some(self.definition.applied_at)
    }

    /// What an output column reads of one of its sources: all of it, or some attributes.
    pub fn read_of(&self, catalog: &Catalog, output: &str, source: &ColumnRef) -> CopiedColumn {
        // A map that `*` passes on has its own name.
        match self.input(catalog, &source.table).filter(|_| output != source.column) {
            Some(input) => super::attributes::read_by(&self.artifact.sql, input, &source.column),
            None => CopiedColumn { from: [source.column.clone()].into(), ..CopiedColumn::default() },
        }
    }

    /// The names of its inputs, except its own.
    pub fn input_names(&self) -> impl Iterator<Item = &String> {
        self.artifact.inputs.iter().map(|input| &input.name).filter(|name| **name != self.artifact.name)
    }
}

#[derive(Debug)]
pub(super) struct Definitions {
    new_session: NewSession,
    /// By name. Held for one lookup or insertion.
    decoded: Mutex<HashMap<String, Arc<Decoded>>>,
    /// Held while one definition is planned.
    tracer: Mutex<Option<ColumnTracer>>,
}

impl Definitions {
    pub fn new(new_session: NewSession) -> Self {
        Self { new_session, decoded: Mutex::default(), tracer: Mutex::default() }
    }

    /// Forgets the definitions that `catalog` does not have.
    pub fn evict(&self, catalog: &Catalog) {
        self.decoded.lock().retain(|name, _| catalog.definitions.contains_key(name) || catalog.retired.contains_key(name));
        if let Some(mut tracer) = self.tracer.try_lock() {
            *tracer = None;
        }
    }

    /// `None` if there is no such definition, or it does not decode.
    pub fn get(&self, catalog: &Catalog, name: &str) -> Option<Arc<Decoded>> {
        let definition = catalog.definitions.get(name).or_else(|| catalog.retired.get(name))?;
        if let Some(known) = self.decoded.lock().get(name).filter(|known| known.is_of(definition, catalog)) {
            return Some(known.clone());
        }
        let artifact = Artifact::from_document(&definition.document).ok()?;
        let mut decoded = Decoded { definition: definition.clone(), artifact, assumed_inputs: None, carriers: Mutex::default() };
        if !decoded.artifact.has_verified_lineage() {
            let as_read = |(name, table): (&String, &Arc<Table>)| (Table { name: name.clone(), ..Table::clone(table) }, table.clone());
            let (inputs, tables): (Vec<_>, Vec<_>) = decoded.inputs(catalog).map(as_read).unzip();
            decoded.artifact.depend_on_all(&inputs);
            decoded.assumed_inputs = Some(tables);
        }
        let decoded = Arc::new(decoded);
        self.decoded.lock().insert(name.to_owned(), decoded.clone());
        Some(decoded)
    }

    /// See [`ColumnTracer::carriers`]. `None` if the definition cannot be planned.
    pub fn carriers(&self, catalog: &Catalog, decoded: &Decoded, sources: &[ColumnRef]) -> Option<Vec<Option<String>>> {
        if let Some(known) = sources.iter().map(|source| decoded.carriers.lock().get(source).cloned()).collect() {
            return Some(known);
        }
        let as_read = |name: &String| Some(Table { name: name.clone(), ..Table::clone(decoded.input(catalog, name)?) });
        let inputs = decoded.input_names().map(as_read).collect::<Option<Vec<_>>>()?;
        let report = |error: &Error| tracing::debug!(table = %decoded.definition.name, %error, "cannot inherit a row policy");
        let found = self.trace(|tracer| tracer.carriers(&decoded.artifact, &inputs, sources)).inspect_err(report).ok()?;
        decoded.carriers.lock().extend(sources.iter().cloned().zip(found.clone()));
        Some(found)
    }

    /// Plans on a thread whose stack fits any deployed SQL.
    fn trace<T: Send>(&self, plan: impl FnOnce(&mut ColumnTracer) -> Result<T> + Send) -> Result<T> {
        let work = || {
            let mut kept = self.tracer.lock();
            let tracer = kept.take().map_or_else(|| ColumnTracer::new(&self.new_session), Ok)?;
            plan(kept.insert(tracer))
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
            thread.ok().and_then(|thread| thread.join().ok()).ok_or_else(|| Error::internal("the planning thread failed"))?
        })
    }
}
