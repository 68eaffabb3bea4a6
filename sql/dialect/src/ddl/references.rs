//! Table references in a stored query: qualifies them, and lets them follow a rename. All other text stays as it is.

use super::syntax::Name;
use crate::grammar::quoted;
use crate::parse::offset_of;
use crate::traversal::Visit;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectNamePart, Query, TableFactor, Visitor};
use datafusion::sql::sqlparser::tokenizer::Span;
use std::ops::ControlFlow;

/// The new text of a table reference.
#[derive(Clone, Debug)]
pub enum Replacement {
    /// The same table, in this schema.
    Schema(String),
    /// Another table or a subquery. It takes the old name as its alias.
    Relation(String),
}

/// Replaces references to tables. Those to common table expressions and to functions are not offered.
///
/// # Errors
/// `InvalidArgument` if the SQL does not parse.
pub fn replace_tables(sql: &str, replace: &mut dyn FnMut(&Name) -> Option<Replacement>) -> Result<String> {
    let statements = crate::grammar::parse_statements(sql).map_err(|e| Reason::SyntaxError.error(format!("syntax error: {e}")))?;
    let mut finder = Finder { replace, scopes: Vec::new(), edits: Vec::new(), full_names: Vec::new(), full_columns: Vec::new() };
    let _ = Visit::visit(&statements, &mut finder);
    let with_database = finder.full_columns.iter().filter(|(table, _)| finder.full_names.contains(table));
    finder.edits.extend(with_database.map(|(_, database)| (*database, String::new())));
    finder.edits.sort_by_key(|(span, _)| (span.start.line, span.start.column));
    finder.edits.dedup();
    let (mut out, mut at) = (String::with_capacity(sql.len()), 0);
    for (span, text) in &finder.edits {
        out.push_str(sql.get(at..offset_of(sql, span.start)).ok_or_else(|| Error::internal("references to tables overlap"))?);
        out.push_str(text);
        at = offset_of(sql, span.end);
    }
    Ok(out + &sql[at..])
}

/// The common table expressions of one query.
struct Scope {
    names: Vec<String>,
    /// How many are in scope. They are visited in order, before the rest of their query.
    visible: usize,
}

struct Finder<'a> {
    replace: &'a mut dyn FnMut(&Name) -> Option<Replacement>,
    scopes: Vec<Scope>,
    edits: Vec<(Span, String)>,
    /// The tables that are named with their database, which a replacement removes.
    full_names: Vec<Vec<String>>,
    /// The first three parts of each longer column reference, and the position of the first.
    full_columns: Vec<(Vec<String>, Span)>,
}

fn normalized(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

impl Visitor for Finder<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let names: Vec<_> = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| normalized(&cte.alias.name)).collect();
        let visible = if query.with.as_ref().is_some_and(|with| with.recursive) { names.len() } else { 0 };
        self.scopes.push(Scope { names, visible });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.scopes.pop();
        if let Some(outer) = self.scopes.last_mut() {
            outer.visible += 1;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        let TableFactor::Table { name, alias, args: None, .. } = table else { return ControlFlow::Continue(()) };
        let parts: Vec<_> = name.0.iter().filter_map(ObjectNamePart::as_ident).collect();
        let Some((last, before)) = parts.split_last() else { return ControlFlow::Continue(()) };
        let name = Name { schema: before.last().map(|schema| normalized(schema)), name: normalized(last) };
        if before.is_empty() && self.scopes.iter().any(|scope| scope.names.iter().take(scope.visible).any(|cte| *cte == name.name)) {
            return ControlFlow::Continue(());
        }
        self.full_names.extend((parts.len() == 3).then(|| parts.iter().copied().map(normalized).collect()));
        let start = parts[0].span.start;
        match (self.replace)(&name) {
            Some(Replacement::Schema(schema)) => self.edits.push((Span { start, end: last.span.start }, format!("{}.", quoted(&schema)))),
            Some(Replacement::Relation(text)) => {
                let text = if alias.is_some() { text } else { format!("{text} AS {}", quoted(&name.name)) };
                self.edits.push((Span { start, end: last.span.end }, text));
            }
            None => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [database, schema, _, _, ..] = parts.as_slice()
        {
            self.full_columns
                .push((parts[..3].iter().map(normalized).collect(), Span { start: database.span.start, end: schema.span.start }));
        }
        if let Expr::CompoundIdentifier(parts) = expr
            && let [schema, table, _, ..] = parts.as_slice()
            && let Some(Replacement::Relation(_)) = (self.replace)(&Name { schema: Some(normalized(schema)), name: normalized(table) })
        {
            self.edits.push((Span { start: schema.span.start, end: table.span.start }, String::new()));
        }
        ControlFlow::Continue(())
    }
}
