//! What the catalog says of how a derived table follows one input.

use common::ids::TableId;
use common::schema::Table;
use protocol::catalog::{Catalog, FollowedInput};

/// How far a derived table has followed an input; `None` if it has not begun to.
pub(super) fn cursor<'a>(catalog: &'a Catalog, name: &str, input: TableId) -> Option<&'a FollowedInput> {
    let published = catalog.published(catalog.definition(name)?.table)?;
    published.inputs.iter().find(|f| f.input == input && !f.cursor.is_empty())
}

/// Whether a reader still has results of rows that the input no longer shows. A change scan at the present would miss their changes.
pub(super) fn sees_expired_rows(catalog: &Catalog, reader: TableId, input: &Table) -> bool {
    input.max_age().is_some() && catalog.published(reader).and_then(|published| published.times()?.aged_at).is_some()
}
