//! Markdown escaping. Names, values and error texts go into reports only through these functions.
//!
//! Backslash escapes do not stop mentions, issue references or automatic links, so text that is not plain becomes code.

use crate::print::{escape, escape_line};

/// A cell of a table: as it is if it cannot be markup, else as code.
pub fn cell(text: &str) -> String {
    if is_plain(text) { text.to_owned() } else { code_cell(text) }
}

/// A cell of a table, as code.
pub fn code_cell(text: &str) -> String {
    // Renderers disagree on whether `\\|` ends a cell.
    code(text).replace("\\|", "\\\\u007c").replace('|', "\\|")
}

/// An inline code span.
pub fn code(text: &str) -> String {
    let delimiter = "`".repeat(longest_backtick_run(text) + 1);
    let padding = if text.is_empty() || text.contains('`') { " " } else { "" };
    format!("{delimiter}{padding}{}{padding}{delimiter}", escape_line(text))
}

/// A fenced code block. It is indented, so that it also continues a list item.
pub fn block(language: &str, text: &str) -> String {
    let fence = "`".repeat((longest_backtick_run(text) + 1).max(3));
    let lines: String = escape(text.trim_end()).lines().map(|line| format!("  {line}\n")).collect();
    format!("  {fence}{language}\n{lines}  {fence}\n")
}

fn longest_backtick_run(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or(0)
}

fn is_plain(text: &str) -> bool {
    let is_plain_word = |word: &str| {
        let core = word.trim_start_matches(['(', '\'']).trim_end_matches([')', '\'', ',', ';', ':']);
        // An underscore is emphasis only at the edge of a word.
        let is_name = |part: &str| part.chars().all(|c| c.is_alphanumeric() || c == '_') && !part.starts_with('_') && !part.ends_with('_');
        core.split(['.', ',', '-']).all(is_name) && !core.to_ascii_lowercase().contains("www.")
    };
    text.split(' ').all(is_plain_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_words_stay_outside_code() {
        for plain in ["3 rows changed (user_id: 3); 1,024 rows alike", "read by app.totals", ""] {
            assert_eq!(cell(plain), plain);
        }
        for markup in ["<img src=x>", "[a](b)", "*a*", "_a_", "@team", "#12", "https://a.example", "www.a.example", "&lt;", ":tada:", "$x$"]
        {
            assert_eq!(cell(markup), format!("`{markup}`"));
        }
    }

    #[test]
    fn text_cannot_leave_its_cell_or_span() {
        assert_eq!(cell("a|b\n## c"), "`a\\|b\\u000a## c`");
        assert_eq!(cell("a\\|b"), "`a\\\\u007cb`");
        assert_eq!(code("`a``"), "``` `a`` ```");
    }

    #[test]
    fn text_cannot_leave_its_block() {
        assert_eq!(block("text", "a\n```\r## b\n"), "  ````text\n  a\n  ```\\u000d## b\n  ````\n");
    }
}
