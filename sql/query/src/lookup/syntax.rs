//! The parser of key lookups: tokens go in, and the names and comparisons of one `SELECT` come out.
//!
//! ```text
//! SELECT { * | column [, …] } FROM [dataset.]name WHERE condition [AND …] [ORDER BY column [ASC | DESC] [, …]] [LIMIT value] [;]
//! condition: column { = | < | <= | > | >= } value  |  column BETWEEN value AND value
//! ```

use super::lexer::Token;
use common::value::ValueType;
use datafusion::sql::sqlparser::ast::{Expr, Ident};
use datafusion::sql::sqlparser::parser::Parser;
use sql_dialect::WarehouseDialect;
use sql_dialect::traversal::{visit_expressions, visit_relations};
use std::ops::ControlFlow;

/// A statement of the grammar above. Names are normalized.
#[derive(Debug)]
pub(super) struct Select {
    /// `None` for `*`.
    pub(super) columns: Option<Vec<String>>,
    pub(super) table: String,
    pub(super) conditions: Vec<Condition>,
    /// Each column with whether it is descending.
    pub(super) order: Vec<(String, bool)>,
    pub(super) limit: Option<Operand>,
    /// Every column name in the text.
    mentions: Vec<String>,
}

/// A comparison of a column with a value.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) column: String,
    pub(super) comparison: Comparison,
    pub(super) operand: Operand,
}

/// What a [`Condition`] says about its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Above { inclusive: bool },
    Below { inclusive: bool },
}

/// A value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Operand {
    /// Its position among the literals of the statement.
    pub(super) literal: usize,
    /// The type in front of it, as in `date '2026-01-31'`.
    pub(super) declared: Option<ValueType>,
}

/// The statement of `tokens`, or `None` if they do not follow the grammar.
pub(super) fn parse(tokens: &[Token<'_>]) -> Option<Select> {
    let mut cursor = Cursor { rest: tokens, mentions: Vec::new() };
    cursor.keyword("select").then_some(())?;
    let columns = if cursor.symbol("*") { None } else { Some(cursor.list(Cursor::column)?) };
    cursor.keyword("from").then_some(())?;
    let first = cursor.name().filter(|name| !name.contains('.'))?;
    let table = if cursor.symbol(".") { format!("{first}.{}", cursor.name()?) } else { first };
    cursor.keyword("where").then_some(())?;
    let mut conditions = cursor.condition()?;
    while cursor.keyword("and") {
        conditions.extend(cursor.condition()?);
    }
    let mut order = Vec::new();
    if cursor.keyword("order") {
        cursor.keyword("by").then_some(())?;
        order = cursor.list(Cursor::sort_key)?;
    }
    let limit = if cursor.keyword("limit") { Some(cursor.operand()?) } else { None };
    cursor.symbol(";");
    cursor.rest.is_empty().then_some(Select { columns, table, conditions, order, limit, mentions: cursor.mentions })
}

struct Cursor<'t, 'a> {
    rest: &'t [Token<'a>],
    mentions: Vec<String>,
}

impl<'a> Cursor<'_, 'a> {
    fn take(&mut self) -> Option<Token<'a>> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    /// Consumes the next token if it is this keyword.
    fn keyword(&mut self, keyword: &str) -> bool {
        matches!(self.rest.first(), Some(Token::Word(word)) if word.eq_ignore_ascii_case(keyword)) && self.take().is_some()
    }

    /// Consumes the next token if it is this symbol.
    fn symbol(&mut self, symbol: &str) -> bool {
        matches!(self.rest.first(), Some(Token::Symbol(found)) if *found == symbol) && self.take().is_some()
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.symbol(",") {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn name(&mut self) -> Option<String> {
        match self.take()? {
            Token::Word(word) => Some(word.to_ascii_lowercase()),
            Token::Quoted(name) => Some(name.to_owned()),
            Token::Symbol(_) | Token::Literal(_) => None,
        }
    }

    fn column(&mut self) -> Option<String> {
        // The planner reads `ORDER BY ALL` as all columns, and a name that starts with `@` as a variable.
        let name = self.name().filter(|name| !name.eq_ignore_ascii_case("all") && !name.starts_with('@'))?;
        self.mentions.push(name.clone());
        Some(name)
    }

    fn sort_key(&mut self) -> Option<(String, bool)> {
        let column = self.column()?;
        Some((column, !self.keyword("asc") && self.keyword("desc")))
    }

    /// `BETWEEN` gives two conditions.
    fn condition(&mut self) -> Option<Vec<Condition>> {
        let column = self.column()?;
        if self.keyword("between") {
            let lower = Condition { column: column.clone(), comparison: Comparison::Above { inclusive: true }, operand: self.operand()? };
            self.keyword("and").then_some(())?;
            return Some(vec![lower, Condition { column, comparison: Comparison::Below { inclusive: true }, operand: self.operand()? }]);
        }
        let comparison = match self.take()? {
            Token::Symbol("=") => Comparison::Equal,
            Token::Symbol(operator @ (">" | ">=")) => Comparison::Above { inclusive: operator == ">=" },
            Token::Symbol(operator @ ("<" | "<=")) => Comparison::Below { inclusive: operator == "<=" },
            _ => return None,
        };
        Some(vec![Condition { column, comparison, operand: self.operand()? }])
    }

    fn operand(&mut self) -> Option<Operand> {
        let declared = if self.keyword("timestamp") { Some(ValueType::Timestamp) } else { self.keyword("date").then_some(ValueType::Date) };
        let Token::Literal(literal) = self.take()? else { return None };
        Some(Operand { literal, declared })
    }
}

impl Select {
    /// Whether the SQL parser finds the same table and columns in `sql`.
    ///
    /// It does not if a name is a keyword in its position, such as `user` or `current_date`. `sql` is short and has no nesting, so
    /// parsing it is safe in a server.
    pub(super) fn agrees_with_parser(&self, sql: &str) -> bool {
        let mut expected = self.mentions.clone();
        expected.push(self.table.clone());
        expected.sort_unstable();
        parsed_names(sql).is_some_and(|names| names == expected)
    }
}

/// The names of columns and tables in `sql`, sorted.
fn parsed_names(sql: &str) -> Option<Vec<String>> {
    let statements = Parser::parse_sql(&WarehouseDialect, sql).ok()?;
    let mut names = Vec::new();
    let _ = visit_expressions(&statements, |expr| {
        if let Expr::Identifier(name) = expr {
            names.push(normalized(name));
        }
        ControlFlow::<()>::Continue(())
    });
    let _ = visit_relations(&statements, |table| {
        names.push(table.0.iter().filter_map(|part| part.as_ident()).map(normalized).collect::<Vec<_>>().join("."));
        ControlFlow::<()>::Continue(())
    });
    names.sort_unstable();
    Some(names)
}

fn normalized(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}
