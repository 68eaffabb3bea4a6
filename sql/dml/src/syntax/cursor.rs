//! A position in a statement, with the parsing steps that all statements share. A copy serves for backtracking.

use crate::limits::{MAX_NAME_BYTES, MAX_VALUES};
use common::value::text::shown;
use common::{Error, Reason, Result};
use file_reader::fields::unescape;
use query::client::PgType;
use sql_dialect::lexer::{Kind, Token};

/// The name of a table as a statement has it.
#[derive(Clone, Debug)]
pub struct TableName {
    /// The first of three parts.
    pub database: Option<String>,
    /// Absent if the search path decides.
    pub dataset: Option<String>,
    /// The name within the dataset.
    pub name: String,
}

/// The unread part of a statement.
#[derive(Clone, Copy)]
pub struct Cursor<'a> {
    sql: &'a str,
    /// The first unread token.
    pub next: Token<'a>,
    /// The end of the last consumed token.
    consumed: usize,
    /// The values that have been read, which bound the memory of the result.
    values: usize,
}

impl<'a> Cursor<'a> {
    /// The start of `sql`.
    pub fn new(sql: &'a str) -> Self {
        Self { sql, next: Token::at(sql, 0), consumed: 0, values: 0 }
    }

    /// Consumes one token.
    pub fn advance(&mut self) -> Token<'a> {
        self.consumed = self.next.end();
        std::mem::replace(&mut self.next, Token::at(self.sql, self.consumed))
    }

    /// A syntax error at the next token. Its subject is the byte offset.
    pub fn error(&self) -> Error {
        let error = match self.next.kind {
            Kind::End => Reason::SyntaxError.error("syntax error at end of input"),
            _ => Reason::SyntaxError.error(format!("syntax error at or near \"{}\"", shown(self.next.text))),
        };
        error.with_subject(&self.next.start.to_string())
    }

    /// Consumes a sequence of keywords and symbols, which spaces separate in `phrase`, if all of it follows.
    pub fn eat(&mut self, phrase: &str) -> bool {
        let mut after = *self;
        for word in phrase.split(' ') {
            if !after.next.text.eq_ignore_ascii_case(word) {
                return false;
            }
            after.advance();
        }
        *self = after;
        true
    }

    /// Consumes the first of these phrases that follows.
    pub fn eat_any<'p>(&mut self, phrases: &[&'p str]) -> Option<&'p str> {
        phrases.iter().copied().find(|phrase| self.eat(phrase))
    }

    /// Whether one of these phrases follows.
    pub fn sees(mut self, phrases: &[&str]) -> bool {
        self.eat_any(phrases).is_some()
    }

    /// Consumes a phrase that must follow.
    pub fn expect(&mut self, phrase: &str) -> Result<()> {
        if self.eat(phrase) { Ok(()) } else { Err(self.error()) }
    }

    /// Whether all tokens are consumed.
    pub fn is_at_end(&self) -> bool {
        self.next.kind == Kind::End
    }

    /// An identifier. It is folded to lower case unless it is quoted.
    pub fn name(&mut self) -> Result<String> {
        let name = self.next.name().ok_or_else(|| self.error())?;
        if name.len() > MAX_NAME_BYTES {
            return Err(Reason::ProgramLimitExceeded.error(format!("the name \"{}\" has more than {MAX_NAME_BYTES} bytes", shown(&name))));
        }
        self.advance();
        Ok(name)
    }

    /// Up to three names with dots between them.
    pub fn path(&mut self) -> Result<Vec<String>> {
        let mut names = vec![self.name()?];
        while names.len() < 3 && self.eat(".") {
            names.push(self.name()?);
        }
        Ok(names)
    }

    /// Consumes the name of a table.
    pub fn table(&mut self) -> Result<TableName> {
        let mut path = self.path()?;
        Ok(TableName { name: path.pop().unwrap_or_default(), dataset: path.pop(), database: path.pop() })
    }

    /// The value of a string literal.
    pub fn string(&mut self) -> Result<String> {
        let text = self.next.text;
        let value = match (self.next.kind, text.as_bytes().first()) {
            (Kind::String, Some(b'\'')) => Some(text[1..text.len() - 1].replace("''", "'")),
            (Kind::String, Some(b'$')) => text[1..].find('$').map(|tag| text[tag + 2..text.len() - tag - 2].to_owned()),
            (Kind::String, _) => escape_string(&text.as_bytes()[2..text.len() - 1]),
            _ => None,
        };
        let value = value.ok_or_else(|| self.error())?;
        self.advance();
        Ok(value)
    }

    /// A string, a name or a signed number, as text.
    pub fn option_value(&mut self) -> Result<String> {
        let sign = self.eat_any(&["-", "+"]);
        match (self.next.kind, sign) {
            (Kind::Number, _) => Ok(format!("{}{}", sign.unwrap_or_default(), self.advance().text)),
            (_, Some(_)) => Err(self.error()),
            (Kind::String, _) => self.string(),
            _ => self.name(),
        }
    }

    /// A type name without a modifier.
    pub fn type_name(&mut self) -> Option<PgType> {
        let long =
            ["double precision", "character varying", "timestamp with time zone", "timestamp without time zone", "time without time zone"];
        let ty = PgType::named(self.eat_any(&long).unwrap_or_else(|| self.advance().text))?;
        Some(PgType { is_array: self.eat("[ ]"), ..ty })
    }

    /// Counts values against the limit of a statement.
    pub fn count(&mut self, values: usize) -> Result<()> {
        self.values = self.values.saturating_add(values);
        if self.values > MAX_VALUES {
            return Err(Reason::ProgramLimitExceeded.error(format!("a statement can have {MAX_VALUES} values: split it, or use COPY")));
        }
        Ok(())
    }

    /// Items with commas between them.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            self.count(1)?;
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// A list in parentheses.
    pub fn tuple<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.expect(")").map(|()| items)
    }

    /// The text that was consumed since an earlier position.
    pub(crate) fn text_since(&self, earlier: &Self) -> &'a str {
        &self.sql[earlier.next.start..self.consumed]
    }

    /// Consumes text with balanced brackets, up to a closing bracket, the end, or one of `stops` outside brackets and `CASE`.
    pub fn text_until(&mut self, stops: &[&str]) -> Result<&'a str> {
        let (start, mut depth, mut cases) = (self.next.start, 0_usize, 0_usize);
        while !matches!(self.next.kind, Kind::End | Kind::Unterminated) {
            if depth == 0 && (self.sees(&[")", "]"]) || (cases == 0 && self.sees(stops))) {
                break;
            }
            let token = self.advance();
            match token.text {
                "(" | "[" => depth += 1,
                ")" | "]" => depth -= 1,
                _ if depth > 0 => {}
                // The word after these is a name, or the rest of `IS DISTINCT FROM`.
                _ if (token.is(".") || token.is("as")) && self.next.kind == Kind::Word => _ = self.advance(),
                _ if token.is("distinct") => _ = self.eat("from"),
                _ if token.is("case") => cases += 1,
                _ if token.is("end") => cases = cases.saturating_sub(1),
                _ => {}
            }
        }
        if depth > 0 || self.consumed <= start { Err(self.error()) } else { Ok(&self.sql[start..self.consumed]) }
    }
}

/// The value of an `E'…'` string, in which a quote is doubled or follows a backslash.
fn escape_string(inner: &[u8]) -> Option<String> {
    let (mut bytes, mut at) = (inner.to_vec(), 0);
    while at < bytes.len() {
        if matches!(bytes[at], b'\\' | b'\'') {
            bytes[at] = b'\\';
            at += 1;
        }
        at += 1;
    }
    String::from_utf8(unescape(&bytes, true)?).ok().filter(|text| !text.contains('\0'))
}
