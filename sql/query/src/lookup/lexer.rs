//! The shape of a key lookup: the dialect's tokens go in, and come out with their literals set apart.
//!
//! It accepts only text that every SQL tokenizer splits in the same way. Comments, parentheses, casts, fractions and backslashes are
//! left to the planner.

use super::MAX_SQL_BYTES;
use sql_dialect::lexer::{self, Kind};
use std::borrow::Cow;

/// A token. The values of literals are kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A keyword or an unquoted name, as written.
    Word(&'a str),
    /// A name in double quotes, without them.
    Quoted(&'a str),
    /// Punctuation or a comparison operator.
    Symbol(&'a str),
    /// The literal at this position of [`Lexed::literals`].
    Literal(usize),
}

/// A value in a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Literal<'a> {
    Integer(i64),
    Text(Cow<'a, str>),
    Bool(bool),
    /// A parameter, counted from 0.
    Parameter(usize),
}

impl Literal<'_> {
    pub(super) fn into_owned(self) -> Literal<'static> {
        match self {
            Self::Integer(number) => Literal::Integer(number),
            Self::Text(text) => Literal::Text(Cow::Owned(text.into_owned())),
            Self::Bool(flag) => Literal::Bool(flag),
            Self::Parameter(index) => Literal::Parameter(index),
        }
    }
}

/// A statement after lexing.
#[derive(Debug, Default)]
pub(super) struct Lexed<'a> {
    pub(super) tokens: Vec<Token<'a>>,
    pub(super) literals: Vec<Literal<'a>>,
    /// The tokens as text, with a mark of its kind in the place of each literal. Statements of one shape share a plan.
    pub(super) shape: String,
}

impl Lexed<'_> {
    /// Whether the statement has exactly the parameters `$1` to `$count`, each once.
    pub(super) fn uses_each_once(&self, count: usize) -> bool {
        let used = self.literals.iter().filter(|literal| matches!(literal, Literal::Parameter(_))).count();
        used == count && (0..count).all(|index| self.literals.contains(&Literal::Parameter(index)))
    }
}

/// The tokens of `sql`, or `None` if it has any that a key lookup does not need.
pub(super) fn lex(sql: &str) -> Option<Lexed<'_>> {
    if sql.len() > MAX_SQL_BYTES {
        return None;
    }
    let mut lexed = Lexed { tokens: Vec::with_capacity(32), literals: Vec::new(), shape: String::with_capacity(2 * sql.len()) };
    let (mut tokens, mut last) = (lexer::tokens(sql).peekable(), lexer::Token { kind: Kind::Symbol, text: "", start: 0 });
    while let Some(mut token) = tokens.next() {
        let continues = |next: &lexer::Token<'_>| match token.text {
            "-" => next.kind == Kind::Number,
            "<" | ">" => next.text == "=",
            _ => false,
        };
        if let Some(next) = tokens.next_if(|next| next.start == token.end() && continues(next)) {
            (token.kind, token.text) = (next.kind, &sql[token.start..next.end()]);
        }
        if !is_plain_gap(last, &sql[last.end()..token.start], token) {
            return None;
        }
        lexed.push(token)?;
        last = token;
    }
    Some(lexed)
}

/// Whether no tokenizer joins two tokens, as in `x'00'` and `>-1`, or splits a qualified name.
fn is_plain_gap(last: lexer::Token<'_>, gap: &str, next: lexer::Token<'_>) -> bool {
    match gap {
        "" => (last.kind == Kind::Symbol || matches!(next.kind, Kind::Symbol | Kind::End)) && !next.text.starts_with('-'),
        _ => gap.bytes().all(|byte| b" \t\n\r".contains(&byte)) && last.text != "." && next.text != ".",
    }
}

impl<'a> Lexed<'a> {
    fn push(&mut self, token: lexer::Token<'a>) -> Option<()> {
        let (text, inner) = (token.text, || &token.text[1..token.text.len() - 1]);
        let (own, shape) = match token.kind {
            Kind::End => return Some(()),
            Kind::Word if token.is("true") || token.is("false") => (self.literal(Literal::Bool(token.is("true"))), "!"),
            Kind::Word if text.is_ascii() && !text.contains('$') => (Token::Word(text), text),
            Kind::QuotedName if !inner().contains('"') => (Token::Quoted(inner()), text),
            Kind::Symbol if matches!(text, "," | ";" | "*" | "." | "=" | "<" | "<=" | ">" | ">=") => (Token::Symbol(text), text),
            Kind::Number => {
                (self.literal(Literal::Integer(text.strip_prefix('-').map_or_else(|| digits(text), |rest| Some(-digits(rest)?))?)), "#")
            }
            Kind::Parameter => (self.literal(Literal::Parameter(usize::try_from(digits(&text[1..])? - 1).ok()?)), "$"),
            Kind::String if text.starts_with('\'') && !text.contains('\\') => {
                let value = if inner().contains('\'') { inner().replace("''", "'").into() } else { inner().into() };
                (self.literal(Literal::Text(value)), "'")
            }
            _ => return None,
        };
        self.tokens.push(own);
        self.shape.extend([shape, " "]);
        Some(())
    }

    fn literal(&mut self, literal: Literal<'a>) -> Token<'a> {
        self.literals.push(literal);
        Token::Literal(self.literals.len() - 1)
    }
}

/// An integer without leading zeros.
fn digits(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.len() == 1 || !text.starts_with('0'))
}
