//! Query text redaction, like the normalization of `pg_stat_statements`: replaces each literal by `?`, and drops comments.
//!
//! The text may be cut short or invalid, which a SQL tokenizer rejects as a whole. Where the end of a literal is missing or ambiguous, the
//! rest of the text is dropped.

/// The text without values. A quoted name stays only if it is a plain word, because quotes are often mistaken for those of strings.
pub(super) fn redact(sql: &str) -> String {
    let (mut out, mut rest) = (String::new(), sql);
    while !rest.is_empty() {
        let Some((length, shown)) = token(rest) else {
            out.push('…');
            break;
        };
        if shown != " " || !(out.is_empty() || out.ends_with(' ')) {
            out.push_str(shown);
        }
        rest = &rest[length..];
    }
    out.trim_end().to_owned()
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The length of the first token, and its replacement.
fn token(text: &str) -> Option<(usize, &str)> {
    let run = |from: usize, is_part: fn(char) -> bool| text[from..].find(|c| !is_part(c)).map_or(text.len(), |length| from + length);
    let kept = |length: usize| (length, &text[..length]);
    let first = text.chars().next()?;
    Some(match first {
        '\'' => (quoted(text, first)?, "?"),
        '"' | '`' => {
            let length = quoted(text, first)?;
            if text[1..length - 1].chars().all(is_word) { kept(length) } else { (length, "\"?\"") }
        }
        '-' if text.starts_with("--") => (run(0, |c| c != '\n'), " "),
        '/' if text.starts_with("/*") => (block_comment(text)?, " "),
        '$' if text[1..].starts_with(|c: char| c.is_ascii_digit()) => kept(run(1, |c| c.is_ascii_digit())),
        '$' => {
            let tag = text.get(..=run(1, is_word)).filter(|tag| tag.ends_with('$'))?;
            (2 * tag.len() + text[tag.len()..].find(tag)?, "?")
        }
        _ if first.is_ascii_digit() => (run(0, |c| is_word(c) || c == '.'), "?"),
        _ if is_word(first) => kept(run(0, is_word)),
        _ if first.is_whitespace() => (first.len_utf8(), " "),
        _ => kept(first.len_utf8()),
    })
}

/// The length of a quoted text, in which a doubled quote stands for one. Whether a backslash escapes a quote depends on the dialect.
fn quoted(text: &str, quote: char) -> Option<usize> {
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
        if text[..end - 1].ends_with('\\') {
            return None;
        }
    }
    Some(end)
}

/// The length of a comment, which may hold others.
fn block_comment(text: &str) -> Option<usize> {
    let (bytes, mut at, mut depth) = (text.as_bytes(), 2, 1);
    while depth > 0 {
        match bytes.get(at..at + 2)? {
            b"/*" => (at, depth) = (at + 2, depth + 1),
            b"*/" => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_literal_or_comment_survives() {
        for (sql, shown) in [
            ("select a1\n from  t where b = 'ann''s' and c in (12, 1.5e3, $1)", "select a1 from t where b = ? and c in (?, ?, $1)"),
            ("-- ann\nselect /* a /* ann */ ann */ \"Größe\", \"ann@x.org\"", "select \"Größe\", \"?\""),
            ("select $$ann$$, $x$ $$ ann $x$, x'ff'", "select ?, ?, x?"),
            ("select 'ann", "select …"),
            (r"select e'a\' ann', 'ann'", "select e…"),
            ("select 1 /* ann", "select ? …"),
            ("select $é", "select …"),
        ] {
            assert_eq!(redact(sql), shown);
        }
    }
}
