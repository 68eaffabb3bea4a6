//! Access control of virtual system tables: a catalog goes in, and the part that a caller may see comes out.

use crate::authorization::Caller;
use protocol::catalog::Catalog;
use std::sync::Arc;

/// The visible tables without their hidden columns, and the definitions and versions of those that `has_details` accepts.
pub(super) fn visible_catalog(caller: &Caller, catalog: Arc<Catalog>, has_details: impl Fn(&str) -> bool) -> Arc<Catalog> {
    if caller.is_admin() {
        return catalog;
    }
    let mut visible = Catalog { tables: catalog.tables.iter().filter_map(|table| caller.redacted(table)).collect(), ..Catalog::default() };
    for (name, definition) in catalog.definitions.iter().filter(|(name, _)| caller.sees(name) && has_details(name)) {
        visible.definitions.insert(name.clone(), definition.clone());
        visible.published.extend(catalog.published.get(&definition.table).map(|state| (definition.table, state.clone())));
    }
    let declarations = visible.tables.iter().filter_map(|table| catalog.record(&protocol::catalog::ddl::declaration_key(table.id)));
    visible.records = declarations.map(|record| (record.key.clone(), record.clone())).collect();
    Arc::new(visible)
}
