//! Explicit names for a stored query: records the edits after which a new column of a table cannot change what the query means.
//!
//! ```sql
//! SELECT b FROM p NATURAL JOIN r WHERE EXISTS (SELECT FROM s WHERE d = c)
//! SELECT p.b FROM p JOIN r USING (a) WHERE EXISTS (SELECT FROM s WHERE d = r.c)
//! ```

use crate::grammar::quoted;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{as_reference, unnested};
use crate::resolve::scope::{Column, Origin};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName, Spanned, TableAlias, WildcardAdditionalOptions};
use datafusion::sql::sqlparser::tokenizer::Span;
use std::rc::Rc;

impl Binder<'_> {
    /// The name of a column's relation, if the column needs one, and that name means the relation here.
    fn qualifier(&self, origin: Origin, column: &Column) -> Option<String> {
        let relations = &self.levels[origin.level].relations;
        let (planned, _) = as_reference(&column.value).filter(|_| origin.level < self.depth() || relations.len() > 1)?;
        let index = relations.iter().position(|relation| relation.planned == planned)?;
        let name = relations[index].name.as_ref()?;
        let found = self.find_relation(std::slice::from_ref(name)).ok()??;
        ((found.origin.level, found.index) == (origin.level, index)).then(|| quoted(name))
    }

    pub(super) fn qualify(&mut self, name: &Ident, origin: Origin, column: &Column) {
        if let Some(qualifier) = self.edits.as_ref().and_then(|_| self.qualifier(origin, column))
            && let Some(edits) = &mut self.edits
        {
            edits.names.insert(name.span, (name.to_string(), format!("{qualifier}.{name}")));
        }
    }

    /// In `GROUP BY`, an input column would take the name of an output column.
    pub(in crate::resolve) fn number_group_key(&mut self, key: &Expr, item: usize) {
        if let (Some(edits), Expr::Identifier(name)) = (&mut self.edits, unnested(key)) {
            edits.names.insert(name.span, (name.to_string(), (item + 1).to_string()));
        }
    }

    /// Lists the columns of a wildcard that `is_fixed`, or later turns out to be. `first` is the first part of its qualifier.
    pub(in crate::resolve) fn list_wildcard(
        &mut self,
        first: Option<&Ident>,
        options: &WildcardAdditionalOptions,
        columns: &[(Origin, Rc<Column>)],
        is_fixed: bool,
    ) {
        let star = options.wildcard_token.0.span;
        if self.edits.is_none() || star == Span::empty() || *options != WildcardAdditionalOptions::default() {
            return;
        }
        let name = |(origin, column): &(Origin, Rc<Column>)| match self.qualifier(*origin, column) {
            Some(qualifier) => format!("{qualifier}.{}", quoted(&column.output.name)),
            None => quoted(&column.output.name),
        };
        let list = columns.iter().map(name).collect::<Vec<_>>().join(", ");
        if let Some(edits) = &mut self.edits {
            let lists = if is_fixed { &mut edits.wildcards } else { &mut edits.open_wildcards };
            lists.insert(Span::new(first.map_or(star, |first| first.span).start, star.end), list);
        }
    }

    /// A column list renames by position, so no wildcard that it may cover can gain or lose a column.
    pub(in crate::resolve) fn fix_wildcards(&mut self, alias: &TableAlias) {
        if let Some(edits) = self.edits.as_mut().filter(|_| !alias.columns.is_empty()) {
            edits.wildcards.append(&mut edits.open_wildcards);
        }
    }

    /// The same for a stored table with these columns.
    pub(in crate::resolve) fn list_table(&mut self, name: &ObjectName, columns: &[String]) {
        if let Some(edits) = &mut self.edits {
            let list = columns.iter().map(|column| quoted(column)).collect::<Vec<_>>().join(", ");
            edits.tables.insert(name.span(), (name.to_string(), format!("(SELECT {list} FROM {name})")));
        }
    }

    /// Lists the keys of the natural join whose right side is at `right`.
    pub(in crate::resolve) fn list_join_keys(&mut self, right: Span, keys: &[[Rc<Column>; 2]]) {
        let names: Vec<_> = keys.iter().map(|[key, _]| quoted(&key.output.name)).collect();
        if let Some(edits) = &mut self.edits {
            edits.joins.insert(right, if names.is_empty() { "ON true".to_owned() } else { format!("USING ({})", names.join(", ")) });
        }
    }
}
