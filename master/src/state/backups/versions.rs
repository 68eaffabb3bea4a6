//! The version of every table in one state. The tables at these versions and that state make up a consistent cluster.

use crate::entry::Holds;
use crate::state::view::reader_pin;
use crate::state::{ByTable, ClusterState, Tablet};
use common::ids::{Seq, TableId, TabletId};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use protocol::catalog::history;
use protocol::connectors::captured;
use protocol::environment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One table in a state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableVersion {
    /// Its version. It is not below the cursor of any reader.
    pub version: VersionMap,
    /// Changes whenever its seqs are reused.
    pub history: u64,
    /// Whether it belongs to production. A state can be restored without the others.
    pub is_required: bool,
}

/// The raw and derived tables of a state, without the indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions(pub BTreeMap<TableId, TableVersion>);

impl Versions {
    /// Those of `state`, in which `visible` gives the seq that a tablet of a raw table has reached. `None` if it gives none for one.
    pub fn of(state: &ClusterState, visible: impl Fn(TabletId, &Tablet) -> Option<Seq>) -> Option<Self> {
        let (by_table, mut all) = (ByTable::of(state), BTreeMap::new());
        for table in state.tables.values().filter(|table| table.kind != TableKind::System && table.index.is_none()) {
            let version = match state.committed_version(table) {
                Some(version) => version,
                None => {
                    let tablets = by_table.tablets(table.id).filter_map(|id| Some((id, state.tablets.get(&id)?)));
                    let seqs = tablets.map(|(id, tablet)| Some((tablet.range.clone(), visible(id, tablet)?)));
                    let readers = by_table.followers(table.id).filter_map(|reader| state.derived.get(&reader)).flat_map(|d| &d.inputs);
                    let cursors = readers.filter(|followed| followed.input == table.id && !followed.cursor.is_empty());
                    cursors.fold(VersionMap::from_ranges(seqs.collect::<Option<_>>()?), |all, followed| all.max(&followed.cursor))
                }
            };
            let is_required = environment::of(&table.name).is_empty();
            all.insert(table.id, TableVersion { version, history: state.history_of(table.id), is_required });
        }
        Some(Self(all))
    }

    /// What tablets must keep so that `state`, which these are of, and every later state can be restored with its readers' cursors.
    #[must_use]
    pub fn holds(&self, state: &ClusterState) -> Holds {
        let by_table = ByTable::of(state);
        let hold = |table: TableId, version: &VersionMap| {
            let tablets = by_table.tablets(table).filter_map(|id| state.tablets.get(&id));
            let lowest = |tablet: &Tablet| version.lowest(&tablet.range).min(reader_pin(state, &by_table, tablet).unwrap_or(Seq::MAX));
            VersionMap::from_ranges(tablets.map(|tablet| (tablet.range.clone(), lowest(tablet))).collect())
        };
        self.0.iter().map(|(table, known)| (*table, hold(*table, &known.version))).collect()
    }
}

impl ClusterState {
    /// The version of a table that this state commits to: the published one of a derived table, or the checkpoint of a source.
    #[must_use]
    pub fn committed_version(&self, table: &Table) -> Option<VersionMap> {
        if let Some(derived) = self.derived.get(&table.id) {
            return Some(VersionMap::whole(derived.version));
        }
        self.records.get(&captured::Versions::key(&table.name))?.parse::<captured::Versions>().ok()?.checkpoint
    }

    /// False for a table that was purged, dropped or replaced, and for one of an environment.
    #[must_use]
    pub fn is_in_production(&self, table: TableId) -> bool {
        self.tables.get(&table).is_some_and(|table| environment::of(&table.name).is_empty())
    }

    /// Whether a restore of the whole cluster to an earlier time needs a table that was in production then.
    /// A dropped or replaced table counts until it is purged.
    #[must_use]
    pub fn is_needed_for_restore(&self, table: TableId) -> bool {
        self.is_in_production(table) || self.tables.get(&table).is_some_and(|table| table.dropped.is_some())
    }

    /// A number that changes whenever a table is rewound.
    #[must_use]
    pub fn history_of(&self, table: TableId) -> u64 {
        self.records.get(&history::table_key(table)).map_or(0, |record| record.version)
    }
}
