//! Edits of a query's text. The binder collects them by position, and everything between them stays as it was written.

use crate::WarehouseDialect;
use crate::parse::offset_of;
use datafusion::sql::sqlparser::ast::Spanned;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Edits {
    /// The old and the new text of names. The old one is checked, because a generated name has a position in its template.
    pub names: BTreeMap<Span, (String, String)>,
    /// The column list of each wildcard.
    pub wildcards: BTreeMap<Span, String>,
    /// Those of the wildcards that may gain columns. They are not applied.
    pub open_wildcards: BTreeMap<Span, String>,
    /// As `names`, for the tables that become subqueries. They change the bound query, so they are applied in a pass of their own.
    pub tables: BTreeMap<Span, (String, String)>,
    /// The condition of each natural join, by the position of its right side.
    pub joins: BTreeMap<Span, String>,
}

impl Edits {
    /// The edited text. `None` if two edits overlap.
    pub(super) fn apply(&self, sql: &str) -> Option<String> {
        let range = |span: &Span| offset_of(sql, span.start)..offset_of(sql, span.end);
        let names = self.names.iter().filter(|(span, (old, _))| sql.get(range(span)) == Some(old.as_str()));
        let mut edits: BTreeMap<Span, String> = names.map(|(span, (_, new))| (*span, new.clone())).collect();
        edits.extend(self.wildcards.clone().into_iter().chain(self.join_edits(sql)?));
        let (mut out, mut at) = (String::with_capacity(sql.len()), 0);
        for (span, text) in &edits {
            let replaced = range(span);
            out.extend([sql.get(at..replaced.start)?, text.as_str()]);
            at = replaced.end;
        }
        Some(out + &sql[at..])
    }

    /// The syntax tree has no positions of keywords and parentheses, so the right side of each natural join is parsed again.
    fn join_edits(&self, sql: &str) -> Option<Vec<(Span, String)>> {
        let (dialect, mut edits) = (WarehouseDialect, Vec::new());
        let tokens = if self.joins.is_empty() { Vec::new() } else { crate::grammar::tokenize(&dialect, sql).ok()? };
        let is = |token: &TokenWithSpan, keyword: Keyword| matches!(&token.token, Token::Word(word) if word.keyword == keyword);
        let is_written = |token: &&TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
        for at in (0..tokens.len()).filter(|at| is(&tokens[*at], Keyword::NATURAL)) {
            let Some(join) = tokens[at..].iter().position(|token| is(token, Keyword::JOIN)) else { continue };
            let rest = &tokens[at + join + 1..];
            let mut parser = Parser::new(&dialect).with_tokens_with_locations(rest.to_vec());
            let Some(condition) = parser.parse_table_factor().ok().and_then(|right| self.joins.get(&right.span())) else { continue };
            let end = rest.iter().take(parser.index()).rfind(is_written)?.span.end;
            let natural = Span::new(tokens[at].span.start, tokens[at + 1..].iter().find(is_written)?.span.start);
            edits.extend([(natural, String::new()), (Span::new(end, end), format!(" {condition}"))]);
        }
        Some(edits)
    }
}
