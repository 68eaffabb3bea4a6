//! Splits the shell's input into statements.

use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};

/// Input, split at the semicolons that are not quoted or in a comment.
#[derive(Debug, Default)]
pub struct Split<'a> {
    /// The statements that have ended, without empty ones.
    pub complete: Vec<&'a str>,
    /// The beginning of the next statement. It is empty if only white space and plain comments follow.
    pub rest: &'a str,
    /// Whether the input ends inside quotes or a block comment.
    pub is_quoted: bool,
}

impl<'a> Split<'a> {
    /// The statements of a script, whose last one needs no semicolon.
    pub fn all(self) -> Vec<&'a str> {
        self.complete.into_iter().chain([self.rest]).filter(|text| !text.is_empty()).collect()
    }
}

/// Splits `text`. An invalid statement is left for the server to report.
pub fn split(text: &str) -> Split<'_> {
    let mut tokens = Vec::new();
    let error = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location_into_buf(&mut tokens).err();
    let is_quoted = error.as_ref().is_some_and(sql_dialect::parse::is_unterminated);
    let (mut split, mut start, mut has_words) = (Split { is_quoted, ..Split::default() }, 0, false);
    for token in tokens {
        match token.token {
            Token::SemiColon => {
                let end = offset(text, token.span.start);
                split.complete.extend(has_words.then(|| text[start..end].trim()));
                (start, has_words) = (end + 1, false);
            }
            Token::Whitespace(_) => {}
            _ => has_words = true,
        }
    }
    let rest = text[start..].trim_start();
    if error.is_some() && !is_quoted && rest.trim_end().ends_with(';') {
        split.complete.push(rest);
    } else if has_words || error.is_some() || rest.starts_with("/*+") {
        split.rest = rest;
    }
    split
}

/// The byte offset of a 1-based line and character.
fn offset(text: &str, at: Location) -> usize {
    let line: usize = text.split_inclusive('\n').take(at.line as usize - 1).map(str::len).sum();
    line + text[line..].chars().take(at.column as usize - 1).map(char::len_utf8).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_semicolon_ends_a_statement() {
        let first = "select 'é;', $a$;$a$, e'\\';' /* ; */ -- ;\n as \"é;\"";
        let text = format!("{first};; select 2; select");
        let found = split(&text);
        assert_eq!((found.complete, found.rest), (vec![first, "select 2"], "select"));
    }

    #[test]
    fn open_quotes_and_hints_wait_for_more() {
        for text in ["select 'a;", "select \"a;", "select $$;", "/* ;"] {
            let found = split(text);
            assert!(found.is_quoted && found.complete.is_empty() && found.rest == text, "{found:?}");
        }
        assert_eq!([split("/*+ tasks(2) */").rest, split("select 1; -- done").rest], ["/*+ tasks(2) */", ""]);
    }
}
