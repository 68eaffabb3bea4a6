//! A cache of JSON row codecs, so that a request does not index its table's columns again.

use cluster_client::rows::json::JsonRows;
use common::ids::TableId;
use common::schema::Table;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The limit on the total weight of cached codecs.
const MAX_WEIGHT: usize = 100_000;
/// The weight of a codec is this plus the number of its table's columns.
const BASE_WEIGHT: usize = 50;

/// The codecs of recently used tables. A full cache is emptied.
#[derive(Debug, Default)]
pub struct RowCodecs {
    /// Held for one lookup or insertion.
    state: RwLock<State>,
}

#[derive(Debug, Default)]
struct State {
    codecs: BTreeMap<TableId, Arc<JsonRows>>,
    /// Of all insertions since the cache was last emptied.
    weight: usize,
}

impl RowCodecs {
    /// The codec of `table`. The catalog replaces a table when it changes, so the address identifies its schema.
    pub(crate) fn of(&self, table: Arc<Table>) -> Arc<JsonRows> {
        if let Some(codec) = self.state.read().codecs.get(&table.id).filter(|codec| Arc::ptr_eq(codec.table(), &table)) {
            return codec.clone();
        }
        let (id, weight) = (table.id, BASE_WEIGHT + table.columns.len());
        let codec = Arc::new(JsonRows::new(table));
        let mut state = self.state.write();
        if state.weight + weight > MAX_WEIGHT {
            *state = State::default();
        }
        state.weight += weight;
        state.codecs.insert(id, codec.clone());
        codec
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::{TableKind, TableSpec};

    fn table(id: usize) -> Arc<Table> {
        Arc::new(Table::create(TableId(id as u64), TableKind::Raw, TableSpec::named("raw.t")).unwrap())
    }

    #[test]
    fn a_codec_is_reused_until_its_table_changes_or_the_cache_is_full() {
        let (codecs, first) = (RowCodecs::default(), table(1));
        assert!(Arc::ptr_eq(&codecs.of(first.clone()), &codecs.of(first)));
        let altered = table(1);
        assert!(Arc::ptr_eq(codecs.of(altered.clone()).table(), &altered));
        for id in 0..=MAX_WEIGHT / BASE_WEIGHT {
            codecs.of(table(id));
        }
        assert!(codecs.state.read().codecs.len() < 10);
    }
}
