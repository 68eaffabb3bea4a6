//! A SQL tokenizer for warehouse dialects. It keeps whitespace and comments, and converts strings and comments to PostgreSQL's syntax.

use super::warehouse::Warehouse;
use anyhow::{Context, Result, bail};

/// The class of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A keyword or an unquoted identifier.
    Word,
    /// A quoted identifier. The token's text has no quotes.
    Quoted,
    /// A string or a number.
    Literal,
    Symbol,
}

/// One token, with the whitespace and comments before it.
#[derive(Clone, Debug)]
pub struct Token {
    pub kind: Kind,
    pub text: String,
    pub before: String,
}

impl Token {
    /// Whether it is this keyword or symbol.
    pub fn is(&self, text: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.text.eq_ignore_ascii_case(text)
    }

    /// Whether it is one of these keywords or symbols, which are separated by spaces.
    pub fn is_any(&self, texts: &str) -> bool {
        texts.split_whitespace().any(|text| self.is(text))
    }

    /// Whether it may be an identifier.
    pub fn is_name(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::Quoted)
    }

    /// The identifier as Stele spells it.
    pub fn folded(&self, warehouse: Warehouse) -> String {
        warehouse.fold(&self.text, self.kind == Kind::Quoted)
    }
}

/// An identifier in double quotes.
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The column that `sql` names, if it is a single identifier.
pub fn column_name(sql: &str, warehouse: Warehouse) -> Option<String> {
    match tokenize(sql, warehouse).ok()?.as_slice() {
        [token] if token.is_name() => Some(token.folded(warehouse)),
        _ => None,
    }
}

/// Splits SQL into tokens. Comments after the last token are dropped.
pub fn tokenize(sql: &str, warehouse: Warehouse) -> Result<Vec<Token>> {
    let mut lexer = Lexer { rest: sql, warehouse };
    let mut tokens = Vec::new();
    loop {
        let mut before = lexer.trivia()?;
        let Some(first) = lexer.rest.chars().next() else { return Ok(tokens) };
        let (kind, text) = lexer.token(first)?;
        if first != '`' || warehouse != Warehouse::BigQuery {
            tokens.push(Token { kind, text, before });
            continue;
        }
        // BigQuery allows a whole path in one pair of backticks.
        for (index, part) in text.split('.').enumerate() {
            if index > 0 {
                tokens.push(Token { kind: Kind::Symbol, text: ".".into(), before: String::new() });
            }
            tokens.push(Token { kind, text: part.into(), before: std::mem::take(&mut before) });
        }
    }
}

struct Lexer<'a> {
    rest: &'a str,
    warehouse: Warehouse,
}

