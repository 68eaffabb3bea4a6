//! Reads by an inferred key: the filters of a scan go in, and the key ranges of the hashes that they allow come out.

use crate::filter_pushdown::PushedFilters;
use cluster_client::rows::key_hash::{KeyHash, inferred_key};
use cluster_client::rows::ranges::MAX_KEY_RANGES;
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test};
use common::schema::Table;
use common::value::Value;
use protocol::catalog::Catalog;

/// `None` unless the filters list the values of each column of the table's inferred key. The filters must still be applied.
pub(crate) fn inferred_ranges(catalog: &Catalog, table: &Table, pushed: &PushedFilters) -> Option<Vec<KeyRange>> {
    let (columns, predicates) = (inferred_key(catalog, table)?, pushed.all_predicates());
    let mut keys: Vec<Vec<Option<Value>>> = vec![Vec::new()];
    for column in columns {
        let values = predicates.iter().filter(|predicate| predicate.column == column.name).filter_map(listed).min_by_key(Vec::len)?;
        if keys.len() * values.len() > MAX_KEY_RANGES || values.iter().flatten().any(|value| value.ty() != column.ty) {
            return None;
        }
        keys = keys.iter().flat_map(|key| values.iter().map(|value| key.iter().chain([value]).cloned().collect())).collect();
    }
    keys.iter().map(|key| KeyHash::of_values(key).range(table).ok()).collect()
}

fn listed(predicate: &Predicate) -> Option<Vec<Option<Value>>> {
    match &predicate.test {
        Test::Compare(Comparison::Eq, value) => Some(vec![Some(value.clone())]),
        Test::In(values) => Some(values.iter().cloned().map(Some).collect()),
        Test::IsNull => Some(vec![None]),
        _ => None,
    }
}
