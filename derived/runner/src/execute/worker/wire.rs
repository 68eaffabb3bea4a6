//! The wire protocol between a gateway and its workers: length-prefixed JSON documents over the worker's stdin and stdout.
//!
//! Changes that are [handed over](crate::execute::handover) follow their document, each in a frame of its own.

use crate::execute::pipeline::FailingRows;
use crate::run_spec::RunSpec;
use bytes::Bytes;
use common::Result;
use common::ids::{Seq, TableId};
use common::version::RangeSet;
use derived::artifact::data_tests::AuditRecord;
use protocol::catalog::{Catalog, RunRecord};
use query::process::Cgroup;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// To a worker.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Make this, and answer with [`RunResponse`].
    Make(Box<RunRequest>),
    /// Tablets of the work under way have moved.
    Moved(Box<Catalog>),
}

/// A request to a worker to execute one run.
#[derive(Debug, Serialize, Deserialize)]
pub struct RunRequest {
    /// What of the catalog it needs, without the tables that the work has with it.
    catalog: Catalog,
    /// Bytes that the process may take.
    pub memory: u64,
    /// Where it makes the cgroup that sees to that.
    pub cgroup: Option<Cgroup>,
    /// What to make.
    pub work: RunSpec,
    /// See [`crate::execute::pipeline::RunPipeline::execute`].
    pub base: Seq,
    /// See there.
    pub record: RunRecord,
    /// Whether it asks for [`crate::execute::pipeline::RunPipeline::audit`] instead.
    #[serde(default)]
    pub is_audit: bool,
    /// The input of each frame that follows.
    #[serde(default)]
    pub received: Vec<TableId>,
    /// Whether the run's changes are wanted.
    #[serde(default)]
    pub hands_over: bool,
}

impl RunRequest {
    /// To make a work on top of `base`, in a process that knows nothing yet.
    #[must_use]
    pub fn new(work: RunSpec, catalog: &Catalog, memory: u64, base: Seq, record: RunRecord) -> Self {
        let mut part = part_for(&work, catalog);
        part.tables = part.tables.all().filter(|table| work.tables().all(|own| own.id != table.id)).cloned().collect();
        Self { catalog: part, memory, cgroup: None, work, base, record, is_audit: false, received: Vec::new(), hands_over: false }
    }

    /// Takes out all that it needs of the catalog.
    pub fn take_catalog(&mut self) -> Catalog {
        let mut catalog = std::mem::take(&mut self.catalog);
        self.work.tables().for_each(|table| catalog.tables.insert(table.clone()));
        catalog
    }
}

/// A worker's response to a [`RunRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RunResponse {
    /// The record as it was given, with what was done.
    pub record: RunRecord,
    /// Whether there is something to publish.
    pub result: Result<bool>,
    /// The result of an audit.
    #[serde(default)]
    pub failing: FailingRows,
    /// Whether a frame with `changes` follows.
    #[serde(default)]
    pub has_changes: bool,
    /// The changes of a delta.
    #[serde(skip)]
    pub changes: Option<Bytes>,
}

