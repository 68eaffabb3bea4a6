//! The progress of a wait until some tables reflect all earlier writes, including those that must first pass through their ancestors.
//!
//! A table's status covers only its direct inputs. It therefore counts from the time at which the last of them had caught up,
//! unless its cursors show that it has read those versions.

use super::time_requests;
use cluster_client::Cluster;
use common::Result;
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::time::Micros;
use derived::Artifact;
use derived::due::TableClock;
use protocol::catalog::cuts::Track;
use protocol::catalog::{Catalog, FollowedInput};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// One such wait. Its times are those of the monotonic clock.
#[derive(Debug)]
pub struct CatchUp {
    tables: Vec<String>,
    began: Duration,
    /// From before `began`.
    first_catalog: Arc<Catalog>,
    /// The tables that have caught up, each with a time by which it had published the writes, and a version that has them.
    done: HashMap<TableId, (Duration, Seq)>,
    /// The other tables. Each has its ID once its inputs are done.
    pending: HashMap<String, Option<TableId>>,
    /// The tables whose clock or expiry has yet to reach the wall-clock time `present`.
    behind: HashMap<TableId, Artifact>,
    present: Micros,
}

impl CatchUp {
    /// A wait for the writes before `now`.
    #[must_use]
    pub fn new(tables: &[String], catalog: &Arc<Catalog>, now: Duration) -> Self {
        let mut wait = Self {
            tables: tables.to_vec(),
            began: now,
            first_catalog: catalog.clone(),
            done: HashMap::new(),
            pending: HashMap::new(),
            behind: HashMap::new(),
            present: Micros::MIN,
        };
        wait.advance(catalog, now, |_, _| false);
        wait
    }

    /// Also waits until the tables without a schedule have reached a wall-clock time.
    #[must_use]
    pub fn until(self, present: Micros) -> Self {
        let definitions = self.pending.keys().filter_map(|name| self.first_catalog.definition(name));
        let artifacts = definitions.filter_map(|definition| Some((definition.table, Artifact::from_document(&definition.document).ok()?)));
        let is_behind =
            |artifact: &Artifact| artifact.timing.schedule.is_none() && TableClock::of(artifact, &self.first_catalog).is_behind(present);
        Self { behind: artifacts.filter(|(_, artifact)| is_behind(artifact)).collect(), present, ..self }
    }

    /// Makes the tables due that have not reached that time.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn request_runs(&self, cluster: &Cluster) -> Result<()> {
        time_requests::request(cluster, &Vec::from_iter(self.behind.keys().copied()), self.present).await
    }

    /// Whether some table has not reached that time.
    pub(crate) fn has_requests(&self) -> bool {
        !self.behind.is_empty()
    }

    /// The start of the wait.
    #[must_use]
    pub fn began(&self) -> Duration {
        self.began
    }

    /// The tables and ancestors that still exist, and have not caught up.
    pub fn pending(&self) -> impl ExactSizeIterator<Item = &String> {
        self.pending.keys()
    }

    /// The pending tables that wait for no input, each with the time that it must reach.
    pub(crate) fn next(&self, catalog: &Catalog) -> impl Iterator<Item = (&String, Duration)> {
        let is_behind = |artifact: &Artifact| TableClock::of(artifact, catalog).is_behind(self.present);
        let has_time = move |table: &TableId| !self.behind.get(table).is_some_and(is_behind);
        self.pending.iter().filter_map(move |(name, table)| Some((name, self.target(catalog, table.filter(has_time)?))))
    }

    fn target(&self, catalog: &Catalog, table: TableId) -> Duration {
        let unread = inputs(catalog, table).filter_map(|followed| {
            let (time, version) = self.done.get(&followed.input)?;
            // A table that no change has concerned reaches a cut without moving its cursors.
            let reached = catalog.cuts.last(Track::Rows(table)).filter(|span| span.contents.is_exact());
            let at_cut = reached.and_then(|span| catalog.cuts.at(Track::Rows(followed.input), span.until - 1)?.contents.version.single());
            (!followed.dirty.is_empty() || followed.cursor.lowest(&KeyRange::ALL).max(at_cut.unwrap_or_default()) < *version)
                .then_some(*time)
        });
        unread.fold(self.began, Ord::max)
    }

    /// Takes in whether each table has the changes of its inputs up to a time. `catalog` must be at least as new as that knowledge.
    pub fn advance(&mut self, catalog: &Catalog, now: Duration, has_followed: impl Fn(&str, Duration) -> bool) {
        self.pending.clear();
        let is_same = |id: TableId, old: &Artifact| {
            catalog.definition(&old.name).filter(|new| new.table == id).map(|new| &new.document)
                == self.first_catalog.definition(&old.name).map(|old| &old.document)
        };
        self.behind.retain(|id, artifact| is_same(*id, artifact) && TableClock::of(artifact, catalog).is_behind(self.present));
        let mut earlier = HashSet::new();
        for table in ancestors_first(catalog, &self.tables).into_iter().filter_map(|id| catalog.table_by_id(id)) {
            let is_next =
                inputs(catalog, table.id).all(|followed| !earlier.contains(&followed.input) || self.done.contains_key(&followed.input));
            earlier.insert(table.id);
            if self.done.contains_key(&table.id) {
                continue;
            }
            if !self.behind.contains_key(&table.id) && is_next && has_followed(&table.name, self.target(catalog, table.id)) {
                let version = |catalog: &Catalog| catalog.published(table.id).map(|state| state.version);
                let time = if version(catalog) == version(&self.first_catalog) { self.began } else { now };
                self.done.insert(table.id, (time, version(catalog).unwrap_or_default()));
            } else {
                self.pending.insert(table.name.clone(), is_next.then_some(table.id));
            }
        }
    }
}

fn inputs(catalog: &Catalog, table: TableId) -> impl Iterator<Item = &FollowedInput> {
    let is_stored = catalog.table_by_id(table).is_some_and(|table| !table.spec.is_view());
    catalog.published(table).filter(|_| is_stored).into_iter().flat_map(|state| &state.inputs)
}

/// The derived ones among the tables and their ancestors, each after its inputs.
fn ancestors_first(catalog: &Catalog, names: &[String]) -> Vec<TableId> {
    let mut stack: Vec<_> = names.iter().filter_map(|name| Some((catalog.table(name)?.id, false))).collect();
    let (mut seen, mut ordered) = (HashSet::new(), Vec::new());
    while let Some((id, is_expanded)) = stack.pop() {
        if is_expanded {
            ordered.push(id);
        } else if catalog.table_by_id(id).is_some_and(|table| catalog.definition(&table.name).is_some()) && seen.insert(id) {
            stack.push((id, true));
            stack.extend(inputs(catalog, id).map(|followed| (followed.input, false)));
        }
    }
    ordered
}
