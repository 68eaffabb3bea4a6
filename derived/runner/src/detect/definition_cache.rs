//! Definition cache: the compiled definitions of a catalog, with the columns and the readers of each input.

use super::change_scan::columns_of;
use super::probe;
use crate::queries::window_plan;
use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use derived::artifact::{Artifact, Input};
use protocol::catalog::{Catalog, Definition, changed_keys};
use protocol::environment::{self, NEXT};
use query::Sql;
use sql_dialect::parse::at_run_time;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// A renewal visits all definitions. From this many on, a series of changes that concern no run shares one.
const MIN_DEFERRING_DEFINITIONS: usize = 64;
const MAX_DEFERRAL: Duration = Duration::from_secs(2);

/// A compiled definition with the data needed to track its inputs.
pub struct CompiledDefinition {
    /// As in the catalog.
    pub fingerprint: String,
    /// As in the catalog.
    applied_at: Micros,
    /// Its inputs as its SQL names them, each with the table that it finds: that depends on what else its environment has.
    found: Vec<(String, String)>,
    /// The definition.
    pub artifact: Arc<Artifact>,
    /// The columns of each input whose changes count.
    columns: HashMap<String, Vec<String>>,
    /// The names of the inputs that have a change filter. Computed on first use, which takes as long as a small run.
    inputs_with_filter: OnceCell<Vec<String>>,
}

impl CompiledDefinition {
    /// The columns of an input whose changes count.
    #[must_use]
    pub fn columns(&self, input: &str) -> &[String] {
        self.columns.get(input).map(Vec::as_slice).unwrap_or_default()
    }

    /// Whether the definition has constant conditions that some rows of an input may fail.
    pub async fn has_change_filter(&self, sql: &Sql, input: &str) -> bool {
        // What cannot be planned fails in its runs.
        let inputs_with_filter =
            self.inputs_with_filter.get_or_init(|| async { probe::filtered_inputs(sql, &self.artifact).await.unwrap_or_default() });
        inputs_with_filter.await.iter().any(|name| name == input)
    }

    /// Whether the earliest row of its inputs says where it begins.
    #[must_use]
    pub fn begins_with_its_inputs(&self) -> bool {
        self.artifact.window.as_ref().is_some_and(|window| window.start.is_none())
    }

    async fn of(sql: &Sql, catalog: &Catalog, definition: &Definition) -> Result<Self> {
        let written = Artifact::from_document(&definition.document)?;
        written.check_current(definition.environment())?;
        let find = |input: &str| found_in(catalog, definition.environment(), input);
        let found = written.inputs.iter().map(|i| (i.name.clone(), find(&i.name))).collect();
        let artifact = written.placed(&definition.name, find)?;
        let columns = match columns_said(&artifact) {
            Some(columns) => columns,
            None => with_lineage(columns_planned(sql, &artifact).await?, &artifact, find),
        };
        let (fingerprint, applied_at) = (definition.fingerprint.clone(), definition.applied_at);
        Ok(Self { fingerprint, applied_at, found, artifact: Arc::new(artifact), columns, inputs_with_filter: OnceCell::new() })
    }

    fn is_of(&self, definition: &Definition, catalog: &Catalog) -> bool {
        let environment = definition.environment();
        let same = self.fingerprint == definition.fingerprint && self.applied_at == definition.applied_at;
        // In production names are what they say: nothing need be looked for.
        same && (environment.is_empty() || self.finds_the_same(environment, catalog))
    }

    fn finds_the_same(&self, environment: &str, catalog: &Catalog) -> bool {
        self.found.iter().all(|(input, found)| *found == found_in(catalog, environment, input))
    }
}

/// The columns of each input whose changes count, as the compiler has found them; `None`: it has not for all.
fn columns_said(artifact: &Artifact) -> Option<HashMap<String, Vec<String>>> {
    let one = |input: &Input| {
        let mut columns: BTreeSet<String> = input.columns.as_ref()?.iter().cloned().collect();
        columns.extend(input.time.as_ref().map(|t| t.column.clone()));
        Some((input.name.clone(), columns.into_iter().collect()))
    };
    artifact.inputs.iter().map(one).collect()
}

/// The same by a plan of the SQL, which takes far longer.
async fn columns_planned(sql: &Sql, artifact: &Artifact) -> Result<HashMap<String, Vec<String>>> {
    let session = sql.session(HashMap::new())?;
    let some_window = artifact.window.as_ref().map(|w| (w.windows.floor(Micros(0)), w.windows.next(Micros(0))));
    let Some(query) = artifact.queries(some_window).into_iter().next() else { return Ok(HashMap::new()) };
    let plan = window_plan::plan(&session, &at_run_time(&query.sql, Micros(0))).await?;
    columns_of(&session, &plan, &artifact.inputs)
}

/// Adds the columns of the lineage. A plan for one window or run time lacks those that constant folding has removed from it.
fn with_lineage(
    mut columns: HashMap<String, Vec<String>>,
    artifact: &Artifact,
    find: impl Fn(&str) -> String,
) -> HashMap<String, Vec<String>> {
    for source in artifact.columns.iter().flat_map(|column| &column.from).chain(&artifact.conditions) {
        if let Some(known) = columns.get_mut(&find(&source.table)).filter(|known| !known.contains(&source.column)) {
            known.push(source.column.clone());
        }
    }
    columns
}

/// The table that a definition of an environment finds for an input.
fn found_in(catalog: &Catalog, environment: &str, input: &str) -> String {
    catalog.resolve(environment, input).map_or_else(|| input.to_owned(), |t| t.name.clone())
}