/// What of a catalog a work needs: its tables, the indexes of its inputs, where their tablets are, and the versions that can be read.
#[must_use]
pub fn part_for(work: &RunSpec, catalog: &Catalog) -> Catalog {
    let taken_over = work.artifact.earlier.as_ref().and_then(|earlier| catalog.table(&earlier.table)).map(|table| table.id);
    let mut ids: BTreeSet<TableId> = work.tables().map(|table| table.id).chain(taken_over).collect();
    let referenced: Vec<_> = work.artifact.referenced().filter_map(|(name, _)| work.artifact.resolve(catalog, name)).collect();
    let views = || referenced.iter().filter(|table| table.spec.is_view());
    ids.extend(referenced.iter().map(|table| table.id));
    ids.extend(views().filter_map(|view| catalog.published(view.id)).flat_map(|view| &view.inputs).map(|followed| followed.input));
    let indexes: Vec<_> = work.inputs.iter().flat_map(|input| catalog.indexes_of(input.table.id)).map(|index| index.table).collect();
    ids.extend(indexes.iter().map(|index| index.id));
    let tablets: Vec<_> = ids.iter().flat_map(|id| catalog.tablets_of(*id)).cloned().collect();
    let version = |id: &TableId| {
        let mut published = catalog.published(*id)?.clone();
        // Which windows are due does not concern a run.
        for windows in [&mut published.windows, &mut published.complete, &mut published.forced, &mut published.claimed] {
            *windows = RangeSet::empty();
        }
        // Only the cursor of an index does.
        published.inputs.retain(|_| indexes.iter().any(|index| index.id == *id));
        published.lacking = None;
        Some((*id, Arc::new(published)))
    };
    Catalog {
        cluster: catalog.cluster.clone(),
        version: catalog.version,
        tables: ids.iter().filter_map(|id| catalog.table_by_id(*id)).chain(&indexes).cloned().collect(),
        tablets: Arc::new(tablets.into()),
        servers: catalog.servers.clone(),
        stage_workers: catalog.stage_workers.clone(),
        published: ids.iter().filter_map(version).collect(),
        definitions: views().filter_map(|view| Some((view.name.clone(), catalog.definitions.get(&view.name)?.clone()))).collect(),
        records: catalog.record(&AuditRecord::key(work.table.id)).map(|record| (record.key.clone(), record.clone())).into_iter().collect(),
        ..Catalog::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::compiled;
    use common::schema::{Table, TableKind, TableSpec};
    use derived::Artifact;
    use derived::artifact::retained_history::RetainedHistory;

    #[test]
    fn a_work_comes_with_the_table_whose_rows_it_takes_over() {
        let source = ("sources/a.yaml", "name: raw.a\nkey: [n: int64]\ncolumns: {m: int64}\n");
        let project = compiled(&[source, ("derived/x.yaml", "name: app.x\nkey: {partition: [n]}\nsql: select n from raw.a\n")]);
        let artifact = project.artifacts().next().unwrap();
        let table = |id, name: &str| {
            let spec = TableSpec { name: name.to_owned(), ..artifact.spec.clone() };
            Arc::new(Table::create(TableId(id), TableKind::Derived, spec).unwrap())
        };
        let (old, new, other) = (table(1, "app.x"), table(2, "app__next.x"), table(3, "app.y"));
        let earlier = RetainedHistory { windows: RangeSet::all(), table: "app.x".into(), sql: "SELECT n FROM app.x".into() };
        let work = RunSpec {
            artifact: Arc::new(Artifact { earlier: Some(earlier), ..artifact.clone() }),
            fingerprint: String::new(),
            table: new.clone(),
            seen: Seq::ZERO,
            ranges: None,
            first: false,
            added: Vec::new(),
            frozen_until: common::time::Micros::MIN,
            whole: false,
            complete: RangeSet::all(),
            reason: String::new(),
            mixed_with: Vec::new(),
            waited_for: Vec::new(),
            resumed: 0,
            run_time: None,
            times: None,
            cut: None,
            has_fixed_ages: false,
            previous_run: None,
            is_streaming: false,
            small: true,
            is_dry_run: false,
            attempt: Default::default(),
            delta: None,
            key_layout: Vec::new(),
            delta_windows: None,
            published_windows: 0,
            inputs: Vec::new(),
        };
        let catalog = Catalog { tables: [old, new, other].into_iter().collect(), ..Catalog::default() };
        let part = part_for(&work, &catalog);
        assert!(part.table("app.x").is_some() && part.table("app__next.x").is_some() && part.table("app.y").is_none());
        let mut request = RunRequest::new(work, &catalog, 0, Seq::ZERO, RunRecord::default());
        assert!(request.catalog.table("app__next.x").is_none(), "it is sent once, with the work");
        assert_eq!(request.take_catalog(), part);
    }
}
