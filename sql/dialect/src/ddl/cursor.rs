//! The tokens of a DDL statement, and the phrases that all statements share.

use super::syntax::{Name, Options};
use crate::WarehouseDialect;
use crate::parse::MAX_SQL_BYTES;
use common::value::text::shown;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};
use std::ops::Range;

pub(super) struct Cursor<'a> {
    sql: &'a str,
    /// Without white space, comments and final semicolons. Each has its byte range.
    tokens: Vec<(Token, Range<usize>)>,
    pub at: usize,
    /// The database of the connection.
    database: &'a str,
}

pub(super) fn unsupported(what: &str, remedy: &str) -> Error {
    Reason::FeatureNotSupported.error(format!("{what} is not supported: {remedy}"))
}

/// The name that the cluster's one database has in every connection.
pub(super) const DATABASE: &str = "stele";

/// Checks the first of the three parts of a name, as a query does.
///
/// # Errors
/// `FeatureNotSupported` for any database but that of the connection.
pub fn check_database(written: Option<&str>, connected: &str) -> Result<()> {
    match written.filter(|name| ![connected, DATABASE].contains(name)) {
        Some(other) => Err(unsupported(&format!("a reference to the other database \"{other}\""), "connect to it, or write schema.table")),
        None => Ok(()),
    }
}

impl<'a> Cursor<'a> {
    pub fn new(sql: &'a str, database: &'a str) -> Result<Self> {
        if sql.len() > MAX_SQL_BYTES {
            return Err(
                Reason::ProgramLimitExceeded.error(format!("the statement has {} bytes; at most {MAX_SQL_BYTES} are allowed", sql.len()))
            );
        }
        let found = Tokenizer::new(&WarehouseDialect, sql).tokenize_with_location();
        let found = found.map_err(|e| Reason::SyntaxError.error(format!("syntax error: {e}")))?;
        let (mut rest, mut place) = (sql.chars(), (1, 1));
        let mut offset = |to: Location| {
            while place < (to.line, to.column)
                && let Some(next) = rest.next()
            {
                place = if next == '\n' { (place.0 + 1, 1) } else { (place.0, place.1 + 1) };
            }
            sql.len() - rest.as_str().len()
        };
        let found = found.into_iter().filter(|found| !matches!(found.token, Token::Whitespace(_)));
        let mut tokens: Vec<_> = found.map(|found| (found.token, offset(found.span.start)..offset(found.span.end))).collect();
        tokens.truncate(tokens.iter().rposition(|(token, _)| *token != Token::SemiColon).map_or(0, |last| last + 1));
        if tokens.iter().any(|(token, _)| *token == Token::SemiColon) {
            return Err(Reason::SyntaxError.error("expected exactly one statement: send each by itself"));
        }
        Ok(Self { sql, tokens, at: 0, database })
    }

