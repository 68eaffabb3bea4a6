//! SQL tokens, and a cursor that reads keywords and names from them.

use crate::catalog::TableName;

/// Words, quoted texts with their quotes, and single symbols. Executable comments count as code.
pub(super) fn tokenize(mut sql: &str, escapes: bool) -> Vec<&str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '$') || !c.is_ascii();
    let mut tokens = Vec::new();
    while let Some(first) = sql.chars().next() {
        let through = |end: &str| sql.find(end).map_or(sql.len(), |at| at + end.len());
        let (length, is_token) = match sql.as_bytes() {
            [b'/', b'*', b'!', code @ ..] | [b'/', b'*', b'M', b'!', code @ ..] => {
                (through("!") + code.iter().take_while(|byte| byte.is_ascii_digit()).count(), false)
            }
            [b'/', b'*', ..] => (sql[2..].find("*/").map_or(sql.len(), |at| at + 4), false),
            [b'*', b'/', ..] => (2, false),
            [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (through("\n"), false),
            [b'`' | b'"' | b'\'', ..] => (quoted_length(sql.as_bytes(), escapes && first != '`'), true),
            _ if is_word(first) => (sql.find(|c| !is_word(c)).unwrap_or(sql.len()), true),
            _ => (1, !first.is_whitespace()),
        };
        tokens.extend(is_token.then_some(&sql[..length]));
        sql = &sql[length..];
    }
    tokens
}

fn quoted_length(text: &[u8], escapes: bool) -> usize {
    let (quote, mut at) = (text[0], 1);
    while let Some(&byte) = text.get(at) {
        if byte == quote && text.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        at += if byte == quote || (escapes && byte == b'\\') { 2 } else { 1 };
    }
    text.len()
}

#[derive(Clone, Copy)]
pub(super) struct Parser<'a> {
    pub tokens: &'a [&'a str],
    pub database: &'a str,
}

impl<'a> Parser<'a> {
    /// Consumes a phrase. Spaces separate its keywords, and `|` the alternatives for one keyword.
    pub fn eat(&mut self, phrase: &str) -> bool {
        let mut rest = self.tokens.iter();
        let found =
            phrase.split(' ').all(|words| rest.next().is_some_and(|token| words.split('|').any(|word| token.eq_ignore_ascii_case(word))));
        if found {
            self.tokens = rest.as_slice();
        }
        found
    }

    /// Consumes everything through the next occurrence of a phrase.
    pub fn seek(&mut self, phrase: &str) -> bool {
        while !self.eat(phrase) {
            if self.tokens.split_off_first().is_none() {
                return false;
            }
        }
        true
    }

    pub fn has(mut self, phrase: &str) -> bool {
        self.seek(phrase)
    }

    pub fn identifier(&mut self) -> Option<String> {
        let token = *self.tokens.split_off_first()?;
        let unquote = |quote: &str| Some(token.strip_prefix(quote)?.strip_suffix(quote)?.replace(&quote.repeat(2), quote));
        unquote("`").or_else(|| unquote("\"")).or_else(|| Some(token.to_owned()))
    }

    pub fn table(&mut self) -> Option<TableName> {
        let _ = self.eat("if exists") || self.eat("if not exists");
        self.eat(".");
        let first = self.identifier()?;
        Some(if self.eat(".") { TableName::new(&first, &self.identifier()?) } else { TableName::new(self.database, &first) })
    }

    /// Consumes one token, or a group in parentheses. Returns the tokens between the parentheses.
    pub fn skip(&mut self) -> Option<&'a [&'a str]> {
        let mut depth = 0;
        let last = self.tokens.iter().position(|token| {
            depth += i32::from(*token == "(") - i32::from(*token == ")");
            depth <= 0
        })?;
        let group = self.tokens.split_off(..=last)?;
        Some(group.get(1..last).unwrap_or_default())
    }

    /// Like [`Self::has`], but not within parentheses.
    pub fn has_outside(mut self, phrase: &str) -> bool {
        while !self.eat(phrase) {
            if self.skip().is_none() {
                return false;
            }
        }
        true
    }

    pub fn is_at(mut self, phrase: &str) -> bool {
        self.eat(phrase)
    }
}