/// A table that definitions read and that has no windows.
pub struct UnwindowedInput {
    /// The table.
    pub table: Arc<Table>,
    /// The names of the definitions that read it.
    pub readers: Vec<String>,
    /// Those that [begin with their inputs](CompiledDefinition::begins_with_its_inputs).
    pub readers_without_start: Vec<String>,
}

/// The compiled definitions of a catalog.
#[derive(Default)]
pub struct DefinitionCache {
    /// Those that decode, by table name.
    pub compiled: BTreeMap<String, Arc<CompiledDefinition>>,
    /// Why the others do not.
    pub broken: BTreeMap<String, String>,
    /// The [notices](Artifact::repair_notice) of the outdated ones among them.
    pub repairs: BTreeMap<String, String>,
    /// The inputs that are polled.
    pub unwindowed: Vec<UnwindowedInput>,
    /// The raw tables that are part of cuts.
    pub followed_raw: Vec<Arc<Table>>,
    /// The definitions with a schedule.
    pub scheduled: Vec<(TableId, Arc<Artifact>)>,
    /// Who reads each table.
    readers: HashMap<TableId, Vec<String>>,
    /// Changes are being built that are to take the place of others.
    pub promoting: bool,
    /// Since when a renewal has been put off, by the monotonic clock.
    deferred_since: Option<Duration>,
}

impl DefinitionCache {
    /// Whether [`Self::renew`] is due, now that the catalog has moved on from `before`.
    pub fn needs_renewal(&mut self, before: &Catalog, catalog: &Catalog, now: Duration) -> bool {
        if !before.definitions.ptr_eq(&catalog.definitions) || !before.tables.is_same(&catalog.tables) {
            if self.compiled.len() < MIN_DEFERRING_DEFINITIONS || !self.concerns_no_run(before, catalog) {
                return true;
            }
            self.deferred_since.get_or_insert(now);
        }
        self.deferred_since.is_some_and(|since| now >= since + MAX_DEFERRAL)
    }

    /// Whether only plain views, and raw tables that only such views read, have come, changed or gone in production.
    fn concerns_no_run(&self, before: &Catalog, catalog: &Catalog) -> bool {
        let is_view = |name: &String| {
            environment::of(name).is_empty()
                && [before, catalog].iter().filter_map(|side| side.table(name)).all(|table| table.spec.is_view())
        };
        let is_passive = |table: &Arc<Table>| {
            let place = environment::of(&table.name);
            let is_raw = table.kind == TableKind::Raw && !self.compiled.contains_key(&table.name);
            let is_unread = is_raw && self.readers_of(table.id).iter().all(is_view);
            (place.is_empty() || environment::expires(place)) && (is_unread || table.spec.is_view())
        };
        let changed = before.tables.changed_in(&catalog.tables);
        changed_keys(&before.definitions, &catalog.definitions).all(is_view)
            && changed.flat_map(|id| [before, catalog].map(|side| side.tables.stored(id))).flatten().all(is_passive)
    }

    /// Compiles those that are new or changed, and keeps the others.
    pub async fn renew(&mut self, sql: &Sql, catalog: &Arc<Catalog>) {
        let mut known = std::mem::take(&mut self.compiled);
        let promoting = catalog.definitions.values().any(|d| d.environment() == NEXT) || catalog.seeds_of(NEXT).next().is_some();
        *self = Self { promoting, ..Self::default() };
        for (name, definition) in &catalog.definitions {
            let compiled = match known.remove(name).filter(|c| c.is_of(definition, catalog)) {
                Some(compiled) => Ok(compiled),
                None => CompiledDefinition::of(sql, catalog, definition).await.map(Arc::new),
            };
            match compiled {
                Ok(compiled) => drop(self.compiled.insert(name.clone(), compiled)),
                Err(e) => {
                    let notice = Artifact::from_document(&definition.document).ok().and_then(|a| a.repair_notice(definition.environment()));
                    self.repairs.extend(notice.map(|notice| (name.clone(), notice)));
                    self.broken.insert(name.clone(), e.message);
                }
            }
        }
        self.relate(catalog);
    }

    fn relate(&mut self, catalog: &Catalog) {
        let (mut unwindowed, mut followed) = (BTreeSet::new(), BTreeSet::new());
        for (name, compiled) in &self.compiled {
            followed.extend(super::followed::dependencies(&compiled.artifact, catalog).inputs);
            let scheduled = catalog.table(name).filter(|_| compiled.artifact.timing.schedule.is_some());
            self.scheduled.extend(scheduled.map(|table| (table.id, compiled.artifact.clone())));
            for table in compiled.artifact.inputs.iter().filter_map(|i| catalog.table(&i.name)) {
                self.readers.entry(table.id).or_default().push(name.clone());
                if self.compiled.get(&table.name).is_none_or(|c| c.artifact.window.is_none()) {
                    unwindowed.insert(table.id);
                }
            }
        }
        self.followed_raw = followed
            .into_iter()
            .filter_map(|id| catalog.table_by_id(id))
            .filter(|table| table.kind != TableKind::Derived)
            .cloned()
            .collect();
        let lacks_start = |name: &&String| self.compiled.get(*name).is_some_and(|compiled| compiled.begins_with_its_inputs());
        let with_readers = |id: TableId| {
            let (table, readers) = (catalog.table_by_id(id)?.clone(), self.readers_of(id).to_vec());
            let readers_without_start = readers.iter().filter(lacks_start).cloned().collect();
            Some(UnwindowedInput { table, readers, readers_without_start })
        };
        self.unwindowed = unwindowed.into_iter().filter_map(with_readers).collect();
    }

    /// The names of the definitions that read a table.
    #[must_use]
    pub fn readers_of(&self, table: TableId) -> &[String] {
        self.readers.get(&table).map(Vec::as_slice).unwrap_or_default()
    }
}
