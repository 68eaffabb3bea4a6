//! The wire format of the catalog: the delta between two catalog versions, which the master sends to gateways.

use super::cuts::{Cut, CutId, Node, Span};
use super::{Alert, Catalog, ChangeRecord, Definition, Notice, Record, RefreshState, RunRecord, Server, StageWorker, Tablet};
use common::delta_sync::{Keyed, Part};
use common::identity::ClusterId;
use common::ids::{RunId, ServerId, TableId, TabletId};
use common::schema::Table;
use common::time::Micros;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What brings a catalog from one version to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CatalogChanges {
    /// See [`Catalog::cluster`]. The master that sends the changes fills it in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// The version that they begin at; `None`: all there is, whatever was before.
    pub base: Option<u64>,
    /// The version afterwards.
    pub version: u64,
    /// See [`Catalog::tables`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub tables: Part<Arc<Table>>,
    /// See [`Catalog::tablets`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub tablets: Part<Tablet>,
    /// See [`Catalog::servers`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub servers: Part<Server>,
    /// See [`Catalog::definitions`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub definitions: Part<Definition>,
    /// See [`Catalog::retired`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub retired: Part<Definition>,
    /// See [`Catalog::definitions_version`].
    #[serde(default)]
    pub definitions_version: u64,
    /// See [`Catalog::published`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub published: Part<RefreshState>,
    /// The list of [`Catalog::cuts`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub cuts: Part<Cut>,
    /// The nodes of [`Catalog::cuts`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub cut_nodes: Part<Node>,
    /// The spans of [`Catalog::cuts`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub cut_spans: Part<Span>,
    /// All of [`Catalog::watermarks`], if they change.
    #[serde(default)]
    pub watermarks: Option<Vec<(TableId, Micros)>>,
    /// All of [`Catalog::ingesting`], if it changes.
    #[serde(default)]
    pub ingesting: Option<Vec<TableId>>,
    /// All of [`Catalog::protected`], if it changes.
    #[serde(default)]
    pub protected: Option<Vec<TableId>>,
    /// All of [`Catalog::seeds`], if they change.
    #[serde(default)]
    pub seeds: Option<Vec<(TableId, Micros)>>,
    /// See [`Catalog::run_records`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub run_records: Part<RunRecord>,
    /// All of [`Catalog::change_records`], if they change.
    #[serde(default)]
    pub change_records: Option<Vec<ChangeRecord>>,
    /// See [`Catalog::alerts`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub alerts: Part<Alert>,
    /// See [`Catalog::notices`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub notices: Part<Notice>,
    /// See [`Catalog::records`].
    #[serde(default, skip_serializing_if = "Part::is_empty")]
    pub records: Part<Record>,
    /// All of [`Catalog::stage_workers`], if they change. Otherwise the list stays, even if `base` is `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_workers: Option<Vec<StageWorker>>,
}

impl Catalog {
    /// The catalog after changes, in the time of what differs (changed tablets take a walk over all of them); `None` if they begin
    /// at another version than this.
    #[must_use]
    pub fn after(&self, changes: CatalogChanges) -> Option<Self> {
        let mut new = match changes.base {
            None => Self::default(),
            Some(base) if base == self.version => self.clone(),
            Some(_) => return None,
        };
        new.cluster = changes.cluster.or_else(|| self.cluster.clone());
        new.version = changes.version;
        new.definitions_version = changes.definitions_version;
        new.tables.change(changes.tables);
        if !changes.tablets.is_empty() {
            new.tablets = Arc::new(new.tablets.after(changes.tablets));
        }
        change(&mut new.servers, changes.servers);
        change(&mut new.definitions, changes.definitions);
        change(&mut new.retired, changes.retired);
        change(&mut new.published, changes.published);
        change(&mut new.cuts.list, changes.cuts);
        change(&mut new.cuts.nodes, changes.cut_nodes);
        change(&mut new.cuts.spans, changes.cut_spans);
        new.watermarks = changes.watermarks.map_or(new.watermarks, |all| all.into_iter().collect());
        new.ingesting = changes.ingesting.map_or(new.ingesting, |all| all.into_iter().collect());
        new.protected = changes.protected.map_or(new.protected, |all| all.into_iter().collect());
        new.seeds = changes.seeds.map_or(new.seeds, |all| all.into_iter().collect());
        change(&mut new.run_records, changes.run_records);
        new.change_records = changes.change_records.map_or(new.change_records, Arc::new);
        change(&mut new.alerts, changes.alerts);
        change(&mut new.notices, changes.notices);
        change(&mut new.records, changes.records);
        new.stage_workers = changes.stage_workers.map_or_else(|| self.stage_workers.clone(), Arc::new);
        Some(new)
    }
}

