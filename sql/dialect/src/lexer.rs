//! The lexer, with PostgreSQL's rules for quotes and comments.

/// The class of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A keyword or an unquoted name.
    Word,
    /// `"a"`.
    QuotedName,
    /// `'a'`, `E'a'` or `$tag$a$tag$`.
    String,
    /// A number without its sign.
    Number,
    /// `$1`.
    Parameter,
    /// `::`, or any other single character.
    Symbol,
    /// The rest of the text, after a quote or a comment that is not closed.
    Unterminated,
    /// The end of the text.
    End,
}

/// A token of a statement.
#[derive(Clone, Copy, Debug)]
pub struct Token<'a> {
    /// Its class.
    pub kind: Kind,
    /// As written.
    pub text: &'a str,
    /// Its byte offset.
    pub start: usize,
}

impl<'a> Token<'a> {
    /// The first token of `sql` at or after `start`.
    pub fn at(sql: &'a str, mut start: usize) -> Self {
        while let Some(length) = space(&sql[start..]) {
            start += length;
        }
        let rest = &sql[start..];
        let (kind, length) = scan(rest).unwrap_or((Kind::Unterminated, rest.len()));
        Self { kind, text: &rest[..length], start }
    }

    /// The byte offset behind it.
    pub fn end(self) -> usize {
        self.start + self.text.len()
    }

    /// The identifier that it is. That is folded to lower case unless it is quoted.
    pub fn name(self) -> Option<String> {
        match (self.kind, self.text) {
            (Kind::Word, text) => Some(text.to_ascii_lowercase()),
            (Kind::QuotedName, text) if text.len() > 2 => Some(text[1..text.len() - 1].replace("\"\"", "\"")),
            _ => None,
        }
    }

    /// Whether it is this keyword or symbol.
    pub fn is(self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// The position of a parameter, counted from 0.
    pub fn parameter(self) -> Option<usize> {
        usize::from(self.text.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
    }
}

/// The tokens of a text. The last one is [`Kind::End`].
pub fn tokens(sql: &str) -> impl Iterator<Item = Token<'_>> {
    std::iter::successors(Some(Token::at(sql, 0)), |last| (last.kind != Kind::End).then(|| Token::at(sql, last.end())))
}

/// The statements of a text, without semicolons. Empty ones are left out.
pub fn statements(sql: &str) -> impl Iterator<Item = &str> {
    let (mut start, mut is_empty) = (0, true);
    tokens(sql).filter_map(move |token| {
        if token.kind != Kind::End && token.text != ";" {
            is_empty = false;
            return None;
        }
        let statement = (!is_empty).then(|| sql[start..token.start].trim_ascii());
        (start, is_empty) = (token.end(), true);
        statement
    })
}

/// A name as a quoted identifier.
pub fn quoted_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The highest `n` of all `$n`.
pub fn parameter_count(sql: &str) -> usize {
    if sql.contains('$') { tokens(sql).filter_map(Token::parameter).max().map_or(0, |last| last + 1) } else { 0 }
}

/// The length of the white space or the comment that starts `text`.
fn space(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [byte, ..] if byte.is_ascii_whitespace() => Some(1),
        [b'-', b'-', ..] => Some(text.find(['\n', '\r']).unwrap_or(text.len())),
        bytes @ [b'/', b'*', ..] => {
            let (mut at, mut depth) = (2, 1);
            while depth > 0 {
                (at, depth) = match bytes.get(at..at + 2)? {
                    b"/*" => (at + 2, depth + 1),
                    b"*/" => (at + 2, depth - 1),
                    _ => (at + 1, depth),
                };
            }
            Some(at)
        }
        _ => None,
    }
}

fn scan(text: &str) -> Option<(Kind, usize)> {
    let bytes = text.as_bytes();
    let span = |from: usize, accept: fn(&u8) -> bool| from + bytes[from..].iter().take_while(|byte| accept(byte)).count();
    Some(match bytes {
        [] => (Kind::End, 0),
        [b'/', b'*', ..] => return None,
        [b'"', ..] => (Kind::QuotedName, quoted(bytes, false)?),
        [b'\'', ..] => (Kind::String, quoted(bytes, false)?),
        [b'e' | b'E', b'\'', ..] => (Kind::String, 1 + quoted(&bytes[1..], true)?),
        [b'$', b'0'..=b'9', ..] => (Kind::Parameter, span(1, u8::is_ascii_digit)),
        [b'$', ..] if bytes.get(span(1, is_word)) == Some(&b'$') => {
            let (tag, rest) = text.split_at(span(1, is_word) + 1);
            (Kind::String, rest.find(tag)? + 2 * tag.len())
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let mantissa = span(0, |byte| byte.is_ascii_digit() || *byte == b'.');
            let has_exponent = matches!(bytes[mantissa..], [b'e' | b'E', b'0'..=b'9' | b'+' | b'-', ..]);
            (Kind::Number, if has_exponent { span(mantissa + 2, u8::is_ascii_digit) } else { mantissa })
        }
        [first, ..] if is_word(first) => (Kind::Word, span(0, |byte| is_word(byte) || *byte == b'$')),
        [b':', b':', ..] => (Kind::Symbol, 2),
        _ => (Kind::Symbol, 1),
    })
}

fn is_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_' || !byte.is_ascii()
}

/// The length up to the quote that closes the first byte.
fn quoted(bytes: &[u8], has_escapes: bool) -> Option<usize> {
    let (quote, mut at) = (bytes[0], 1);
    loop {
        match *bytes.get(at)? {
            byte if byte == quote && bytes.get(at + 1) != Some(&quote) => return Some(at + 1),
            byte if byte == quote || (has_escapes && byte == b'\\') => at += 2,
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_comments_hide_semicolons_and_parameters() {
        let first = "select ';''$7', E'\\';', \"é;\", $a$;$$;$a$, $2 /* ; /* $9 */ ; */ -- ;";
        let sql = format!(";{first}\n; /**/ ; select ';");
        assert_eq!(statements(&sql).collect::<Vec<_>>(), [first, "select ';"]);
        assert_eq!(parameter_count(&sql), 2);
    }
}
