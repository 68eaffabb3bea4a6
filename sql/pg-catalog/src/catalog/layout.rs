//! The names, OIDs and columns of the catalog relations, from `data/relations.txt`.

use super::model::{Column, Relation};
use crate::types::{self, Oid};
use std::sync::{Arc, LazyLock};

pub(crate) const PG_CATALOG: &str = "pg_catalog";
pub(crate) const INFORMATION_SCHEMA: &str = "information_schema";

#[derive(Debug)]
pub(crate) struct Layout {
    pub oid: Oid,
    pub relation: Arc<Relation>,
}

pub(super) static LAYOUTS: LazyLock<Vec<Layout>> = LazyLock::new(|| {
    include_str!("../../data/relations.txt").lines().map(|line| parse(line).expect("generate.sql writes these fields")).collect()
});

fn parse(line: &str) -> Option<Layout> {
    let [schema, name, oid, kind, columns] = line.split('|').collect::<Vec<_>>().try_into().ok()?;
    let relation = Relation {
        schema: schema.to_owned(),
        name: name.to_owned(),
        view_definition: (kind == "v").then(String::new),
        columns: columns.split(' ').map(parse_column).collect::<Option<_>>()?,
        ..Relation::default()
    };
    Some(Layout { oid: oid.parse().ok()?, relation: Arc::new(relation) })
}

fn parse_column(text: &str) -> Option<Column> {
    let (name, ty) = text.trim_end_matches('!').split_once(':')?;
    Some(Column {
        name: name.to_owned(),
        type_oid: types::named(ty)?,
        type_modifier: -1,
        not_null: text.ends_with('!'),
        ..Column::default()
    })
}

pub(crate) fn is_system_schema(schema: &str) -> bool {
    matches!(schema, PG_CATALOG | INFORMATION_SCHEMA)
}

/// Finds the view that PostgreSQL defines as the rows of this function.
pub(crate) fn of_function(name: &str) -> Option<&'static Layout> {
    let view = if name == "pg_show_all_settings" { "pg_settings" } else { name };
    find(&[view.to_owned()]).filter(|layout| layout.relation.view_definition.is_some())
}

/// Finds a catalog relation by the parts of its name.
pub(crate) fn find(parts: &[String]) -> Option<&'static Layout> {
    let (name, qualifiers) = parts.split_last()?;
    let schema = qualifiers.last().map_or(PG_CATALOG, String::as_str);
    LAYOUTS.iter().find(|layout| layout.relation.name == *name && layout.relation.schema == schema)
}