impl From<CatalogChanges> for Catalog {
    fn from(changes: CatalogChanges) -> Self {
        Self::default().after(CatalogChanges { base: None, ..changes }).unwrap_or_default()
    }
}

impl From<Catalog> for CatalogChanges {
    fn from(all: Catalog) -> Self {
        Self {
            cluster: all.cluster,
            base: None,
            version: all.version,
            tables: put(all.tables.all().cloned()),
            tablets: put(all.tablets.iter().cloned()),
            servers: put(all.servers.values().map(|s| Server::clone(s))),
            definitions: put(all.definitions.values().map(|d| Definition::clone(d))),
            retired: put(all.retired.values().map(|d| Definition::clone(d))),
            definitions_version: all.definitions_version,
            published: put(all.published.values().map(|p| RefreshState::clone(p))),
            cuts: put(all.cuts.list.values().map(|cut| **cut)),
            cut_nodes: put(all.cuts.nodes.values().map(|node| Node::clone(node))),
            cut_spans: put(all.cuts.spans.values().map(|span| Span::clone(span))),
            watermarks: Some(all.watermarks.into_iter().collect()),
            ingesting: Some(all.ingesting.into_iter().collect()),
            protected: Some(all.protected.into_iter().collect()),
            seeds: Some(all.seeds.into_iter().collect()),
            run_records: put(all.run_records.values().map(|r| RunRecord::clone(r))),
            change_records: Some(Arc::unwrap_or_clone(all.change_records)),
            alerts: put(all.alerts.values().map(|a| Alert::clone(a))),
            notices: put(all.notices.values().map(|n| Notice::clone(n))),
            records: put(all.records.values().map(|r| Record::clone(r))),
            stage_workers: (!all.stage_workers.is_empty()).then(|| all.stage_workers.to_vec()),
        }
    }
}

fn put<T: Keyed>(items: impl Iterator<Item = T>) -> Part<T> {
    Part { put: items.collect(), gone: Vec::new() }
}

fn change<T: Keyed>(items: &mut OrdMap<T::Key, Arc<T>>, part: Part<T>) {
    for key in &part.gone {
        items.remove(key);
    }
    items.extend(part.put.into_iter().map(|item| (item.key(), Arc::new(item))));
}

macro_rules! keyed {
    ($($item:ident by $key:ident: $ty:ty),* $(,)?) => {
        $(
            impl Keyed for $item {
                type Key = $ty;

                fn key(&self) -> $ty {
                    self.$key.clone()
                }
            }
        )*
    };
}

keyed!(
    Tablet by id: TabletId,
    Server by id: ServerId,
    Definition by name: String,
    RefreshState by table: TableId,
    RunRecord by run: RunId,
    Notice by id: u64,
    Record by key: String,
    Cut by id: CutId,
    Node by table: TableId,
);

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::Epoch;
    use common::key::KeyRange;

    #[test]
    fn a_catalog_crosses_the_wire_as_changes_from_nothing() {
        let (server, table) = (ServerId(7), TableId(3));
        let mut catalog = Catalog { version: 9, definitions_version: 2, ..Catalog::default() };
        catalog.servers.insert(server, Arc::new(Server { id: server, address: "127.0.0.1:1".into() }));
        catalog.watermarks.insert(table, Micros(5));
        catalog.protected.insert(table);
        catalog.seeds.insert(table, Micros(6));
        let definition =
            Definition { name: "a.b".into(), table, document: "{}".into(), fingerprint: "f".into(), paused: false, applied_at: Micros(1) };
        catalog.definitions.insert("a.b".into(), Arc::new(definition));
        let alert = Alert { table, since: Micros(7), ..Alert::default() };
        catalog.notices.insert(3, Arc::new(Notice { id: 3, alert: alert.clone(), ..Notice::default() }));
        catalog.alerts.insert(alert.key(), Arc::new(alert));
        catalog.run_records.insert(RunId(8), Arc::new(RunRecord { run: RunId(8), ..RunRecord::default() }));
        let tablet = Tablet { id: TabletId(4), table, range: KeyRange::ALL, epoch: Epoch(1), server: Some(server), open: true };
        catalog.tablets = Arc::new(vec![tablet].into());
        let text = serde_json::to_string(&catalog).unwrap();
        assert_eq!(serde_json::from_str::<Catalog>(&text).unwrap(), catalog);
        // Within an enum that carries its tag among its fields, as replies do.
        assert_eq!(serde_json::from_value::<Catalog>(serde_json::to_value(&catalog).unwrap()).unwrap(), catalog);
    }
}
