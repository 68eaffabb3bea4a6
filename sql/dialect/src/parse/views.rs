//! View inlining: rewrites the text of a query so that it reads common table expressions instead of views.
//!
//! Each view becomes one top-level `WITH` entry outside the reading query, so the names inside the two cannot collide.

use super::text::offset_of;
use crate::traversal::Visit;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectNamePart, TableFactor, Visitor};
use datafusion::sql::sqlparser::tokenizer::Span;
use std::ops::ControlFlow;

/// A query whose references to views name their `WITH` entries.
pub struct Redirected {
    pub sql: String,
    /// The view of each reference, in order. A view that is read twice is listed twice.
    pub references: Vec<String>,
}

/// Redirects the references to the tables for which `is_view` holds. All other text stays as it is.
///
/// # Errors
/// `InvalidArgument` if the SQL does not parse.
pub fn redirect_views(sql: &str, is_view: &dyn Fn(&str) -> bool) -> Result<Redirected> {
    let statements = crate::grammar::parse_statements(sql).map_err(|e| Reason::SyntaxError.error(format!("SQL does not parse: {e}")))?;
    let mut finder = ReferenceFinder { is_view, edits: Vec::new(), references: Vec::new() };
    let _ = Visit::visit(&statements, &mut finder);
    finder.edits.sort_by_key(|(span, _)| (span.start.line, span.start.column));
    let (mut out, mut at) = (String::with_capacity(sql.len()), 0);
    for (span, text) in &finder.edits {
        let before = sql.get(at..offset_of(sql, span.start)).ok_or_else(|| Error::internal("references to views overlap"))?;
        out.push_str(before);
        out.push_str(text);
        at = offset_of(sql, span.end);
    }
    out.push_str(&sql[at..]);
    Ok(Redirected { sql: out, references: finder.references })
}

/// The redirected query `sql` with the redirected queries of its `views`, each of which must follow the views that it reads.
pub fn with_views(views: &[(String, String)], sql: &str) -> String {
    let entries: Vec<_> = views.iter().map(|(name, sql)| format!("{} AS (\n{sql}\n)", entry_name(name))).collect();
    format!("WITH {}\nSELECT * FROM (\n{sql}\n) AS _reader", entries.join(",\n"))
}

/// A dataset name cannot contain `__`, so different views get different names.
fn entry_name(view: &str) -> String {
    format!("\"_view_{}\"", view.replace('.', "__"))
}

fn normalized(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

struct ReferenceFinder<'a> {
    is_view: &'a dyn Fn(&str) -> bool,
    edits: Vec<(Span, String)>,
    references: Vec<String>,
}

impl ReferenceFinder<'_> {
    /// The view that `dataset.name` refers to, and the position of that text.
    fn view(&self, dataset: &Ident, name: &Ident) -> Option<(String, Span)> {
        let view = format!("{}.{}", normalized(dataset), normalized(name));
        (self.is_view)(&view).then_some((view, Span { start: dataset.span.start, end: name.span.end }))
    }
}

impl Visitor for ReferenceFinder<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, .. } = table
            && let [ObjectNamePart::Identifier(dataset), ObjectNamePart::Identifier(name)] = name.0.as_slice()
            && let Some((view, span)) = self.view(dataset, name)
        {
            let alias = if alias.is_some() { String::new() } else { format!(" AS \"{}\"", normalized(name)) };
            self.edits.push((span, format!("{}{alias}", entry_name(&view))));
            self.references.push(view);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [dataset, name, _, ..] = parts.as_slice()
            && let Some((_, span)) = self.view(dataset, name)
        {
            self.edits.push((span, format!("\"{}\"", normalized(name))));
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_references_to_views_change() {
        let sql = "select 'é a.v', a.v.n -- a.v\nfrom A.\"v\" join a.v w on true join a.t on true";
        let found = redirect_views(sql, &|name| name == "a.v").unwrap();
        let want = "select 'é a.v', \"v\".n -- a.v\nfrom \"_view_a__v\" AS \"v\" join \"_view_a__v\" w on true join a.t on true";
        assert_eq!((found.sql.as_str(), found.references.len()), (want, 2));
    }
}