    pub fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.at).map(|(token, _)| token)
    }

    /// Whether the keywords or symbols of `phrase` come next. A quoted word is no keyword.
    pub fn is(&self, phrase: &str) -> bool {
        let is_at =
            |(word, at): (&str, usize)| self.tokens.get(at).is_some_and(|(_, range)| self.sql[range.clone()].eq_ignore_ascii_case(word));
        phrase.split(' ').zip(self.at..).all(is_at)
    }

    pub fn is_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is(phrase))
    }

    pub fn eat(&mut self, phrase: &str) -> bool {
        let found = self.is(phrase);
        self.at += if found { phrase.split(' ').count() } else { 0 };
        found
    }

    pub fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    /// Removes `phrase` from the end of the statement.
    pub fn eat_last(&mut self, phrase: &str) -> bool {
        let (at, start) = (self.at, self.tokens.len().saturating_sub(phrase.split(' ').count()).max(self.at));
        self.at = start;
        let found = self.is(phrase);
        if found {
            self.tokens.truncate(start);
        }
        self.at = at;
        found
    }

    pub fn require(&mut self, phrase: &str) -> Result<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.unexpected(phrase)) }
    }

    /// Fails if one of these clauses comes next.
    pub fn refuse(&self, clauses: &[&str], remedy: &str) -> Result<()> {
        clauses.iter().find(|clause| self.is(clause)).map_or(Ok(()), |clause| Err(unsupported(clause, remedy)))
    }

    pub fn unexpected(&self, expected: &str) -> Error {
        let place = self.tokens.get(self.at).map(|(_, range)| format!("or near \"{}\"", shown(&self.sql[range.clone()])));
        Reason::SyntaxError.error(format!("syntax error at {}: expected {expected}", place.as_deref().unwrap_or("end of input")))
    }

    pub fn identifier(&mut self) -> Result<String> {
        let name = match self.peek() {
            Some(Token::Word(word)) if word.quote_style.is_none() => word.value.to_ascii_lowercase(),
            Some(Token::Word(word)) if !word.value.is_empty() => word.value.clone(),
            _ => return Err(self.unexpected("a name")),
        };
        self.at += 1;
        Ok(name)
    }

    pub fn path(&mut self) -> Result<Vec<String>> {
        self.separated(".", Self::identifier)
    }

    pub fn name(&mut self) -> Result<Name> {
        let path = self.path()?;
        self.name_of(path)
    }

    pub fn name_of(&self, mut path: Vec<String>) -> Result<Name> {
        let name = path.pop().filter(|_| path.len() <= 2).ok_or_else(|| self.unexpected("a name of the form schema.table before it"))?;
        let schema = path.pop();
        check_database(path.pop().as_deref(), self.database).map(|()| Name { schema, name })
    }

    pub fn string(&mut self) -> Result<String> {
        let text = match self.peek() {
            Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text)) => text.clone(),
            Some(Token::DollarQuotedString(text)) => text.value.clone(),
            _ => return Err(self.unexpected("a string")),
        };
        self.at += 1;
        Ok(text)
    }

    pub fn number(&mut self) -> Result<u32> {
        let number = if let Some(Token::Number(digits, _)) = self.peek() { digits.parse().ok() } else { None };
        self.at += usize::from(number.is_some());
        number.ok_or_else(|| self.unexpected("a whole number"))
    }

    pub fn separated<T>(&mut self, separator: &str, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// `(item, …)`.
    pub fn list<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.require("(")?;
        let items = self.separated(",", item)?;
        self.require(")").map(|()| items)
    }

    pub fn options(&mut self) -> Result<Options> {
        let mut seen = std::collections::HashSet::new();
        self.list(|cursor| {
            let key = cursor.identifier()?;
            if !seen.insert(key.clone()) {
                return Err(Reason::InvalidParameterValue.error(format!("parameter \"{key}\" specified more than once")));
            }
            if !cursor.eat("=") {
                return Ok((key, "true".into()));
            }
            Ok((key, cursor.number().map(|number| number.to_string()).or_else(|_| cursor.identifier()).or_else(|_| cursor.string())?))
        })
    }

    /// Whether `CASCADE` follows, rather than `RESTRICT` or nothing.
    pub fn cascade(&mut self) -> bool {
        !self.eat("RESTRICT") && self.eat("CASCADE")
    }

    /// The text of one or more tokens, up to one of `ends` outside of brackets.
    pub fn text_until(&mut self, ends: &[&str]) -> Result<&'a str> {
        let (first, mut depth) = (self.at, 0_usize);
        while let Some(token) = self.peek().filter(|_| depth > 0 || self.at == first || !self.is_any(ends)) {
            match token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket if depth == 0 => break,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
        if self.at == first || depth > 0 {
            return Err(self.unexpected(if depth > 0 { ")" } else { "an expression" }));
        }
        Ok(&self.sql[self.tokens[first].1.start..self.tokens[self.at - 1].1.end])
    }

    /// The tokens from `first` up to the present one, in lower case.
    pub fn words_since(&self, first: usize) -> Vec<String> {
        self.tokens[first..self.at].iter().map(|(_, range)| self.sql[range.clone()].to_ascii_lowercase()).collect()
    }
}