impl<'a> Lexer<'a> {
    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c: char| !accepts(c)).unwrap_or(self.rest.len()))
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let found = self.rest.starts_with(prefix);
        if found {
            self.take(prefix.len());
        }
        found
    }

    fn next_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.take(next.len_utf8());
        Some(next)
    }

    fn trivia(&mut self) -> Result<String> {
        let line_comment = match self.warehouse {
            Warehouse::BigQuery => "#",
            Warehouse::Snowflake => "//",
            _ => "--",
        };
        let mut text = String::new();
        loop {
            text.push_str(self.take_while(char::is_whitespace));
            if self.eat("--") || self.eat(line_comment) {
                text.push_str("--");
                text.push_str(self.take_while(|c| c != '\n'));
            } else if self.eat("/*") {
                text.push_str(&self.block_comment()?);
            } else {
                return Ok(text);
            }
        }
    }

    fn block_comment(&mut self) -> Result<String> {
        let nests = !matches!(self.warehouse, Warehouse::BigQuery | Warehouse::Snowflake);
        let (mut text, mut depth) = ("/*".to_owned(), 1_usize);
        while depth > 0 {
            if self.eat("*/") {
                depth -= 1;
                text.push_str("*/");
            } else if nests && self.eat("/*") {
                depth += 1;
                text.push_str("/*");
            } else {
                let next = self.next_char().context("a comment is not closed")?;
                text.push(next);
                // Stele's comments nest, so this must not open another one.
                if next == '/' && self.rest.starts_with('*') {
                    text.push(' ');
                }
            }
        }
        Ok(text)
    }

    fn token(&mut self, first: char) -> Result<(Kind, String)> {
        let backslashes = self.warehouse.has_backslash_escapes();
        if self.starts_string() {
            return self.string(backslashes);
        }
        if first == '"' || first == '`' {
            let mark = self.take(1);
            return Ok((Kind::Quoted, self.quoted(mark, false)?));
        }
        if let Some(tag) = self.dollar_tag() {
            self.take(tag.len());
            let text = self.take(self.rest.find(tag).context("a dollar-quoted string is not closed")?);
            self.take(tag.len());
            return Ok(string_literal(text));
        }
        if first.is_ascii_digit() {
            return Ok((Kind::Literal, self.take_while(|c| c.is_ascii_alphanumeric() || c == '.' || c == '_').into()));
        }
        if first.is_alphabetic() || first == '_' {
            let word = self.take_while(|c| c.is_alphanumeric() || c == '_' || c == '$');
            return match word {
                "e" | "E" if self.rest.starts_with('\'') => self.string(true),
                "r" | "R" if self.warehouse.has_double_quoted_strings() && self.starts_string() => self.string(false),
                _ => Ok((Kind::Word, word.into())),
            };
        }
        // DuckDB's `//` is one operator, unless a comment starts at its second character.
        let length = if self.rest.starts_with("//") && !self.rest.starts_with("//*") { 2 } else { first.len_utf8() };
        Ok((Kind::Symbol, self.take(length).into()))
    }

    fn starts_string(&self) -> bool {
        self.rest.starts_with('\'') || (self.rest.starts_with('"') && self.warehouse.has_double_quoted_strings())
    }

    /// The `$$` or `$tag$` that the input starts with.
    fn dollar_tag(&self) -> Option<&'a str> {
        let rest = self.rest;
        let end = 1 + rest.strip_prefix('$')?.find(|c: char| !c.is_ascii_alphabetic() && c != '_')?;
        rest[end..].starts_with('$').then(|| &rest[..=end])
    }

    fn string(&mut self, backslashes: bool) -> Result<(Kind, String)> {
        let is_triple = self.warehouse == Warehouse::BigQuery && (self.rest.starts_with("'''") || self.rest.starts_with("\"\"\""));
        let mark = self.take(if is_triple { 3 } else { 1 });
        Ok(string_literal(&self.quoted(mark, backslashes)?))
    }

    /// The value up to the closing `mark`. A doubled mark stands for itself.
    fn quoted(&mut self, mark: &str, backslashes: bool) -> Result<String> {
        let mut value = String::new();
        loop {
            if self.eat(mark) {
                if !self.eat(mark) {
                    return Ok(value);
                }
                value.push_str(mark);
            } else if backslashes && self.eat("\\") {
                value.push(self.escape()?);
            } else {
                value.push(self.next_char().with_context(|| format!("a {mark} is not closed"))?);
            }
        }
    }

    fn escape(&mut self) -> Result<char> {
        let is_octal = self.rest.get(..3).is_some_and(|digits| digits.bytes().all(|digit| matches!(digit, b'0'..=b'7')));
        if is_octal {
            return self.code_point(3, 8);
        }
        match self.next_char() {
            Some('n') => Ok('\n'),
            Some('t') => Ok('\t'),
            Some('r') => Ok('\r'),
            Some('b') => Ok('\u{8}'),
            Some('f') => Ok('\u{c}'),
            Some('x') => self.code_point(2, 16),
            Some('u') => self.code_point(4, 16),
            Some('U') => self.code_point(8, 16),
            Some(other) => Ok(other),
            None => bail!("a string is not closed"),
        }
    }

    fn code_point(&mut self, digits: usize, radix: u32) -> Result<char> {
        let code = self.rest.get(..digits).and_then(|text| u32::from_str_radix(text, radix).ok());
        let character = code.and_then(char::from_u32).context("a string has an invalid escape sequence")?;
        self.take(digits);
        Ok(character)
    }
}

fn string_literal(value: &str) -> (Kind, String) {
    (Kind::Literal, format!("'{}'", value.replace('\'', "''")))
}
